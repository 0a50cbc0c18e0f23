package ap

import (
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// acks holds the last acknowledgement of each peer: the vector of the writes that it holds durably.
type acks struct {
	awaited atomic.Int64 // number of writes whose callers wait for acknowledgements

	mu      sync.Mutex
	peers   map[string]*confirmed
	opened  uint64        // number of the newest stream of any peer
	changed chan struct{} // closed at the next acknowledgement
}

// confirmed is the last acknowledgement of one peer, received on its newest stream.
type confirmed struct {
	stream uint64 // its number; older streams are ignored
	vector causal.Vector
	epoch  uint64 // of the placement that the peer had confirmed by then
}

func newAcks() *acks {
	return &acks{peers: map[string]*confirmed{}, changed: make(chan struct{})}
}

// openStream returns the number of a stream that a peer has just opened.
//
// A peer sends its hello only after this side has accepted the stream, and opens the next stream only after
// it has given up the last one. So the numbers order the streams of a peer, also across its restarts. The
// arrival of their hellos does not.
func (a *acks) openStream() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.opened++
	return a.opened
}

// confirm records a hello or an acknowledgement. It returns false, and records nothing, if the peer has
// spoken on a newer stream. The vector replaces the earlier one even if it is smaller: the peer may have
// crashed and lost writes that were not synced.
func (a *acks) confirm(peer string, stream uint64, vector causal.Vector, epoch uint64) bool {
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
	p.stream, p.vector, p.epoch = stream, vector, epoch
	a.wake()
	return true
}

// wake wakes all waiters. The caller holds mu.
func (a *acks) wake() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// place drops the acknowledgements of nodes that are no longer members and invalidates their
// streams. A node that becomes a member again starts without acknowledgements.
func (a *acks) place(members *placed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, p := range a.peers {
		if !members.isPeer(name) {
			p.stream = a.opened + 1
			p.vector, p.epoch = nil, 0
		}
	}
	a.wake()
}

// nextChange returns a channel that is closed at the next acknowledgement.
func (a *acks) nextChange() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.changed
}

// holders returns the peers that hold d, and a channel that is closed at the next acknowledgement.
func (a *acks) holders(peers []string, d causal.Dot) ([]string, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var nodes []string
	for _, node := range peers {
		if p := a.peers[node]; p != nil && p.vector.Has(d) {
			nodes = append(nodes, node)
		}
	}
	return nodes, a.changed
}

// latest returns the vector that the peer acknowledged last, or nil if it has acknowledged nothing
// since it confirmed the epoch.
func (a *acks) latest(peer string, epoch uint64) causal.Vector {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[peer]; p != nil && p.epoch >= epoch {
		return p.vector
	}
	return nil
}

// latestAt returns the vector that the peer acknowledged last, or nil if the peer was not at exactly
// this epoch then.
func (a *acks) latestAt(peer string, epoch uint64) causal.Vector {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[peer]; p != nil && p.epoch == epoch {
		return p.vector
	}
	return nil
}

// backlog returns, for each peer with an acknowledgement, how many writes in v it has not
// acknowledged.
func (a *acks) backlog(v causal.Vector) map[string]uint64 {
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

// includeAll reports whether each of the peers has acknowledged all of v.
func (a *acks) includeAll(peers []string, v causal.Vector) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, node := range peers {
		if p := a.peers[node]; p == nil || !p.vector.Covers(v) {
			return false
		}
	}
	return true
}

// settled is the stable cut. For each member it has a vector that the member has applied durably
// and this replica has applied, too. A write is settled if all of these vectors include it. Then
// this replica has already applied everything that any member sent, or will send, from a state
// without that write. Only the applier uses it.
type settled struct {
	members map[string]*settling
}

// settling is the part of one member. The newest acknowledgement is nearly always ahead of the
// writes that have arrived from the member. So one acknowledgement is kept until this replica
// covers it, and only then is the next one read.
type settling struct {
	had  causal.Vector // the settled part
	next causal.Vector // acknowledged by the member, not covered by this replica yet
}

func newSettled(peers []string) settled {
	s := settled{members: make(map[string]*settling, len(peers))}
	for _, peer := range peers {
		s.members[peer] = &settling{}
	}
	return s
}

// advance updates the cut. here is the vector of this replica, and said returns the last
// acknowledgement of a peer.
func (s settled) advance(here causal.Vector, said func(peer string) causal.Vector) {
	for peer, m := range s.members {
		if m.next == nil {
			m.next = said(peer)
		}
		if m.next != nil && here.Covers(m.next) {
			m.had, m.next = m.next, nil
		}
	}
}

// has reports whether the write d is settled.
func (s settled) has(d causal.Dot) bool {
	for _, m := range s.members {
		if !m.had.Has(d) {
			return false
		}
	}
	return true
}

// sweepKeys limits the keys of one sweep.
const sweepKeys = 4096

// sweep removes what counters keep of settled deletes, and reports whether it changed anything. On
// a keyspace without fsync nothing settles, because a member may lose writes that it has
// acknowledged.
func (a *applier) sweep(g *group) (bool, error) {
	if a.cfg.Policy != store.Counter || !a.syncs() {
		return false, nil
	}
	epoch := a.tracker.current().Epoch
	a.settled.advance(a.state.vector, func(peer string) causal.Vector { return a.tracker.acks.latest(peer, epoch) })
	if !g.idle {
		return false, nil
	}
	return a.state.sweep(a.settled.has)
}

// sweep visits the keys that keep remains of a delete, and removes those that are settled.
func (s *state) sweep(settled func(causal.Dot) bool) (bool, error) {
	var failed error
	left, swept := sweepKeys, false
	for row := range s.rows(rowGone, &failed) {
		if left--; left < 0 {
			break
		}
		key := string(row[1:])
		siblings, err := s.siblings(key)
		if err != nil {
			return false, err
		}
		kept := causal.Settled(siblings, settled)
		if len(kept) == len(siblings) && len(causal.Alive(siblings)) < len(siblings) {
			continue
		}
		swept = true
		s.batch.Delete(row)
		s.store(key, siblings, kept)
	}
	return swept, failed
}
