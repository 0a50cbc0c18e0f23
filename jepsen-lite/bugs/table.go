package bugs

import (
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

// quick is for bugs that are caught within a second or two.
var quick = Pace{Length: 10 * time.Second}

// fewRestores leaves time for a restore or two, and for the clients to notice them.
var fewRestores = Pace{Length: 30 * time.Second}

// withOutsider is the plan for bugs of rights. One of its users sends forbidden requests.
var withOutsider = Plan{Workload: "ttl", Latency: 5 * time.Millisecond, Users: true}

// afterLoss is the plan for bugs of sessions that have seen lost writes. The partitions only give the checkers
// enough reads during a fault.
var afterLoss = Plan{Workload: "named-sessions", Faults: faults{nemesis.Power, nemesis.Partition}, InMemory: true}

// Table has a row for each planted bug that a plan catches.
//
// A leader that does not know that it was replaced serves few reads, and often the key was not
// written in the meantime. Then only the versions checker can catch the bug: the revision of the
// read is older than that of a write to another key that had ended before.
var Table = []Row{
	{Bug: "M1", Plan: Plan{Workload: "register", Faults: faults{nemesis.Partition}}, Real: quick, CaughtBy: by{"linearizable"}},
	{Bug: "M2", Plan: Plan{Workload: "register", Faults: faults{nemesis.Stall}}, Must: []Need{Faults}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second, Rate: 1000}, CaughtBy: by{"linearizable", "versions"}},
	{Bug: "M3", Plan: Plan{Workload: "register"}, Real: quick, CaughtBy: by{"linearizable"}},
	{Bug: "M4", Plan: Plan{Workload: "register", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 4 * time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "durability", "availability"}},
	{Bug: "M5", Plan: Plan{Workload: "bounded", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"staleness", "availability"}},
	{Bug: "M6", Plan: Plan{Workload: "exactly-once"}, Real: quick, CaughtBy: by{"exactly-once"}},
	{Bug: "M7", Plan: Plan{Workload: "exactly-once", Faults: faults{nemesis.Partition}, Short: true}, Must: []Need{Faults, Short}, CaughtBy: by{"exactly-once"}},
	// Two conditional writes must be in the same log entry. Slow links make entries larger.
	{Bug: "M8", Plan: Plan{Workload: "register", Latency: 10 * time.Millisecond}, Virtual: Pace{Rate: 200}, CaughtBy: by{"linearizable", "versions"}},
	{Bug: "M9", Plan: Plan{Workload: "causal", Faults: faults{nemesis.Bridge}}, Real: quick, CaughtBy: by{"causal"}},
	{Bug: "M10", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Partition, nemesis.Bridge}}, Real: quick, CaughtBy: by{"read-your-writes", "monotonic-reads"}},
	{Bug: "M11", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Away}, Short: true}, Must: []Need{Faults, Short}, Virtual: Pace{Length: 2 * time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"causal", "convergence", "resurrection"}},
	// A crash must lose writes that peers already have. Their dots are then used again for other
	// writes.
	{Bug: "M12", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Kill}, Unsynced: true}, Must: []Need{Faults, Unsynced}, Virtual: Pace{Length: 2 * time.Minute}, Real: Pace{Length: 30 * time.Second}, CaughtBy: by{"versions", "convergence"}},
	{Bug: "M13", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 2 * time.Minute}, CaughtBy: by{"durability", "siblings", "causal"}},
	// Two nodes must write a key in the same millisecond, before either hears of the other's write.
	// Slow links leave them the time.
	{Bug: "M14", Plan: Plan{Workload: "causal", Latency: 20 * time.Millisecond}, Virtual: Pace{Rate: 400}, Real: Pace{Length: time.Minute, Rate: 1000}, CaughtBy: by{"convergence", "causal-convergence"}},
	// A node that lacks a value but has its dot makes the others believe that the value was
	// deleted. In the end all replicas may agree on that.
	{Bug: "M16", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Away}, Short: true}, Must: []Need{Faults, Short}, Virtual: Pace{Length: 2 * time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"convergence", "causal", "durability"}},
	// One side must prune a value that the other side deletes before it has heard of the winner.
	{Bug: "M17", Plan: Plan{Workload: "delete", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 90 * time.Second, Rate: 1000}, CaughtBy: by{"causal", "convergence", "durability"}},
	{Bug: "M18", Plan: Plan{Workload: "scan"}, Real: quick, CaughtBy: by{"scan"}},
	// A write must happen between two pages. Slow links leave time for it.
	{Bug: "M18", Plan: Plan{Workload: "ap-scan", Latency: 10 * time.Millisecond}, Virtual: Pace{Rate: 200}, Real: quick, CaughtBy: by{"scan"}},
	// As for M38, the leader must die during a write that takes effect nevertheless.
	{Bug: "M19", Plan: Plan{Workload: "register", Faults: faults{nemesis.Kill}, Latency: 20 * time.Millisecond}, Must: []Need{Faults}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"outcomes"}},
	{Bug: "M20", Plan: Plan{Workload: "register", Faults: faults{nemesis.Partition}}, Must: []Need{Faults}, CaughtBy: by{"nemesis"}, As: check.Invalid},
	{Bug: "M22", Plan: Plan{Workload: "register", Faults: faults{nemesis.Partition}}, Must: []Need{Faults}, CaughtBy: by{"linearizable", "raft", "availability"}},
	{Bug: "M24", Plan: Plan{Workload: "register", Faults: faults{nemesis.Stall}}, Must: []Need{Faults}, Virtual: Pace{Length: 3 * time.Minute, Rate: 200}, Real: Pace{Length: time.Minute, Rate: 1000}, CaughtBy: by{"linearizable", "versions"}},
	{Bug: "M25", Plan: Plan{Workload: "register", Faults: faults{nemesis.Power}}, Must: []Need{Faults}, CaughtBy: by{"durability"}},
	{Bug: "M26", Plan: Plan{Workload: "watch", Faults: faults{nemesis.Kill}}, Must: []Need{Faults}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"watch"}},
	{Bug: "M26", Plan: Plan{Workload: "ap-watch", Faults: faults{nemesis.Kill, nemesis.Partition}}, Virtual: Pace{Length: 3 * time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"watch"}},
	// In a partition of five nodes, two count as three and acknowledge writes that a quorum of the
	// others lacks.
	{Bug: "M28", Plan: Plan{Workload: "bounded", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: time.Minute}, CaughtBy: by{"staleness", "availability"}},
	// Each side of the partition must receive the writes of the other side late.
	{Bug: "M29", Plan: Plan{Workload: "roaming", Faults: faults{nemesis.Partition}}, Must: []Need{Faults}, Virtual: Pace{Length: 2 * time.Minute}, CaughtBy: by{"versions", "causal"}},
	// Faults are not in Must: leaders also change at the start of a run, which is enough in about
	// one run of twenty.
	{Bug: "M31", Plan: Plan{Workload: "register", Faults: faults{nemesis.Succession}}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 2 * time.Minute}, CaughtBy: by{"linearizable", "versions"}},
	// A session must write on one side of a partition and then on the other, where a client reads
	// that has not been on the first. So half of the clients stay at their node. Slow links leave a
	// session time for this even without a partition.
	{Bug: "M32", Plan: Plan{Workload: "bounded", Faults: faults{nemesis.Partition}, Latency: 20 * time.Millisecond}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second, Rate: 1000}, CaughtBy: by{"monotonic-writes", "writes-follow-reads"}},
	// The proof of a read is wrong from the first sign of the restarted node's new actor until any
	// member has caught up.
	{Bug: "M33", Plan: Plan{Workload: "bounded", Faults: faults{nemesis.Revive}}, Must: []Need{Faults}, Virtual: Pace{Rate: 200}, Real: Pace{Length: 30 * time.Second}, CaughtBy: by{"staleness"}},
	{Bug: "M34", Plan: Plan{Workload: "exactly-once"}, Real: quick, CaughtBy: by{"exactly-once"}},
	// A winner must hide a losing value, and a client that has read the winner must delete it.
	{Bug: "M35", Plan: Plan{Workload: "delete", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second, Rate: 1000}, CaughtBy: by{"causal", "resurrection"}},
	// A delete must be concurrent with an increment in transit, from an actor of which all nodes
	// have an older increment.
	{Bug: "M36", Plan: Plan{Workload: "counter", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second, Rate: 1000}, CaughtBy: by{"counter", "convergence"}},
	// A client that has seen a task and then finds it deleted must also see the post that was
	// written before. A bridge lets the delete through to nodes that no longer hear the leader of
	// the posts.
	{Bug: "M37", Plan: Plan{Workload: "across", Faults: faults{nemesis.Bridge}}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second, Rate: 1000}, CaughtBy: by{"causal"}},
	// A leader must die during a write that other nodes hold, and no new leader may be elected in
	// time. Slow links leave time for this. If the write was a delete, the deleted value is
	// reported as lost, or the next revision follows one that no write explains. Sometimes the
	// transfer of a leadership at the start of a run is enough.
	{Bug: "M38", Plan: Plan{Workload: "register", Faults: faults{nemesis.Kill}, Latency: 50 * time.Millisecond}, Virtual: Pace{Length: 4 * time.Minute, Rate: 300}, Real: Pace{Length: time.Minute, Rate: 1000}, CaughtBy: by{"outcomes", "versions", "linearizable", "durability"}},
	{Bug: "M40", Plan: Plan{Workload: "ap-ttl"}, Real: quick, CaughtBy: by{"ttl"}},
	// A clock must be set back to before the expiry of a value that a client has already seen
	// expired.
	{Bug: "M41", Plan: Plan{Workload: "ap-ttl", Faults: faults{nemesis.Skew}}, Must: []Need{Faults}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"ttl"}},
	// The watcher must move to a node that applied its own writes before those that the watcher saw
	// elsewhere. Slow links leave time for this.
	{Bug: "M42", Plan: Plan{Workload: "ap-watch", Latency: 50 * time.Millisecond}, Virtual: Pace{Length: 2 * time.Minute, Rate: 200}, Real: Pace{Length: time.Minute}, CaughtBy: by{"watch"}},
	{Bug: "M43", Plan: Plan{Workload: "map", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 2 * time.Minute}, CaughtBy: by{"map", "convergence"}},
	{Bug: "M43", Plan: Plan{Workload: "set", Faults: faults{nemesis.Partition}}, Virtual: Pace{Length: 2 * time.Minute}, CaughtBy: by{"set", "convergence"}},
	{Bug: "M46", Plan: Plan{Workload: "register"}, Real: quick, CaughtBy: by{"linearizable"}, As: check.Invalid},
	{Bug: "M47", Plan: Plan{Workload: "register"}, Real: quick, CaughtBy: by{"linearizable"}, As: check.Invalid},
	// The node must follow a leader before it votes, and half of the others must need its vote.
	{Bug: "M49", Plan: Plan{Workload: "register", Faults: faults{nemesis.Unmounted}}, Must: []Need{Faults}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability", "raft"}},
	// The node must have acknowledged writes that its old disk lacks, together with some nodes, and
	// the other nodes must need its vote.
	{Bug: "M50", Plan: Plan{Workload: "register", Faults: faults{nemesis.Backup}}, Must: []Need{Faults}, Virtual: Pace{Length: time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability"}},
	{Bug: "TrustRefusedStart", Plan: Plan{Workload: "register", Faults: faults{nemesis.Backup}}, Must: []Need{Faults}, Virtual: Pace{Length: time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability"}},
	{Bug: "AdmitPredecessor", Plan: Plan{Workload: "register", Faults: faults{nemesis.Clone}}, Must: []Need{Faults}, Virtual: Pace{Length: time.Minute}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability"}},
	{Bug: "M53", Plan: withOutsider, Must: []Need{Users}, Virtual: quick, Real: quick, CaughtBy: by{"rights"}},
	{Bug: "M54", Plan: withOutsider, Must: []Need{Users}, Virtual: quick, Real: quick, CaughtBy: by{"rights"}},
	{Bug: "M56", Plan: withOutsider, Must: []Need{Users}, Virtual: quick, Real: quick, CaughtBy: by{"rights"}},
	{Bug: "M58", Plan: withOutsider, Must: []Need{Users}, Virtual: quick, Real: quick, CaughtBy: by{"rights"}},
	// The outsider must name a lease while its grant is in the log and not yet applied. Slow links
	// leave time for this.
	{Bug: "AdmitUnbornIDs", Plan: withOutsider, Must: []Need{Users}, Virtual: Pace{Length: 12 * time.Second, Rate: 400}, Real: quick, CaughtBy: by{"rights"}},
	// The late request must be a snapshot, and its sender must still lead when it arrives.
	{Bug: "InstallLateSnapshot", Plan: Plan{Workload: "register", Faults: faults{nemesis.Late}, Short: true}, Must: []Need{Faults, Short}, Virtual: Pace{Length: 5 * time.Minute}, Real: Pace{Length: 3 * time.Minute}, CaughtBy: by{"linearizable", "versions", "durability"}},
	{Bug: "KeepOldLineage", Plan: Plan{Workload: "register", Faults: faults{nemesis.Recover}}, Must: []Need{Faults}, CaughtBy: by{"linearizable", "versions", "durability", "raft"}},
	{Bug: "IgnoreLostLog", Plan: Plan{Workload: "register", Faults: faults{nemesis.LogLost}}, Must: []Need{Faults}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability", "raft"}},
	{Bug: "IgnoreLostDatabase", Plan: Plan{Workload: "register", Faults: faults{nemesis.LogLost}}, Must: []Need{Faults}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability", "raft"}},
	// All nodes must restart again and again, each time before a TTL has ended.
	{Bug: "RestartTTLs", Plan: Plan{Workload: "ttl", Faults: faults{nemesis.Power}}, Must: []Need{Faults}, Virtual: Pace{Length: 90 * time.Second}, Real: Pace{Length: 90 * time.Second}, CaughtBy: by{"ttl"}},
	// The clock must be ahead, which it is in half of the faults.
	{Bug: "ExpireByOwnClock", Plan: Plan{Workload: "ap-ttl", Faults: faults{nemesis.Hours}}, Must: []Need{Faults}, Real: Pace{Length: time.Minute}, CaughtBy: by{"ttl", "causal", "read-your-writes"}},
	{Bug: "WaitForOtherKeys", Plan: Plan{Workload: "default-client", Faults: faults{nemesis.Down}}, Must: []Need{Faults}, Virtual: Pace{Length: 40 * time.Second}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"availability"}},
	{Bug: "AppendTwice", Plan: Plan{Workload: "list-append"}, Virtual: quick, Real: quick, CaughtBy: by{"strict-serializable"}},
	// The power must fail before the next entry is stored, whose sync includes the state.
	{Bug: "CutBeforeDurable", Plan: Plan{Workload: "register", Faults: faults{nemesis.Power}}, Must: []Need{Faults}, CaughtBy: by{"durability", "linearizable", "versions"}},
	// The source of a move must be cut off before the target has joined, and take writes then. Slow links
	// leave time for the cut. Later writes often hide the loss, so it takes several cuts.
	{Bug: "DropSourceEarly", Plan: Plan{Workload: "causal", Faults: faults{nemesis.Rebalance}, Latency: 10 * time.Millisecond}, Must: []Need{Faults}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 3 * time.Minute}, CaughtBy: by{"durability", "causal", "convergence"}},
	// A commit must have several writes, of which the last belongs to a key that the client does not watch.
	{Bug: "WakeForLastKeyOnly", Plan: Plan{Workload: "watch", Watches: 200}, Virtual: Pace{Length: 10 * time.Second, Rate: 400}, Real: quick, CaughtBy: by{"watch"}},
	{Bug: "WakeForLastKeyOnly", Plan: Plan{Workload: "ap-watch", Watches: 200}, Virtual: Pace{Length: 10 * time.Second, Rate: 1500}, Real: quick, CaughtBy: by{"watch"}},
	{Bug: "WakeForLastKeyOnly", Plan: Plan{Workload: "lock", Watches: 200}, Must: []Need{Watches}, Virtual: Pace{Length: 20 * time.Second, Rate: 400}, Real: quick, CaughtBy: by{"watch"}},
	{Bug: "SaveStaleReplica", Plan: Plan{Workload: "causal", Faults: faults{nemesis.Partition}, Backups: true}, Must: []Need{Backups}, Virtual: Pace{Length: 30 * time.Second}, CaughtBy: by{"backup"}},
	{Bug: "ReuseLostRevisions", Plan: Plan{Workload: "lock", Faults: faults{nemesis.RecoverLossy}}, Must: []Need{Faults}, Virtual: fewRestores, Real: fewRestores, CaughtBy: by{"restore"}},
	{Bug: "RestoreLowersFences", Plan: Plan{Workload: "lock", Faults: faults{nemesis.BackupRestore}}, Must: []Need{Faults}, Virtual: fewRestores, Real: fewRestores, CaughtBy: by{"restore"}},
	// A lock must be taken after the snapshot, and no fault may follow for five seconds.
	{Bug: "LockMissesRestore", Plan: Plan{Workload: "lock", Faults: faults{nemesis.SnapshotRestore}}, Must: []Need{Faults}, Virtual: fewRestores, Real: fewRestores, CaughtBy: by{"restore"}},
	// Two lasting keys of a team must be saved, and the younger one read after the restore and within its TTL.
	{Bug: "DropLockLookalikes", Plan: Plan{Workload: "ttl", Faults: faults{nemesis.SnapshotRestore}, Latency: 5 * time.Millisecond}, Must: []Need{Faults}, Virtual: fewRestores, Real: fewRestores, CaughtBy: by{"ttl"}},
	// The members must come back, which they do in three faults of four.
	{Bug: "TrustOwnMembership", Plan: Plan{Workload: "register", Faults: faults{nemesis.GroupLost}, Replicas: 1}, Must: []Need{Faults}, Real: Pace{Length: time.Minute}, CaughtBy: by{"restore"}},
	{Bug: "TrustOwnMembership", Plan: Plan{Workload: "causal", Faults: faults{nemesis.GroupLost}, Replicas: 1}, Must: []Need{Faults}, Real: Pace{Length: time.Minute}, CaughtBy: by{"outcomes", "causal"}},
	// No fault may follow the recovery for five seconds.
	{Bug: "HideAPRecovery", Plan: Plan{Workload: "ap-watch", Faults: faults{nemesis.GroupLost}, Replicas: 1}, Must: []Need{Faults}, Real: Pace{Length: time.Minute}, CaughtBy: by{"restore"}},
	// A minority must miss the restore, which it does in half of the faults.
	{Bug: "ServeRestoreEarly", Plan: Plan{Workload: "causal", Faults: faults{nemesis.BackupRestore}}, Must: []Need{Faults}, Virtual: Pace{Length: 2 * time.Minute, Rate: 40}, Real: Pace{Length: 2 * time.Minute}, CaughtBy: by{"restore", "causal"}},
	// The cp groups depend on the lost writes for some seconds, in which a session must be shortened.
	{Bug: "ForgetGiveUp", Plan: afterLoss, Must: []Need{Faults, InMemory}, Virtual: Pace{Length: 30 * time.Second}, CaughtBy: by{"availability"}},
	{Bug: "KeepStreamDependencies", Plan: afterLoss, Must: []Need{Faults, InMemory}, Virtual: Pace{Length: 30 * time.Second}, CaughtBy: by{"availability"}},
	// Only distant nodes have pipelines and overlapping rounds.
	{Bug: "AckWhenSent", Plan: Plan{Workload: "register", Faults: faults{nemesis.Isolate}, Latency: 10 * time.Millisecond}, Must: []Need{Latency}, Real: Pace{Length: 40 * time.Second}, CaughtBy: by{"linearizable", "versions", "durability"}},
	// The follower that serves the read must learn of a write later than the writer.
	{Bug: "JoinRunningRound", Plan: Plan{Workload: "register", Faults: faults{nemesis.Loss}, Latency: 10 * time.Millisecond, Nodes: 3}, Virtual: Pace{Rate: 200}, Real: Pace{Length: time.Minute}, CaughtBy: by{"linearizable", "versions"}},
	// Only a cluster in one process checks its caches.
	{Bug: "KeepStaleIndex", Plan: Plan{Workload: "register"}, Virtual: quick, Real: quick, CaughtBy: by{"caches", "versions"}},
	{Bug: "SkipNewRows", Plan: Plan{Workload: "scan"}, Virtual: quick, Real: quick, CaughtBy: by{"caches", "scan"}},
	{Bug: "IgnoreFreeSpace", Plan: operated("small-disk", 0), Must: []Need{Events}, Virtual: Pace{Length: 10 * time.Second}, CaughtBy: by{"operator"}},
	{Bug: "RemoveLastCopy", Plan: operated("remove-all", 2), Must: []Need{Events}, Virtual: Pace{Length: 40 * time.Second}, CaughtBy: by{"operator"}},
	{Bug: "HideLostGroups", Plan: operated("lose-majority", 1), Must: []Need{Events}, Virtual: Pace{Length: 40 * time.Second}, CaughtBy: by{"operator"}},
	// The new node must be lost after the old ones are drained, and before one of them has left.
	{Bug: "DrainedLeaderIdles", Plan: operated("migrate", 0), Must: []Need{Events}, Virtual: Pace{Length: 3 * time.Minute, Rate: 30}, Real: Pace{Length: 3 * time.Minute}, CaughtBy: by{"operator"}},
	{Bug: "SwitchBeforeCatchUp", Plan: Plan{Workload: "register", Events: []string{"reshard"}, Nodes: 3, Latency: 5 * time.Millisecond}, Must: []Need{Events}, Virtual: Pace{Length: 10 * time.Second, Rate: 100}, CaughtBy: by{"linearizable", "versions", "durability"}},
	// Other clients must put a watched key before it is read, and delete it before the EXEC.
	{Bug: "WatchMissesDeletes", Plan: Plan{Workload: "register", Redis: true}, Must: []Need{Redis}, Virtual: Pace{Length: 20 * time.Second, Rate: 200}, Real: quick, CaughtBy: by{"linearizable"}},
	livenessRow("StarveReturningSource", Plan{Workload: "causal", Liveness: "region-returns"}),
	// With three replicas, the region has none of some groups that its writes depend on.
	livenessRow("ProveInheritedDependencies", Plan{Workload: "causal", Liveness: "region-lost", Groups: 8, Replicas: 3}),
	livenessRow("StayAtIsolatedNode", Plan{Workload: "causal", Liveness: "node-isolated"}),
	// It takes five silent seeds to use up a call's time.
	livenessRow("AskSeedsInTurn", Plan{Workload: "causal", Liveness: "region-lost-local", Nodes: 7}),
	// The crash must lose a write that a watch has returned.
	livenessRow("WatchWaitsForLostWrites", Plan{Workload: "causal", Liveness: "region-crashes", Unsynced: true}),
	// Slow links make writes concurrent. A session reveals the bug about once a minute.
	{Bug: "ServeLosingValue", Plan: Plan{Workload: "roaming", Latency: 40 * time.Millisecond}, Virtual: Pace{Length: 4 * time.Minute, Rate: 200}, Real: Pace{Length: 3 * time.Minute}, CaughtBy: by{"monotonic-reads"}},
	{Bug: "ServeDeletedValue", Plan: Plan{Workload: "bounded"}, Virtual: Pace{Length: 2 * time.Minute, Rate: 50}, Real: Pace{Length: 2 * time.Minute, Rate: 50}, CaughtBy: by{"staleness"}},
	livenessRow("TimeWholeAppends", Plan{Workload: "causal", Liveness: "narrow-cp", Nodes: 3, Groups: 1}),
	livenessRow("TimeWholeFrames", Plan{Workload: "causal", Liveness: "narrow-ap", Nodes: 3, Groups: 1}),
	livenessRow("TimeWholeChanges", Plan{Workload: "causal", Liveness: "narrow-clients", Nodes: 3, Groups: 1}),
	livenessRow("QueueKeepAlives", Plan{Workload: "causal", Liveness: "overload", Nodes: 3, Groups: 1}),
	livenessRow("KeepStalledLeader", Plan{Workload: "causal", Liveness: "links n1->n2=mtu,n1->n3=cut", Nodes: 3, Groups: 1}),
	livenessRow("RememberSlowness", Plan{Workload: "causal", Liveness: "slow-then-crash", Nodes: 3, Groups: 1}),
	livenessRow("StayAtLaggingNode", Plan{Workload: "application", Liveness: "isolated-follower", Nodes: 3, Groups: 1}),
}

// livenessRow returns the row of a bug that only the liveness phase reveals. The load before the phase is short.
func livenessRow(bug string, plan Plan) Row {
	short, checker := Pace{Length: 5 * time.Second, Rate: 200}, "liveness"
	if plan.Workload == "application" {
		checker = "application"
	}
	return Row{Bug: bug, Plan: plan, Must: []Need{Liveness}, Virtual: short, Real: short, CaughtBy: by{checker}}
}

// operated returns a plan with one event of the operator.
func operated(event string, replicas int) Plan {
	return Plan{Workload: "register", Events: []string{event}, Replicas: replicas, Latency: 5 * time.Millisecond}
}

// Short names that make the table easier to read.
type (
	by     = []string
	faults = []string
)

const fixedRights = "no user loses a permission or a token during a run"

// Missed lists the planted bugs that no plan catches.
var Missed = []Unseen{
	{
		"ExpandWithoutBound", "all results stay correct, and virtual time does not pass while a replica computes: only its counted work and its allocations differ",
		"store/cp/internal/kvstate", "TestWorkOfAnEntryIsBounded",
	},
	{
		"M15", "a node must start while it is cut off, with its clock set back, and a write it takes before it hears of others must remain the last of its key: of about thirty such writes in two minutes of the fault jump, none remained",
		"store/ap", "TestStampsDoNotFallAcrossARestart",
	},
	{
		"M21", "a run that passes looks the same with the bug: only a history with a known violation reveals it",
		"jepsen-lite/check", "TestFixtures",
	},
	{
		"M23", "a node is a non-voter only for a moment, while it joins: too short to be cut off together with a leader",
		"store/cp", "TestNonVoterIsNotCountedInAReadIndex",
	},
	{
		"M27", "replicas find each other through the catalog and dial by name: gossip carries no data, so the replicas converge even if the members no longer see each other",
		"membership", "TestCutHealsByItself",
	},
	{
		"M30", "two strong reads of one key must be in progress in one client, and a write of another client must end between their beginnings: only default clients are shared, and their calls are spread over many keys",
		"client", "TestStrongReadJoinsNothing",
	},
	{
		"M39", "a node must accept a write in the milliseconds before it leaves, and the write must reach no other node, but a node that is cut off cannot leave: caught in 1 of 8 long runs",
		"store/ap", "TestNothingIsLostOrStaleWhileMembersComeAndGo",
	},
	{
		"M44", "the power cut must come in the milliseconds in which a majority except for the leader has an entry on disk, and the nodes that lack it must then elect one of themselves: caught in 0 of 3 long runs",
		"store/cp", "TestNothingIsToldOfAnEntryBeforeTheLeadersDiskHasIt",
	},
	{
		"M45", "actors are closed every few seconds, usually long after their last write has reached every node: an actor would have to end in the second in which that write is in transit",
		"store/ap", "TestActorIsNotClosedWhileAMemberLacksSomethingOfIt",
	},
	{
		"M48", "the bug breaks no promise about the data: clients only send more requests while the cluster is overloaded",
		"client", "TestTotalOutageIsAmplifiedByAFifthAtMost",
	},
	{
		"RetryAcrossPartition", "only the first write of a client goes to the silent node: the liveness phase catches that in virtual time, but must tolerate a single failure in real time",
		"client", "TestRejectedWriteIsNotSentToASilentNode",
	},
	{"M51", "the users of a workload make no administrative calls", "internal/server/node", "TestUsersReachOnlyWhatTheyMay"},
	{"M52", fixedRights, "internal/server/node", "TestUsersReachOnlyWhatTheyMay"},
	{"M55", fixedRights, "internal/server/node", "TestUsersReachOnlyWhatTheyMay"},
	{"M57", fixedRights, "internal/server/node", "TestUsersReachOnlyWhatTheyMay"},
	{"M59", "the users of a workload call through the Go client, which names only its own write sessions", "internal/server/node", "TestUsersReachOnlyWhatTheyMay"},
}
