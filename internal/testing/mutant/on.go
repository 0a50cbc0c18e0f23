// Code generated from bugs.go by go generate. DO NOT EDIT.

//go:build mutants

package mutant

import "os"

// Enabled reports whether this build contains planted bugs.
const Enabled = true

var name = pick(os.Getenv(variable))

// M1 is a planted bug: cp: a strong read returns the local state without any check.
var M1 = name == "M1"

// TrustOwnLeadership is a planted bug: cp: a node that believes to be the leader serves strong reads without asking the others.
var TrustOwnLeadership = name == "M2"

// SkipApplyWait is a planted bug: cp: a read does not wait until its read index is applied.
var SkipApplyWait = name == "M3"

// AckBeforeCommit is a planted bug: a write is acknowledged before it is committed.
var AckBeforeCommit = name == "M4"

// M5 is a planted bug: ap: a write with w=majority is acknowledged by one replica.
var M5 = name == "M5"

// M6 is a planted bug: cp: a retried request is applied again.
var M6 = name == "M6"

// M7 is a planted bug: cp: sessions are missing from snapshots.
var M7 = name == "M7"

// M8 is a planted bug: cp: a condition is checked against a stale copy.
var M8 = name == "M8"

// SendOnlyOwnWrites is a planted bug: ap: a remote write is applied before the writes that it depends on.
var SendOnlyOwnWrites = name == "M9"

// IgnoreSessionToken is a planted bug: the session's token is ignored.
var IgnoreSessionToken = name == "M10"

// M11 is a planted bug: ap: a merge restores values that the other side has deleted.
var M11 = name == "M11"

// M12 is a planted bug: ap: a restarted replica continues with its old actor.
var M12 = name == "M12"

// KeepNewestSibling is a planted bug: ap: of concurrent values only the newest is kept.
var KeepNewestSibling = name == "M13"

// M14 is a planted bug: ap: of values stamped in one millisecond, the one that arrived last wins.
var M14 = name == "M14"

// M15 is a planted bug: ap: the hybrid clock does not continue from its last stamp after a restart.
var M15 = name == "M15"

// M16 is a planted bug: ap: a merge leaves keys out, but takes over the whole vector.
var M16 = name == "M16"

// DropLosingValues is a planted bug: ap: with lww, a write deletes the concurrent values that it wins against.
var DropLosingValues = name == "M17"

// M18 is a planted bug: the later pages of a scan are read from the latest state, not from the view of the first.
var M18 = name == "M18"

// M19 is a planted bug: harness: a call that timed out is recorded as failed.
var M19 = name == "M19"

// SkipLinkFaults is a planted bug: harness: cutting links has no effect.
var SkipLinkFaults = name == "M20"

// M21 is a planted bug: harness: a checker that has found a violation reports a pass.
var M21 = name == "M21"

// M22 is a planted bug: cp: a node that was cut off for a second makes itself the only member of its group.
var M22 = name == "M22"

// M23 is a planted bug: cp: responses of non-voters count for a read index.
var M23 = name == "M23"

// CountOldResponses is a planted bug: cp: responses to earlier requests count for a read index.
var CountOldResponses = name == "M24"

// M25 is a planted bug: cp: the log is not synced to disk.
var M25 = name == "M25"

// M26 is a planted bug: client: a watch that reconnects skips the changes since it was interrupted.
var M26 = name == "M26"

// JoinOnlyOnce is a planted bug: membership: a node searches for its peers only once.
var JoinOnlyOnce = name == "M27"

// M28 is a planted bug: ap: a coordinator counts itself twice for w.
var M28 = name == "M28"

// M29 is a planted bug: ap: a write that arrives from another replica is written again under a new dot.
var M29 = name == "M29"

// M30 is a planted bug: client: a strong read shares the response of a read that began before it.
var M30 = name == "M30"

// SkipOwnTermWait is a planted bug: cp: a new leader does not wait for an entry of its own term.
var SkipOwnTermWait = name == "M31"

// M32 is a planted bug: ap: reads wait for the session's token, but writes do not.
var M32 = name == "M32"

// M33 is a planted bug: ap: a bounded read checks only the writes of each member's current actor, and ignores its other writes.
var M33 = name == "M33"

// M34 is a planted bug: cp: a request of an evicted session is executed.
var M34 = name == "M34"

// M35 is a planted bug: ap: the context of an lww read contains only the winner.
var M35 = name == "M35"

// M36 is a planted bug: ap: a delete removes the sum of a counter as a whole or not at all.
var M36 = name == "M36"

// M37 is a planted bug: the response for a missing key omits its dependencies in other groups.
var M37 = name == "M37"

// M38 is a planted bug: client: a write that may have been applied is reported as failed if the last attempt failed.
var M38 = name == "M38"

// M39 is a planted bug: ap: a replica accepts writes until it leaves, and leaves before others have them.
var M39 = name == "M39"

// M40 is a planted bug: ap: an expired TTL deletes the current value, even if it is a later one.
var M40 = name == "M40"

// M41 is a planted bug: ap: expired values are hidden by the reader's clock, but never deleted.
var M41 = name == "M41"

