package tracker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// Acks holds the last acknowledgement of each peer: the vector of the writes that it holds durably.
type Acks struct {
	Awaited atomic.Int64 // number of writes whose callers wait for acknowledgements

	mu      sync.Mutex
	peers   map[string]*confirmed
	opened  uint64         // number of the newest stream of any peer
	changed wake.Broadcast // there is an acknowledgement, or the members have changed
}

// confirmed is the last acknowledgement of one peer, received on its newest stream.
type confirmed struct {
	stream    uint64 // its number; older streams are ignored
	vector    *causal.History
	placement uint64 // number of the placement that the peer had confirmed by then
	receiving stall.Progress
}

func newAcks() *Acks {
	return &Acks{peers: map[string]*confirmed{}}
}

// OpenStream returns the number of a stream that a peer has just opened.
//
// A peer sends its hello only after this side has accepted the stream, and opens the next stream only after
// it has given up the last one. So the numbers order the streams of a peer, also across its restarts. The
// arrival of their hellos does not.
func (a *Acks) OpenStream() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.opened++
	return a.opened
}

// Confirm records a hello or an acknowledgement. It returns false, and records nothing, if the peer has
// spoken on a newer stream. The vector replaces the earlier one even if it is smaller: the peer may have
// crashed and lost writes that were not synced.
func (a *Acks) Confirm(peer string, stream uint64, vector *causal.History, placement uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peers[peer]
	if p == nil {
		p = &confirmed{}
		a.peers[peer] = p
	}
	if stream < p.stream {
		return false
	}
	p.stream, p.vector, p.placement = stream, vector, placement
	a.changed.All()
	return true
}

// NoteReceiving records that writes are arriving at a peer. It must follow Confirm.
func (a *Acks) NoteReceiving(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.peers[peer].receiving.Note()
}

// Approaching returns how many of the peers hold d, or are receiving by the rule of [stall.Progress.Advancing].
func (a *Acks) Approaching(peers []string, d causal.Dot, began time.Time, limit time.Duration) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, node := range peers {
		if p := a.peers[node]; p != nil && (p.vector.Has(d) || p.receiving.Advancing(began, limit)) {
			n++
		}
	}
	return n
}

// place drops the acknowledgements of nodes that are no longer members and invalidates their
// streams. A node that becomes a member again starts without acknowledgements.
func (a *Acks) place(members *Placed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, p := range a.peers {
		if !members.IsPeer(name) {
			p.stream = a.opened + 1
			p.vector, p.placement = nil, 0
		}
	}
	a.changed.All()
}

// NextChange returns a channel that is closed at the next acknowledgement.
func (a *Acks) NextChange() <-chan struct{} { return a.changed.Next() }

// Holders returns the peers that hold d, and a channel that is closed at the next acknowledgement.
func (a *Acks) Holders(peers []string, d causal.Dot) ([]string, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var nodes []string
	for _, node := range peers {
		if p := a.peers[node]; p != nil && p.vector.Has(d) {
			nodes = append(nodes, node)
		}
	}
	return nodes, a.changed.Next()
}

// Latest returns the vector that the peer acknowledged last, if the placement that it had confirmed by then has
// a number between oldest and newest. Otherwise it returns nil.
func (a *Acks) Latest(peer string, oldest, newest uint64) *causal.History {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[peer]; p != nil && oldest <= p.placement && p.placement <= newest {
		return p.vector
	}
	return nil
}

// Backlog returns, for each peer with an acknowledgement, how many writes in v it has not
// acknowledged.
func (a *Acks) Backlog(v *causal.History) map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	behind := make(map[string]uint64)
	for node, p := range a.peers {
		if p.vector != nil {
			behind[node] = v.Beyond(p.vector)
		}
	}
	return behind
}

// IncludeAll reports whether each of the peers has acknowledged all of v.
func (a *Acks) IncludeAll(peers []string, v *causal.History) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, node := range peers {
		if p := a.peers[node]; p == nil || !p.vector.Covers(v) {
			return false
		}
	}
	return true
}
