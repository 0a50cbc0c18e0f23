// Package cp replicates the data of a group with Raft and keeps it linearizable.
//
// A write becomes a command. The proposer puts all waiting commands into one log entry, and Raft
// replicates it. When a majority of voters has the entry on disk, the state machine applies it: one
// engine batch changes the keys with their revisions, and the table of write sessions. This
// batch is not synced. If a crash loses it, the entry is applied again from the log.
//
// A strong read asks a majority of voters for their term after the read began (the read index,
// Ongaro, "Consensus: Bridging Theory and Practice", 6.4). Then it waits for its own state machine.
// Any replica serves it. Weaker reads wait for less; see Replica.Read.
//
// No write that Write has acknowledged is lost. The outcome of a Write is unknown if, after it was
// proposed, its leader lost leadership or its context ended.
//
// This package serves requests. The replicated log is in internal/raftgroup and the state machine in
// internal/kvstate. DESIGN.md follows a write and a strong read through them.
package cp
