package ap

import (
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// mostOpen limits the answers of one peer that this replica does not cover yet. Answers arrive
// twice a second, and for bounded reads. Beyond the limit they are dropped, because a later answer
// proves more.
const mostOpen = 16

// freshness proves the age of a view without comparing the clocks of two nodes. This replica notes
// its own time and asks a peer, and the peer answers with its whole vector. The whole vector is
// needed, because writes from the peer's earlier lives may be nowhere else. Once the view covers
// the answer, it has everything that the peer had acknowledged when it was asked. The age of a view
// is the largest age over all peers.
type freshness struct {
	mu      sync.Mutex
	peers   map[string]*proofs
	members *placed
	heard   chan struct{} // closed when a peer has answered, or the members have changed
}

// proofs are the answers of one peer and what they prove.
type proofs struct {
	proved time.Time     // when the peer was asked for the newest covered answer; zero if there is none
	serves uint64        // the newest epoch in a covered answer of the peer while it served
	served bool          // the peer served in a covered answer
	whole  bool          // the peer counted in majorities in such an answer
	up     bool          // the peer served in its last answer, covered or not
	closed uint64        // number of the peer's newest closure in the last covered answer
	open   []report      // answers that are not covered yet, oldest first
	sent   time.Time     // when the last question was sent
	ask    chan struct{} // has a buffer of one; a value asks the stream to send a question at once

	// For a peer that does not serve: its actor, the first time at which it was seen in this state,
	// and the time of the last question with a covered answer. See remains.
	life             causal.Actor
	idleFrom, idleTo time.Time
}

// report is the answer of a peer.
type report struct {
	asked  time.Time
	held   causal.Vector
	epoch  uint64       // of the placement that the peer knew
	serves bool         // the peer serves
	whole  bool         // the peer counts in majorities
	closed uint64       // number of the newest closure that the peer knew
	life   causal.Actor // the peer's actor
	came   time.Time
}

func newFreshness(members *placed) *freshness {
	return &freshness{peers: map[string]*proofs{}, members: members, heard: make(chan struct{})}
}

// place sets the members whose answers are needed. Answers from a newer epoch than the last
// placement can be used from now on.
func (f *freshness) place(members *placed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.members = members
	for name, p := range f.peers {
		p.up = p.up && members.isPeer(name)
	}
	f.wake()
}

// wake wakes all waiters. The caller holds mu.
func (f *freshness) wake() {
	close(f.heard)
	f.heard = make(chan struct{})
}

// of returns the proofs of a peer. The caller holds mu.
func (f *freshness) of(peer string) *proofs {
	p := f.peers[peer]
	if p == nil {
		p = &proofs{ask: make(chan struct{}, 1)}
		f.peers[peer] = p
	}
	return p
}

// asking records that a question is about to be sent to the peer.
func (f *freshness) asking(peer string, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).sent = now
}

// urgent returns the channel that asks the peer's stream to send a question at once.
func (f *freshness) urgent(peer string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.of(peer).ask
}

// askNow asks for a question to the peer at once. If there is no stream to the peer, it is opened at
// once, too.
func (f *freshness) askNow(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).askNow()
}

func (p *proofs) askNow() {
	select {
	case p.ask <- struct{}{}:
	default: // already requested
	}
}

// answered records a peer's answer. have is the vector of this replica.
func (f *freshness) answered(peer string, what report, have causal.Vector) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.of(peer)
	p.up = what.serves
	p.notes(what)
	if len(p.open) < mostOpen {
		p.open = append(p.open, what)
	}
	p.settle(have, f.members.Epoch)
	f.wake()
}

// streamReopened drops the uncovered answers of a peer whose stream was opened again. The peer may
// have lost writes of those answers, and then they would never be covered.
func (f *freshness) streamReopened(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).open = nil
}

// settle updates the proof with the answers that have covers. The vectors on one stream only grow,
// so the oldest answer is covered first. An answer from an epoch that this replica does not know
// yet proves nothing: that placement may have a member that this replica does not ask.
func (p *proofs) settle(have causal.Vector, epoch uint64) {
	for len(p.open) > 0 && p.open[0].epoch <= epoch && have.Covers(p.open[0].held) {
		r := p.open[0]
		if r.asked.After(p.proved) {
			p.proved = r.asked
		}
		p.closed = r.closed
		switch {
		case r.serves:
			p.serves, p.served, p.whole = max(p.serves, r.epoch), true, p.whole || r.whole
		case r.epoch == epoch && r.life == p.life && r.asked.After(p.idleTo):
			p.idleTo = r.asked
		}
		p.open = p.open[1:]
	}
}

// age returns an upper bound for the age, at now, of a view with this vector. It includes the time
// for which the machine was suspended. It returns false if a peer has never answered, or not since
// the wall clock was set back.
func (f *freshness) age(now time.Time, have causal.Vector) (time.Duration, bool) {
	_, age, ok := f.oldest(now, have)
	return age, ok
}

// oldest returns the result of age, and the peer that determines it. If several peers have never
// answered, it returns one of them.
func (f *freshness) oldest(now time.Time, have causal.Vector) (peer string, age time.Duration, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.others {
		p := f.settled(name, have)
		a, known := store.Age(p.proved, now)
		if p.proved.IsZero() || !known {
			return name, 0, false
		}
		if a > age {
			peer, age = name, a
		}
	}
	return peer, age, true
}

// caughtUp reports whether a view, with this vector and the closures up to known, has all writes
// and closures that some serving member had after it had confirmed the placement. The channel is
// closed at the next answer.
func (f *freshness) caughtUp(members *placed, have causal.Vector, known uint64) (done bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range members.others {
		p := f.settled(name, have)
		done = done || p.served && p.serves >= members.Epoch && p.closed <= known
	}
	return done, f.heard
}

// serving reports whether all of the peers served when they answered last. The channel is closed at
// the next answer.
func (f *freshness) serving(peers []string) (all bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.ContainsFunc(peers, func(name string) bool { return !f.of(name).up }), f.heard
}

// request asks every peer that was not asked within bound before began. It returns a channel that
// is closed at the next answer.
func (f *freshness) request(began time.Time, bound time.Duration) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.others {
		p := f.of(name)
		if age, known := store.Age(p.sent, began); known && !p.sent.IsZero() && age <= bound {
			continue
		}
		p.askNow()
	}
	return f.heard
}

// silentAfter is how long after its last covered answer a peer counts as silent. Peers answer twice a second.
const silentAfter = time.Second

// holders returns the peers whose last known actor has made one of the writes, and the silent peers, which
// may have made the others.
func (f *freshness) holders(writes []causal.Dot, now time.Time) (authors, silent []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.others {
		p := f.of(name)
		if slices.ContainsFunc(writes, func(d causal.Dot) bool { return d.Actor == p.life }) {
			authors = append(authors, name)
		}
		if now.Sub(p.proved) > silentAfter {
			silent = append(silent, name)
		}
	}
	return authors, silent
}

// settled returns the proofs of a peer, updated with the answers that have covers. The caller holds mu.
func (f *freshness) settled(peer string, have causal.Vector) *proofs {
	p := f.of(peer)
	p.settle(have, f.members.Epoch)
	return p
}
