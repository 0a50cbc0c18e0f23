// Code generated from bugs.go by go generate. DO NOT EDIT.

//go:build !mutants

package mutant

// Enabled reports whether this build contains planted bugs.
const Enabled = false

const name = ""

// M1 is a planted bug: cp: a strong read returns the local state without any check.
const M1 = false

// TrustOwnLeadership is a planted bug: cp: a node that believes to be the leader serves strong reads without asking the others.
const TrustOwnLeadership = false

// SkipApplyWait is a planted bug: cp: a read does not wait until its read index is applied.
const SkipApplyWait = false

// AckBeforeCommit is a planted bug: a write is acknowledged before it is committed.
const AckBeforeCommit = false

// M5 is a planted bug: ap: a write with w=majority is acknowledged by one replica.
const M5 = false

// M6 is a planted bug: cp: a retried request is applied again.
const M6 = false

// M7 is a planted bug: cp: sessions are missing from snapshots.
const M7 = false

// M8 is a planted bug: cp: a condition is checked against a stale copy.
const M8 = false

// SendOnlyOwnWrites is a planted bug: ap: a remote write is applied before the writes that it depends on.
const SendOnlyOwnWrites = false

// IgnoreSessionToken is a planted bug: the session's token is ignored.
const IgnoreSessionToken = false

// M11 is a planted bug: ap: a merge restores values that the other side has deleted.
const M11 = false

// M12 is a planted bug: ap: a restarted replica continues with its old actor.
const M12 = false

// KeepNewestSibling is a planted bug: ap: of concurrent values only the newest is kept.
const KeepNewestSibling = false

// M14 is a planted bug: ap: of values stamped in one millisecond, the one that arrived last wins.
const M14 = false

// M15 is a planted bug: ap: the hybrid clock does not continue from its last stamp after a restart.
const M15 = false

// M16 is a planted bug: ap: a merge leaves keys out, but takes over the whole vector.
const M16 = false

// DropLosingValues is a planted bug: ap: with lww, a write deletes the concurrent values that it wins against.
const DropLosingValues = false

// M18 is a planted bug: the later pages of a scan are read from the latest state, not from the view of the first.
const M18 = false

// M19 is a planted bug: harness: a call that timed out is recorded as failed.
const M19 = false

// SkipLinkFaults is a planted bug: harness: cutting links has no effect.
const SkipLinkFaults = false

// M21 is a planted bug: harness: a checker that has found a violation reports a pass.
const M21 = false

// M22 is a planted bug: cp: a node that was cut off for a second makes itself the only member of its group.
const M22 = false

// M23 is a planted bug: cp: responses of non-voters count for a read index.
const M23 = false

// CountOldResponses is a planted bug: cp: responses to earlier requests count for a read index.
const CountOldResponses = false

// M25 is a planted bug: cp: the log is not synced to disk.
const M25 = false

// M26 is a planted bug: client: a watch that reconnects skips the changes since it was interrupted.
const M26 = false

// JoinOnlyOnce is a planted bug: membership: a node searches for its peers only once.
const JoinOnlyOnce = false

// M28 is a planted bug: ap: a coordinator counts itself twice for w.
const M28 = false

// M29 is a planted bug: ap: a write that arrives from another replica is written again under a new dot.
const M29 = false

// M30 is a planted bug: client: a strong read shares the response of a read that began before it.
const M30 = false

// SkipOwnTermWait is a planted bug: cp: a new leader does not wait for an entry of its own term.
const SkipOwnTermWait = false

// M32 is a planted bug: ap: reads wait for the session's token, but writes do not.
const M32 = false

// M33 is a planted bug: ap: a bounded read checks only the writes of each member's current actor, and ignores its other writes.
const M33 = false

// M34 is a planted bug: cp: a request of an evicted session is executed.
const M34 = false

// M35 is a planted bug: ap: the context of an lww read contains only the winner.
const M35 = false

// M36 is a planted bug: ap: a delete removes the sum of a counter as a whole or not at all.
const M36 = false

// M37 is a planted bug: the response for a missing key omits its dependencies in other groups.
const M37 = false

// M38 is a planted bug: client: a write that may have been applied is reported as failed if the last attempt failed.
const M38 = false

// M39 is a planted bug: ap: a replica accepts writes until it leaves, and leaves before others have them.
const M39 = false

