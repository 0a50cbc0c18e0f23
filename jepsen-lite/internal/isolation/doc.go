// Package isolation decides whether a history of transactions has an isolation level.
//
// Keys hold lists, to which transactions append, sets, to which they add, or registers, which they
// overwrite. No value may be written twice to a key, except by failed transactions, so each read names the
// writes that it saw.
//
// A history has a level if it has a witness: an order of the starts and commits of all successful
// transactions, and of any with an unknown outcome, in which each read gets its answer. A read sees the
// earlier writes of its own transaction on top of a committed state:
//
//   - With [Serializable], transactions do not overlap, and each reads the latest state.
//   - With [SnapshotIsolation], each reads the state at its start, and two writers of a key do not overlap.
//   - With [ReadCommitted], each read sees any state that was committed before its transaction. This is
//     Adya's PL-2, which allows stale reads. A read of a list after an own append sees the latest state,
//     because it returns the version that its transaction commits.
//   - With [StrictSerializable], a successful transaction also commits before the start of each one that
//     began after its end. The strong session levels demand this only within each session.
//
// A check has four stages:
//
//  1. It relates each read to writes. A value that is aborted, incomplete, duplicated or out of order is
//     an anomaly (reads.go).
//  2. It derives which transaction must come before which other one: because it wrote an earlier version
//     of a key (ww), because the other read its write (wr), because it read a version that the other
//     replaced (rw), or by time. A cycle that the level forbids is an anomaly (dependencies.go, cycle.go).
//  3. It searches for a witness. Reads of lists and sets show the order of the writes. For registers, and
//     under snapshot isolation for appends that nobody read, the search must choose it. That is
//     NP-complete in general, so the search has a timeout (search.go).
//  4. It replays the history in the order of the witness, with code that shares nothing with the other
//     stages (replay.go). Only this stage lets a history pass.
//
// Sources: Adya, Liskov & O'Neil, "Generalized Isolation Level Definitions" (ICDE 2000); Daudjee & Salem,
// "Lazy Database Replication with Snapshot Isolation" (VLDB 2006); Cerone & Gotsman, "Analysing Snapshot
// Isolation" (PODC 2016); Biswas & Enea, "On the Complexity of Checking Transactional Consistency" (OOPSLA
// 2019); Kingsbury & Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations" (VLDB
// 2020); Tan et al., "Cobra" (OSDI 2020); Huang et al., "Efficient Black-box Checking of Snapshot Isolation
// in Databases" (VLDB 2023).
package isolation
