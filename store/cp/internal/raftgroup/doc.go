// Package raftgroup is a replicated log: one node's member of a Raft group, built on hashicorp/raft.
// It knows nothing of keys. Entries are bytes, and a [StateMachine] gives them their meaning.
//
// [Open] recovers a member from disk, and [Group.Run] runs it together with the [Service] of its user.
// The operations are:
//
//	propose     Propose, Result, MajorityDistance
//	read index  ReadIndex
//	members     Join, Demote, Remove, Members, Force
//	transfer    Transfer, Drain, Redirect
//	snapshot    Snapshot
//	status      Status, Figures, Stalls, Progress, Lags, Tail, Leads, TermOpen, LeaderChanged
//
// Only this package calls Raft. Package raftlog implements its stores and package raftnet its transport.
// "Ongaro" is "Consensus: Bridging Theory and Practice" (2014).
//
// # Deviations from the library
//
// The following sections list where a member does not behave as hashicorp/raft would with its own
// stores and transport. Each item begins with its purpose, and gives the place, the reason, the invariant and
// the test. Tests are in this package, in raftnet or in store/cp. All items but the lease use only the
// library's public API. Check each of them when the library is upgraded. Their combinations are a risk, so
// add none for speed.
//
// # Disks
//
// Speed. A leader's StoreLogs returns before the disk has the entry (storage.StoreLogs). Raft syncs an entry
// before it sends it, so a write would wait for two disks in turn (Ongaro, 10.2.1). Invariant: nothing
// is applied before this member's disk has it. Terms, votes, changes of members and a follower's
// entries are stored only after all earlier entries, and are synced at once. So a crash of the leader
// removes only entries of which nobody was told. A bbolt log always syncs first. Tests:
// TestDisksOfAGroupWriteAtTheSameTime, TestCrashOfALeaderWithEntriesThatAreNotOnItsDisk.
//
// Safety. The commit index of an outgoing append is lowered (raftnet.Transport.AppendEntries), because Raft
// counts the leader's copy too early. Invariant: no follower learns of a commit that the leader's disk
// lacks. Test: TestNothingIsToldOfAnEntryBeforeTheLeadersDiskHasIt.
//
// Safety. A failed write ends the member (storage.checked). If an entry cannot be read or a term cannot be
// written, runtime.Goexit also ends Raft's calling goroutine (storage.GetLog, storage.SetUint64). Raft
// would retry a file whose content is unknown, or panic and end all groups of the node. Invariant: Run
// returns the error. Tests: TestEntryThatCannotBeReadEndsTheReplicaAndNotTheProcess,
// TestTermThatCannotBeWrittenEndsTheReplicaAndNotTheProcess.
//
// Liveness. A disk that hangs ends the member (watchdog). Raft's leader would send heartbeats and commit nothing
// (hashicorp/raft#503). Invariant: a disk that completes anything within ten seconds ends nothing. Tests:
// TestLeaderWhoseDiskDoesNotAnswerEnds, TestSlowDiskEndsNoReplica.
//
// Liveness. An incoming append waits in front of Raft while the engine accepts no writes (inbox.awaitDisk). It
// would block the heartbeats behind it. Invariant: it waits for less time than its sender. Test:
// TestSlowDisksChangeNoLeader.
//
// Liveness. The first entry is written without BootstrapCluster (storage.bootstrap), which cannot continue after
// a crash. Invariant: all first members write the same entry, of term 1. Test:
// TestInterruptedBootstrapIsCompleted.
//
// Speed. Raft restores no snapshot at its start (storage.recover), because the state is on disk. Invariant:
// the state reaches the newest snapshot, that reaches the log, and all entries are readable. Tests:
// TestHoleInTheLogIsRefused, TestLogThatEndsBeforeTheSnapshotIsEmptied,
// TestStateOrMarkerThatWasLostIsRefused.
//
// # Snapshots
//
// Speed. A snapshot of the member's own state is a marker without content (marker.Persist), because the state
// is on disk already. A received copy becomes one when the state includes it (Group.replaceCopies).
// Invariant: the state is synced before its marker is written. Tests: TestNoMemberKeepsACopyOfItsState,
// TestMemberRecoversFromACrashAtEveryStepOfItsSnapshots.
//
// Speed. Opening a marker returns a view of the current state, with a later index than Raft has listed
// (snapshotStore.Open). The transport fills in its size. Invariant: no snapshot has an index below its
// content, and its members are those at its index. Test: TestStreamHasTheLatestStateAndItsMembers.
//
// Liveness. Snapshots are also taken, and the log is cut, by its size (Group.compact), because Raft counts only
// entries. Invariant: only entries that a snapshot contains are cut. Tests: TestLogOfLargeValuesIsCut,
// TestLogFollowsTheSizeOfItsGroup.
//
// Liveness. A cut spares the entries after a snapshot that is being sent, until its receiver has caught up
// (retention.spare). Raft would have to send the next snapshot. Invariant: they take at most four times
// the log's usual size. Tests: TestOneSnapshotIsEnoughWhileWritesGoOn,
// TestLogIsCutDuringATransferThatTakesTooLong.
//
// Liveness. After a failed transfer the transport closes the snapshot, and returns only when the member answers
// (raftnet.Transport.InstallSnapshot). Raft would open one after the other. Invariant: no view stays open
// for a member that takes nothing. Test: TestUnreachableMemberKeepsNoViewOpen.
//
// # Heartbeats and time-outs
//
// Raft sends about twenty heartbeats a second to each follower of each group, and its time-outs are
// constants. With 48 idle groups on a busy machine leaders would change all the time, and with a round
// trip of 200 ms none could keep its lease. Longer time-outs for all groups would notice dead leaders
// later, a fork of the library would have to be maintained, and sleeping groups would need a way to
// wake up in every state of Raft. So nodes share heartbeats. No read relies on anything in this section.
//
// Speed. The transport answers heartbeats and empty appends itself (raftnet's follower). Invariant: it
// reports success only for a follower that has recently confirmed this term, or has acknowledged this
// position. So no entry is committed by an invented answer. All else is sent. Tests:
// TestIdleGroupKeepsItsLeaderAndNoConnections, TestOnlyAnAppendWithoutNewsIsAnsweredLocally.
//
// Speed. An empty append is answered only when there is a new entry, so that Raft does not repeat it. A transfer
// of leadership may wait for one, and admits no entries. Invariant: during a transfer it is answered at once
// (storage.Grown). Test: TestTransferUnderLoadSucceedsAndRedirectsWrites.
//
// Speed. A follower turns a shared heartbeat into an empty append (timers.Heartbeat), so that Raft learns the
// commit index and does not campaign. Invariant: the append is from Raft's current leader and term, and
// commits only entries that the follower has acknowledged. Test:
// TestSharedHeartbeatCommitsOnlyAcknowledgedEntries.
//
// Speed. Time-outs are a hundred times as long while shared heartbeats arrive, so that idle groups rarely
// wake up, and they grow with the round trip (timers.setTimeouts). Invariant: they are short again as
// soon as the leader is silent, and during a transfer. Tests:
// TestWritesGoOnWithinASecondOfTheLeadersDeath, TestDistantSitesElectALeaderAndReplaceIt.
//
// Speed. The leader's lease is written to a private field, with package unsafe. It must grow with the
// time-outs, and the library has no way to change it: see setLease. Invariant: the next item makes a
// leader step down in time. Tests: TestLeaseIsSetWhereRaftReadsIt,
// TestRaftKeepsALeaderForTheLeaseThatWasSet.
//
// Liveness. The transport answers a heartbeat with a failure to make a leader step down (timers.stepDown), which
// would otherwise wait for its long lease. Invariant: it does so only if no majority has answered for
// the configured lease, or as the next item says. Test: TestLeaderWithoutAMajorityStepsDownAtOnce.
//
// Liveness. A leader whose entries do not get through steps down, and for a while asks for no pre-votes
// (timers.LostMajority). Raft counts heartbeats as progress. Invariant: an entry that is still arriving counts as
// progress, and the member campaigns again if no other does. Tests: TestStalledLeaderStepsDown,
// TestStalledLeaderWithoutASuccessorBacksOff, TestLargestValueIsSentOnceOnSlowHardware.
//
// Liveness. A campaign lasts until its responses have arrived (raftnet's ballot), because it needs six syncs. Raft
// would begin the next one after a fixed time. Invariant: that only lengthens the wait for responses. Refused
// pre-votes are repeated meanwhile, and a lost campaign ends as usual. Tests: TestLeaderIsElectedOnAnySetOfSlowDisks,
// TestBareMajorityElectsOnAnySetOfSlowDisks, TestFailoverDoesNotDependOnEarlierSlowness.
//
// Liveness. With a long timeout, the first member of a group campaigns early after its start (Group.campaignEarly).
// Invariant: it has heard of no leader, and needs pre-votes. Test: TestNewGroupDoesNotWaitForALongTimeout.
//
// Safety. Heartbeats have no fast path (raftnet.Transport.SetHeartbeatHandler), on which they race with appends
// and can make logs diverge (hashicorp/raft#695). Invariant: only Raft's main goroutine changes the
// term. Test: TestHeartbeatsWaitBehindTheFollowersWrites.
//
// # Sending
//
// Speed. The library's NetworkTransport is not used, because it allocates 256 KiB at each end of a connection.
// Invariant: the protocol is the same, except for progress reports. Tests: TestLibraryUnderstandsRequests,
// TestRequestsKeepTheirFields.
//
// Liveness. A request has no time limit while its receiver reports progress (raftnet's requestReader). With Raft's limit
// a large entry would be sent again forever. Invariant: a report acknowledges nothing. Test:
// TestLargestValueIsSentOnceOnSlowHardware.
//
// Speed. Small requests of all groups between two nodes share connections (raftnet's appendSender). Invariant:
// Raft gets the same request, and a group's own connection takes it whenever a shared one does not.
// Tests: TestAppendsOfManyGroupsShareAConnection, TestElectionsOfManyGroupsShareConnections,
// TestAppendsThatAreNotSharedArrive.
//
// Speed. The answer of a follower that the majority did not need reaches Raft late (raftnet's pauseIfSpare), because
// Raft would send it each entry by itself. Invariant: the followers that do not pause are a majority with the
// leader. Tests: TestPausedFollowersLeaveAMajority, TestWritesWaitBrieflyForASpareFollower.
//
// Speed. Only appends to distant followers are pipelined (raftnet's pipeline), because batches would shrink for near
// ones (hashicorp/raft#541). Invariant: a pipeline has at most 4 MiB in flight, or one append. Tests:
// TestOnlyADistantFollowerGetsAPipeline, TestPipelineLimitsWhatIsInFlight.
//
// Liveness. A pipeline reports every failure as an unsuccessful response, and drops all later appends. The library's
// pipeline can block its sender forever (hashicorp/raft#612). Invariant: nothing waits in a pipeline that has
// failed. Tests: TestFailedPipelineNeverBlocksItsSender, TestRaftReplicatesAfterItsPipelineHasFailed.
//
// Speed. A pipeline sends no empty append while others are in flight (raftnet's sendEmpty), because Raft would repeat
// it without a pause during a transfer. Invariant: the next response ends the wait. Test:
// TestTransferWithEntriesInFlight.
//
// Liveness. An outgoing append is cut to a megabyte, or less on a slow link (storage.Load), because Raft limits
// only the number of entries. Invariant: it keeps at least one, and Raft counts only those that remain. Test:
// TestAppendIsCutByBytesAndKeepsOneEntry.
//
// Speed. Raft gets applied commands without their data (outlinedLog), because it would read 64 entries for each
// append. Invariant: the transport loads those that it sends, and the state machine skips the others.
// Tests: TestLeaderReadsMissedEntriesOnce, TestOnlyAppliedCommandsAreOutlined.
//
// Liveness. The transport repeats a failed append and hides the error, after which Raft would pause for up to
// ten seconds. Invariant: it stops when the term or the membership ends. Test:
// TestMemberThatWasAwayIsReachedWithinASecondOfItsReturn.
//
// Liveness. Snapshots for a member that takes no entries are slowed down, where Raft would repeat them at full
// speed. Invariant: one accepted append ends that. Test:
// TestSnapshotsThatHelpNothingAreReportedAndSlowedDown.
//
// # Receiving
//
// Speed. Appends that wait for the same member are merged (raftnet's appendQueues), because Raft would sync each.
// Invariant: they are from one leader, and each begins where the one before ends. Tests:
// TestPipelineKeepsTheOrderAndMergesAtASlowDisk, TestOnlyConsecutiveAppendsOfOneLeaderAreMerged.
//
// Safety. An incoming append is trimmed (trimAppend). Raft would commit entries that the append does not
// confirm, and cannot match entries that are in a snapshot. Invariant: only committed entries are
// removed. Test: TestAppendIsTrimmedToWhatItProves.
//
// Safety. A snapshot whose last entry the follower has is acknowledged without being installed
// (inbox.receiveSnapshot), because Raft would empty the log. Invariant: a follower keeps the entries
// that it has acknowledged to this leader. Test: TestLateSnapshotTakesNoAcknowledgedEntries.
//
// Safety. Before any other snapshot, an invented append removes the entries from its index on (inbox.dropTail).
// Raft remembers its last entry after it has emptied the log (hashicorp/raft#697). Invariant: that entry
// precedes the snapshot, and the invented entries are never stored. Tests:
// TestTailIsDroppedBeforeASnapshot, TestDroppedTailTakesItsChangeOfMembersAlong,
// TestMemberWhoseTailPassesTheSnapshotTakesEntriesAfterIt.
//
// Liveness. A sender that is silent within a request is given up after four seconds, or more on a congested link,
// because Raft reads a snapshot on its main goroutine. Invariant: the member can then vote again. Test:
// TestLeaderThatFallsSilentDuringASnapshotIsReplaced.
//
// Safety. The member ends if a leader replaces applied entries (storage.checkRemoval), or if a stored snapshot
// is not restored (inbox.installSnapshot). Raft would go on. Invariant: a running member's state agrees
// with its log. Tests: TestReplicaStopsIfTheLeaderReplacesAppliedEntries,
// TestSnapshotThatIsStoredAndNotRestoredEndsTheReplica.
//
// Liveness. TimeoutNow is refused if another leader is known (inbox.dispatch), because the request has no term.
// Invariant: a late request does not depose the next leader. Test: TestOnlyTheLeaderMayStartAnElection.
//
// Liveness. A request for a vote may get the ID of a voter (inbox.admitCandidate). Raft refuses candidates that are no
// voters in its configuration, so a member that has missed a join and the new member could not form a
// majority. Invariant: Raft still compares the logs, and gives one vote in a term. Test:
// TestMemberThatMissedAJoinVotesForTheNewMember.
//
// Speed. A request for a pre-vote waits while the follower is about to give up its leader (timers.holdPreVotes), and
// of two simultaneous candidates one gets its pre-votes late (raftnet.Transport.RequestPreVote). Raft would
// need a second campaign. Invariant: messages are only delayed. Tests: TestOneCampaignReplacesADistantLeader in
// localcluster, TestOneOfTwoCandidatesWaits.
//
// # Reads, members and transfers
//
// Safety. The read index does not use VerifyLeader (rounds.confirmLeader), which counts non-voters and replies
// to earlier requests. Invariant: a majority of voters was at no later term after the index was noted.
// Tests: TestStrongReadIsNotServedByPausedLeader, TestNonVoterIsNotCountedInAReadIndex.
//
// Safety. A leader has its service propose an entry in each term (Group.watchLeadership), because Raft hides
// its no-ops from the state machine. Invariant: no read index is given out before it is applied. Test:
// TestNewLeaderServesNoStrongReadBeforeAnEntryOfItsTerm.
//
// Safety. Configurations are read from the log (configurations), because Raft does not report their index.
// Invariant: a change of members applies only to the configuration on which it was decided. Test:
// TestTwoChangesThatWereDecidedOnTheSameMembersDoNotBothHappen.
//
// Liveness. Raft gets a transfer only when the successor has the whole log (Group.completeTransfer), and a leader
// whose transfer never ends is stopped (Group.noteProposal). Raft's transfer flag can remain set forever
// (hashicorp/raft#696). Invariant: no leader refuses proposals for longer than a transfer takes. Tests:
// TestTransferWaitsUntilTheSuccessorHasTheLog, TestTransferToADeadMemberLeavesTheLeaderAtWork,
// TestLeaderWhoseTransferFlagIsStuckEnds.
//
// Liveness. A transfer is first announced to the successor (takeover.go). Raft would connect while writes wait, and would
// let a voter campaign that reaches no majority. Invariant: the announcement changes nothing in Raft. Test:
// TestVoterWithoutAMajorityDoesNotTakeOver.
//
// Safety. A group is forced without RecoverCluster (Group.Force), because its snapshot must also begin a new
// lineage. Invariant: one snapshot file makes the whole change. Test:
// TestForceIsWholeOrNothingAtEveryCrash.
package raftgroup