// M40 is a planted bug: ap: an expired TTL deletes the current value, even if it is a later one.
const M40 = false

// M41 is a planted bug: ap: expired values are hidden by the reader's clock, but never deleted.
const M41 = false

// M42 is a planted bug: ap: a watch that continues at another replica skips new changes that precede those it has seen.
const M42 = false

// M43 is a planted bug: ap: a remove deletes the current value at each replica, not the value that its coordinator had.
const M43 = false

// M44 is a planted bug: cp: a leader counts its own copy of an entry before its disk has it.
const M44 = false

// M45 is a planted bug: ap: an actor is closed at the writes that one member has, even if others have more.
const M45 = false

// M46 is a planted bug: harness: only the first ten operations of a history are checked.
const M46 = false

// M47 is a planted bug: harness: one client makes all requests.
const M47 = false

// M48 is a planted bug: client: the budget allows every retry.
const M48 = false

// M49 is a planted bug: link: a node of another cluster is accepted as a member with the same name and address.
const M49 = false

// M50 is a planted bug: link: a process on an old copy of a node's directory is accepted as the node.
const M50 = false

// M51 is a planted bug: rpc: administrative calls need no permission.
const M51 = false

// M52 is a planted bug: rpc: an open connection keeps its initial permissions.
const M52 = false

// M53 is a planted bug: rpc: only the first key of a transaction is checked.
const M53 = false

// M54 is a planted bug: rpc: a scan needs permission only for its first key.
const M54 = false

// M55 is a planted bug: rpc: an open watch is not checked again.
const M55 = false

// M56 is a planted bug: rpc: calls that enter through another node have that node's permissions.
const M56 = false

// M57 is a planted bug: rpc: a revoked token remains valid on open connections.
const M57 = false

// M58 is a planted bug: rpc: a lease can be revoked without permission for its keys.
const M58 = false

// M59 is a planted bug: rpc: a write can use the exactly-once session of another client.
const M59 = false

// InstallLateSnapshot is a planted bug: cp: a snapshot that arrives after its retry empties the log.
const InstallLateSnapshot = false

// IgnoreLostLog is a planted bug: engine: a directory whose logs were deleted or shortened is opened.
const IgnoreLostLog = false

// IgnoreLostDatabase is a planted bug: engine: a directory whose database was deleted is opened as a new one.
const IgnoreLostDatabase = false

// TrustRefusedStart is a planted bug: link: an old copy of a directory is accepted at its second start.
const TrustRefusedStart = false

// AdmitPredecessor is a planted bug: link: a node's old process resumes, and replaces its newer process.
const AdmitPredecessor = false

// AdmitUnbornIDs is a planted bug: cp: a user may name a lease or a session before another user gets its ID.
const AdmitUnbornIDs = false

// RestartTTLs is a planted bug: cp: each restart begins the TTLs again.
const RestartTTLs = false

// ExpireByOwnClock is a planted bug: ap: a node expires values by its own clock, however wrong that is.
const ExpireByOwnClock = false

// KeepOldLineage is a planted bug: cp: members that a forced group has left behind continue as a separate group.
const KeepOldLineage = false

// WaitForOtherKeys is a planted bug: client: calls without a session wait for all that the client has seen, of any key.
const WaitForOtherKeys = false

// AppendTwice is a planted bug: cp: a transaction that extends a value appends the new part twice.
const AppendTwice = false

// CutBeforeDurable is a planted bug: cp: the log is given up as soon as it is applied, before the state is on disk.
const CutBeforeDurable = false

// IgnoreFreeSpace is a planted bug: placement: replicas are copied to a node whatever space its disk has left.
const IgnoreFreeSpace = false

// DropSourceEarly is a planted bug: placement: the old member of an ap group is dropped as soon as the new one has joined.
const DropSourceEarly = false

// WakeForLastKeyOnly is a planted bug: feed: a commit wakes only the watches of its last key.
const WakeForLastKeyOnly = false

// SaveStaleReplica is a planted bug: ap: a backup is saved from one replica without the writes that only other members have.
const SaveStaleReplica = false

// ReuseLostRevisions is a planted bug: cp: a recovery continues at the survivor's revision, and uses those of lost writes again.
const ReuseLostRevisions = false

// RestoreLowersFences is a planted bug: cp: a restored keyspace continues at the revision of its backup, below later fences.
const RestoreLowersFences = false