// M42 is a planted bug: ap: a watch that continues at another replica skips new changes that precede those it has seen.
var M42 = name == "M42"

// M43 is a planted bug: ap: a remove deletes the current value at each replica, not the value that its coordinator had.
var M43 = name == "M43"

// M44 is a planted bug: cp: a leader counts its own copy of an entry before its disk has it.
var M44 = name == "M44"

// M45 is a planted bug: ap: an actor is closed at the writes that one member has, even if others have more.
var M45 = name == "M45"

// M46 is a planted bug: harness: only the first ten operations of a history are checked.
var M46 = name == "M46"

// M47 is a planted bug: harness: one client makes all requests.
var M47 = name == "M47"

// M48 is a planted bug: client: the budget allows every retry.
var M48 = name == "M48"

// M49 is a planted bug: link: a node of another cluster is accepted as a member with the same name and address.
var M49 = name == "M49"

// M50 is a planted bug: link: a process on an old copy of a node's directory is accepted as the node.
var M50 = name == "M50"

// M51 is a planted bug: rpc: administrative calls need no permission.
var M51 = name == "M51"

// M52 is a planted bug: rpc: an open connection keeps its initial permissions.
var M52 = name == "M52"

// M53 is a planted bug: rpc: only the first key of a transaction is checked.
var M53 = name == "M53"

// M54 is a planted bug: rpc: a scan needs permission only for its first key.
var M54 = name == "M54"

// M55 is a planted bug: rpc: an open watch is not checked again.
var M55 = name == "M55"

// M56 is a planted bug: rpc: calls that enter through another node have that node's permissions.
var M56 = name == "M56"

// M57 is a planted bug: rpc: a revoked token remains valid on open connections.
var M57 = name == "M57"

// M58 is a planted bug: rpc: a lease can be revoked without permission for its keys.
var M58 = name == "M58"

// M59 is a planted bug: rpc: a write can use the exactly-once session of another client.
var M59 = name == "M59"

// InstallLateSnapshot is a planted bug: cp: a snapshot that arrives after its retry empties the log.
var InstallLateSnapshot = name == "InstallLateSnapshot"

// IgnoreLostLog is a planted bug: engine: a directory whose logs were deleted or shortened is opened.
var IgnoreLostLog = name == "IgnoreLostLog"

// IgnoreLostDatabase is a planted bug: engine: a directory whose database was deleted is opened as a new one.
var IgnoreLostDatabase = name == "IgnoreLostDatabase"

// TrustRefusedStart is a planted bug: link: an old copy of a directory is accepted at its second start.
var TrustRefusedStart = name == "TrustRefusedStart"

// AdmitPredecessor is a planted bug: link: a node's old process resumes, and replaces its newer process.
var AdmitPredecessor = name == "AdmitPredecessor"

// AdmitUnbornIDs is a planted bug: cp: a user may name a lease or a session before another user gets its ID.
var AdmitUnbornIDs = name == "AdmitUnbornIDs"

// RestartTTLs is a planted bug: cp: each restart begins the TTLs again.
var RestartTTLs = name == "RestartTTLs"

// ExpireByOwnClock is a planted bug: ap: a node expires values by its own clock, however wrong that is.
var ExpireByOwnClock = name == "ExpireByOwnClock"

// KeepOldLineage is a planted bug: cp: members that a forced group has left behind continue as a separate group.
var KeepOldLineage = name == "KeepOldLineage"

// WaitForOtherKeys is a planted bug: client: calls without a session wait for all that the client has seen, of any key.
var WaitForOtherKeys = name == "WaitForOtherKeys"

// AppendTwice is a planted bug: cp: a transaction that extends a value appends the new part twice.
var AppendTwice = name == "AppendTwice"

// CutBeforeDurable is a planted bug: cp: the log is given up as soon as it is applied, before the state is on disk.
var CutBeforeDurable = name == "CutBeforeDurable"

// IgnoreFreeSpace is a planted bug: placement: replicas are copied to a node whatever space its disk has left.
var IgnoreFreeSpace = name == "IgnoreFreeSpace"

// DropSourceEarly is a planted bug: placement: the old member of an ap group is dropped as soon as the new one has joined.
var DropSourceEarly = name == "DropSourceEarly"

// WakeForLastKeyOnly is a planted bug: feed: a commit wakes only the watches of its last key.
var WakeForLastKeyOnly = name == "WakeForLastKeyOnly"

// SaveStaleReplica is a planted bug: ap: a backup is saved from one replica without the writes that only other members have.
var SaveStaleReplica = name == "SaveStaleReplica"

// ReuseLostRevisions is a planted bug: cp: a recovery continues at the survivor's revision, and uses those of lost writes again.
var ReuseLostRevisions = name == "ReuseLostRevisions"

// RestoreLowersFences is a planted bug: cp: a restored keyspace continues at the revision of its backup, below later fences.
var RestoreLowersFences = name == "RestoreLowersFences"

// LockMissesRestore is a planted bug: client: a lock is watched in one session, which a restore refuses, so only a renewal reveals its loss.
var LockMissesRestore = name == "LockMissesRestore"

