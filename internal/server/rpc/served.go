package rpc

import (
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Served describes a read or a write that was answered.
type Served struct {
	Keyspace string // "" if it does not exist
	Op       string // get, scan, or store.Command.Name; "" if unknown
	// Level is that of a read, with the default filled in. It is LevelDefault for a write, and for
	// a request that was refused before its keyspace was known.
	Level store.Level
	Err   error
	Limit Limit // that has refused it; "" if none has
	Took  time.Duration
}

// Traffic counts what a server is serving now. The metrics of the node read it.
type Traffic struct {
	Requests    atomic.Int64 // reads and writes
	Streams     atomic.Int64 // of clients, for many reads and writes
	Watches     atomic.Int64
	PeerStreams atomic.Int64 // that other nodes have opened
}

// begin counts a read or a write. It returns the time since the server began, which is cheaper than
// the time of day, and how many requests are in progress, including this one.
func (s *kv) begin() (began time.Duration, busy int64) {
	busy = s.traffic.Requests.Add(1)
	return time.Since(s.began), busy
}

// done reports a read or a write that has been served.
func (s *kv) done(p *place, op string, err error, began time.Duration) {
	if s.cfg.Served != nil {
		s.cfg.Served(Served{Keyspace: p.keyspace.Name, Op: op, Level: p.level, Err: err, Limit: p.refused, Took: time.Since(s.began) - began})
	}
}