// LockMissesRestore is a planted bug: client: a lock is watched in one session, which a restore refuses, so only a renewal reveals its loss.
const LockMissesRestore = false

// RemoveLastCopy is a planted bug: placement: removals do not see each other, and together take the last replica of a group.
const RemoveLastCopy = false

// DrainedLeaderIdles is a planted bug: placement: a drained leader that finds no successor changes no members.
const DrainedLeaderIdles = false

// HideLostGroups is a planted bug: clusterstate: a group without a reachable replica is not listed, and nothing advises its recovery.
const HideLostGroups = false

// WatchMissesDeletes is a planted bug: redis: WATCH misses that an absent key was created and deleted again.
const WatchMissesDeletes = false

// TrustOwnMembership is a planted bug: node: a former member of a recovered group serves it until it hears of the recovery.
const TrustOwnMembership = false

// HideAPRecovery is a planted bug: ap: a watch is not told that its group was recovered.
const HideAPRecovery = false

// ServeRestoreEarly is a planted bug: ap: a node that was down during a restore serves the keyspace before it has the data.
const ServeRestoreEarly = false

// KeepStreamDependencies is a planted bug: client: the shared watch stream gives each new session all dependencies that it has seen.
const KeepStreamDependencies = false

// DropLockLookalikes is a planted bug: cp: a restore drops keys whose names resemble the waiters of a lock.
const DropLockLookalikes = false

// ForgetGiveUp is a planted bug: sessions: shortening a session forgets the writes that it has given up.
const ForgetGiveUp = false

// AckWhenSent is a planted bug: cp: a pipelined append counts as accepted as soon as it is sent.
const AckWhenSent = false

// JoinRunningRound is a planted bug: cp: over distance, a strong read uses a round that began before it.
const JoinRunningRound = false

// SkipNewRows is a planted bug: engine: scans keep skipping a range of deleted rows after a row was written into it.
const SkipNewRows = false

// KeepStaleIndex is a planted bug: cp: the index of keys keeps the first record of a key that is written again.
const KeepStaleIndex = false

// SwitchBeforeCatchUp is a planted bug: a migration switches without copying the writes just before the pause.
const SwitchBeforeCatchUp = false

// StarveReturningSource is a planted bug: ap: a member waits for its turn to send for as long as the peer gets any other writes.
const StarveReturningSource = false

// ProveInheritedDependencies is a planted bug: sessions: a write is rejected if no reachable replica has a dependency of another group.
const ProveInheritedDependencies = false

// RetryAcrossPartition is a planted bug: client: an ap write whose session is rejected goes to a silent node with all its time.
const RetryAcrossPartition = false

// StayAtIsolatedNode is a planted bug: client: writes with w=majority stay at a node that cannot replicate them.
const StayAtIsolatedNode = false

// AskSeedsInTurn is a planted bug: client: seeds are asked one after the other, always from the same one.
const AskSeedsInTurn = false

// WatchWaitsForLostWrites is a planted bug: ap: a watch waits forever for writes that a crash has lost.
const WatchWaitsForLostWrites = false

// ServeLosingValue is a planted bug: ap: a monotonic read of lww returns the loser of two concurrent writes.
const ServeLosingValue = false

// ServeDeletedValue is a planted bug: ap: a bounded read of a deleted key returns the value that the replica served last.
const ServeDeletedValue = false

// TimeWholeAppends is a planted bug: cp: an append times out while its bytes still arrive.
const TimeWholeAppends = false

// TimeWholeFrames is a planted bug: ap: a stream times out while the bytes of a frame still arrive.
const TimeWholeFrames = false

// TimeWholeChanges is a planted bug: client: a watch times out while the bytes of a change still arrive.
const TimeWholeChanges = false

// QueueKeepAlives is a planted bug: client: lease keep-alives wait for admission behind writes.
const QueueKeepAlives = false

// KeepStalledLeader is a planted bug: cp: a leader that cannot commit stays unless it hears from a majority without itself.
const KeepStalledLeader = false

// RememberSlowness is a planted bug: cp: nobody campaigns for 20 s after a slow request.
const RememberSlowness = false

// StayAtLaggingNode is a planted bug: client: calls stay at a node that responds, however badly it serves them.
const StayAtLaggingNode = false

// ExpandWithoutBound is a planted bug: cp: a log entry loads a value for each comparison and get, however many it has.
const ExpandWithoutBound = false
