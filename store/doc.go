// Package store defines the terms that applications use with package client. It imports only the standard library.
//
// A keyspace is a named set of keys with one [Mode]: CP (Raft, linearizable) or AP (always writable, causal). Its keys
// are divided into groups. The [Level] of a read is its consistency. The [Outcome] of a call says whether it was applied.
//
// Two rules come first: a level is never weakened silently, and a call that may have been applied is never reported as
// failed.
//
// # Types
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
// The client and the nodes set the fields of the types [Request], [Entry] and [Deps] in a Query, a WatchQuery or a
// Command. An application leaves them empty, except for Command.Context.
package store
