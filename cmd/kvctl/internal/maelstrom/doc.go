// Package maelstrom runs a node of this store under Maelstrom: a process that reads and writes
// lines of JSON on its standard input and output.
//
// The process has no other connections. Replicas also send their own messages, Raft and gossip
// included, in such lines, as frames of a [link.Carrier]. So a partition that Maelstrom makes cuts
// the cluster and not only its clients. Disks are in memory, because Maelstrom neither kills nor
// restarts a node.
//
// Maelstrom's doc/protocol.md and doc/workloads.md describe the protocol.
package maelstrom