// RemoveLastCopy is a planted bug: placement: removals do not see each other, and together take the last replica of a group.
var RemoveLastCopy = name == "RemoveLastCopy"

// DrainedLeaderIdles is a planted bug: placement: a drained leader that finds no successor changes no members.
var DrainedLeaderIdles = name == "DrainedLeaderIdles"

// HideLostGroups is a planted bug: clusterstate: a group without a reachable replica is not listed, and nothing advises its recovery.
var HideLostGroups = name == "HideLostGroups"

// WatchMissesDeletes is a planted bug: redis: WATCH misses that an absent key was created and deleted again.
var WatchMissesDeletes = name == "WatchMissesDeletes"

// TrustOwnMembership is a planted bug: node: a former member of a recovered group serves it until it hears of the recovery.
var TrustOwnMembership = name == "TrustOwnMembership"

// HideAPRecovery is a planted bug: ap: a watch is not told that its group was recovered.
var HideAPRecovery = name == "HideAPRecovery"

// ServeRestoreEarly is a planted bug: ap: a node that was down during a restore serves the keyspace before it has the data.
var ServeRestoreEarly = name == "ServeRestoreEarly"

// KeepStreamDependencies is a planted bug: client: the shared watch stream gives each new session all dependencies that it has seen.
var KeepStreamDependencies = name == "KeepStreamDependencies"

// DropLockLookalikes is a planted bug: cp: a restore drops keys whose names resemble the waiters of a lock.
var DropLockLookalikes = name == "DropLockLookalikes"

// ForgetGiveUp is a planted bug: sessions: shortening a session forgets the writes that it has given up.
var ForgetGiveUp = name == "ForgetGiveUp"

// AckWhenSent is a planted bug: cp: a pipelined append counts as accepted as soon as it is sent.
var AckWhenSent = name == "AckWhenSent"

// JoinRunningRound is a planted bug: cp: over distance, a strong read uses a round that began before it.
var JoinRunningRound = name == "JoinRunningRound"

// SkipNewRows is a planted bug: engine: scans keep skipping a range of deleted rows after a row was written into it.
var SkipNewRows = name == "SkipNewRows"

// KeepStaleIndex is a planted bug: cp: the index of keys keeps the first record of a key that is written again.
var KeepStaleIndex = name == "KeepStaleIndex"

// SwitchBeforeCatchUp is a planted bug: a migration switches without copying the writes just before the pause.
var SwitchBeforeCatchUp = name == "SwitchBeforeCatchUp"

// StarveReturningSource is a planted bug: ap: a member waits for its turn to send for as long as the peer gets any other writes.
var StarveReturningSource = name == "StarveReturningSource"

// ProveInheritedDependencies is a planted bug: sessions: a write is rejected if no reachable replica has a dependency of another group.
var ProveInheritedDependencies = name == "ProveInheritedDependencies"

// RetryAcrossPartition is a planted bug: client: an ap write whose session is rejected goes to a silent node with all its time.
var RetryAcrossPartition = name == "RetryAcrossPartition"

// StayAtIsolatedNode is a planted bug: client: writes with w=majority stay at a node that cannot replicate them.
var StayAtIsolatedNode = name == "StayAtIsolatedNode"

// AskSeedsInTurn is a planted bug: client: seeds are asked one after the other, always from the same one.
var AskSeedsInTurn = name == "AskSeedsInTurn"

// WatchWaitsForLostWrites is a planted bug: ap: a watch waits forever for writes that a crash has lost.
var WatchWaitsForLostWrites = name == "WatchWaitsForLostWrites"

// ServeLosingValue is a planted bug: ap: a monotonic read of lww returns the loser of two concurrent writes.
var ServeLosingValue = name == "ServeLosingValue"

// ServeDeletedValue is a planted bug: ap: a bounded read of a deleted key returns the value that the replica served last.
var ServeDeletedValue = name == "ServeDeletedValue"

// TimeWholeAppends is a planted bug: cp: an append times out while its bytes still arrive.
var TimeWholeAppends = name == "TimeWholeAppends"

// TimeWholeFrames is a planted bug: ap: a stream times out while the bytes of a frame still arrive.
var TimeWholeFrames = name == "TimeWholeFrames"

// TimeWholeChanges is a planted bug: client: a watch times out while the bytes of a change still arrive.
var TimeWholeChanges = name == "TimeWholeChanges"

// QueueKeepAlives is a planted bug: client: lease keep-alives wait for admission behind writes.
var QueueKeepAlives = name == "QueueKeepAlives"

// KeepStalledLeader is a planted bug: cp: a leader that cannot commit stays unless it hears from a majority without itself.
var KeepStalledLeader = name == "KeepStalledLeader"

// RememberSlowness is a planted bug: cp: nobody campaigns for 20 s after a slow request.
var RememberSlowness = name == "RememberSlowness"

// StayAtLaggingNode is a planted bug: client: calls stay at a node that responds, however badly it serves them.
var StayAtLaggingNode = name == "StayAtLaggingNode"

// ExpandWithoutBound is a planted bug: cp: a log entry loads a value for each comparison and get, however many it has.
var ExpandWithoutBound = name == "ExpandWithoutBound"
