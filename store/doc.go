// Package store defines the terms of dialkv: those that applications use with package client, and the contract between
// a node and its replicas. It imports only the standard library.
//
// A keyspace is a named set of keys with one [Mode]: CP (Raft, linearizable) or AP (always writable, causal). Its keys
// are divided into groups. The [Level] of a read is its consistency. The [Outcome] of a call says whether it was applied.
//
// Two rules come first: a level is never weakened silently, and a call that may have been applied is never reported as
// failed.
//
// # For applications
//
//   - Errors: [Error] with its [Code], [Reason] and [Call], and [AsError] and [OutcomeOf].
//   - Keyspaces: [Mode], [Policy], [Durability], [W] and [GroupID], and limits such as [MaxValue].
//   - Reads: [Level], [Query] for a scan, and the [Proof] of a response.
//   - Watches: [WatchQuery] and [Event].
//   - Writes: [Txn] with its [Compare], [Step] and [StepResult], and [Command] with its [Condition] for a batch.
//
// Package client has its own Item, Result, Change, Lease and Step, and most of its calls return those. [Item], [Page]
// and [Result] of this package come only from its general calls Read and Write, and [Lease] from Leases. client.Step is
// a fallback of a read, and unrelated to [Step].
//
// # Only for nodes
//
// Applications do not need these. A [Replica] is one node's copy of one group, with its [Status], and with [Changes] and
// [Change] for its watches. [ReadBatch] and [ReadIndex] let strong reads share their work. A [Request] identifies a
// repeated write. [Entry] and [Deps] are the parts of a session that a replica sees. Leave fields of these types empty
// in a Query, a WatchQuery or a Command, except for Command.Context: the client and the nodes set them. An [OpProperty]
// tells them how to treat a command.
package store
