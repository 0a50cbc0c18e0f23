package tracker

import (
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// mostOpen limits the answers of one peer that this replica does not cover yet. Answers arrive
// twice a second, and for bounded reads. Beyond the limit they are dropped, because a later answer
// proves more.
const mostOpen = 16

// Freshness proves the age of a view without comparing the clocks of two nodes. This replica notes
// its own time and asks a peer, and the peer answers with its whole vector. The whole vector is
// needed, because writes from the peer's earlier lives may be nowhere else. Once the view covers
// the answer, it has everything that the peer had acknowledged when it was asked. The age of a view
// is the largest age over all peers.
type Freshness struct {
	mu      sync.Mutex
	peers   map[string]*proofs
	members *Placed
	heard   wake.Broadcast // a peer has answered, or the members have changed
}

// proofs are the answers of one peer and what they prove.
type proofs struct {
	proved time.Time     // when the peer was asked for the newest covered answer; zero if there is none
	serves uint64        // the newest placement in a covered answer of the peer while it served
	served bool          // the peer served in a covered answer
	whole  bool          // the peer counted in majorities in such an answer
	up     bool          // the peer served in its last answer, covered or not
	closed uint64        // number of the peer's newest closure in the last covered answer
	open   []Answer      // answers that are not covered yet, oldest first
	sent   time.Time     // when the last question was sent
	came   time.Time     // when the last answer arrived, covered or not
	ask    chan struct{} // has a buffer of one; a value asks the stream to send a question at once

	// For a peer that does not serve: its actor, the first time at which it was seen in this state,
	// and the time of the last question with a covered answer. See IsLastState.
	life             causal.Actor
	idleFrom, idleTo time.Time
}

// Answer is a peer's answer to a probe.
type Answer struct {
	Asked  time.Time
	Held   *causal.History
	Epoch  uint64       // number of the placement that the peer knew
	Serves bool         // the peer serves
	Whole  bool         // the peer counts in majorities
	Closed uint64       // number of the newest closure that the peer knew
	Life   causal.Actor // the peer's actor
	Came   time.Time
}

func newFreshness(members *Placed) *Freshness {
	return &Freshness{peers: map[string]*proofs{}, members: members}
}

// silentAfter is how long after its last covered answer a peer counts as silent. Peers answer twice a second.
const silentAfter = time.Second

// place sets the members whose answers are needed. Answers from this placement can be used
// from now on.
func (f *Freshness) place(members *Placed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.members = members
	for name, p := range f.peers {
		p.up = p.up && members.IsPeer(name)
	}
	f.heard.All()
}

// of returns the proofs of a peer. The caller holds mu.
func (f *Freshness) of(peer string) *proofs {
	p := f.peers[peer]
	if p == nil {
		p = &proofs{ask: make(chan struct{}, 1)}
		f.peers[peer] = p
	}
	return p
}

// Asking records that a question is about to be sent to the peer.
func (f *Freshness) Asking(peer string, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).sent = now
}

// Urgent returns the channel that asks the peer's stream to send a question at once.
func (f *Freshness) Urgent(peer string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.of(peer).ask
}

// AskNow asks for a question to the peer at once. If there is no stream to the peer, it is opened at
// once, too.
func (f *Freshness) AskNow(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wake.Notify(f.of(peer).ask)
}

// AnswerArrived records that an answer of the peer has arrived. Answered follows when the writes ahead of it are
// committed, which on a slow disk takes so long that the peer would count as silent.
func (f *Freshness) AnswerArrived(peer string, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).came = now
}

// Answered records a peer's answer. have is the vector of this replica.
func (f *Freshness) Answered(peer string, what Answer, have *causal.History) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.of(peer)
	p.up = what.Serves
	p.notes(what)
	if len(p.open) < mostOpen {
		p.open = append(p.open, what)
	}
	p.settle(have, f.members.Epoch)
	f.heard.All()
}

// StreamReopened drops the uncovered answers of a peer whose stream was opened again. The peer may
// have lost writes of those answers, and then they would never be covered.
func (f *Freshness) StreamReopened(peer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of(peer).open = nil
}

// Age returns an upper bound for the age, at now, of a view with this vector. It includes the time
// for which the machine was suspended. It returns false if a peer has never answered, or not since
// the wall clock was set back.
func (f *Freshness) Age(now time.Time, have *causal.History) (time.Duration, bool) {
	_, age, ok := f.Oldest(now, have)
	return age, ok
}

// Oldest returns the result of Age, and the peer that determines it. If several peers have never
// answered, it returns one of them.
func (f *Freshness) Oldest(now time.Time, have *causal.History) (peer string, age time.Duration, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.Others {
		p := f.settled(name, have)
		a, known := realtime.Age(p.proved, now)
		if p.proved.IsZero() || !known {
			return name, 0, false
		}
		if a > age {
			peer, age = name, a
		}
	}
	return peer, age, true
}

// CaughtUp reports whether a view, with this vector and the closures up to known, has all writes
// and closures that some serving member had after it had confirmed the placement. The channel is
// closed at the next answer.
func (f *Freshness) CaughtUp(members *Placed, have *causal.History, known uint64) (done bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range members.Others {
		p := f.settled(name, have)
		done = done || p.served && p.serves >= members.Epoch && p.closed <= known
	}
	return done, f.heard.Next()
}

// Serving reports whether all of the peers served when they answered last. The channel is closed at
// the next answer.
func (f *Freshness) Serving(peers []string) (all bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.ContainsFunc(peers, func(name string) bool { return !f.of(name).up }), f.heard.Next()
}

// Request asks every peer that was not asked within bound before began. It returns a channel that
// is closed at the next answer.
func (f *Freshness) Request(began time.Time, bound time.Duration) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.Others {
		p := f.of(name)
		if age, known := realtime.Age(p.sent, began); known && !p.sent.IsZero() && age <= bound {
			continue
		}
		wake.Notify(p.ask)
	}
	return f.heard.Next()
}

// Holders returns the peers whose last known actor has made one of the writes, and the silent peers, which
// may have made the others.
func (f *Freshness) Holders(writes []causal.Dot, now time.Time) (authors, silent []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.Others {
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

// HearsMajority reports whether this replica and the peers that have answered recently are a majority.
func (f *Freshness) HearsMajority(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	heard := 0
	for _, name := range f.members.Others {
		if now.Sub(f.of(name).came) <= silentAfter {
			heard++
		}
	}
	return heard >= len(f.members.Counted)/2
}

// settled returns the proofs of a peer, updated with the answers that have covers. The caller holds mu.
func (f *Freshness) settled(peer string, have *causal.History) *proofs {
	p := f.of(peer)
	p.settle(have, f.members.Epoch)
	return p
}

// CoversEnough reports whether a view with this vector has the states of enough counting members, so
// that each majority that includes this replica includes one of them, or the states of all other
// members. The channel is closed at the next answer.
func (f *Freshness) CoversEnough(members *Placed, have *causal.History) (done bool, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	vouched, known := 0, 0
	for _, name := range members.Others {
		p := f.settled(name, have)
		if p.whole {
			vouched++
		}
		if !p.proved.IsZero() {
			known++
		}
	}
	enough := (len(members.Counted) + 1) / 2
	if len(members.Leaving) > 0 {
		// The successor of a leaving member counts too, but may lack the writes of earlier majorities.
		enough = len(members.Counted)/2 + 1
	}
	return known == len(members.Others) || vouched >= enough, f.heard.Next()
}

// IsRunning reports whether a peer ran as this actor when it answered last.
func (f *Freshness) IsRunning(a causal.Actor) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.peers {
		if p.life == a {
			return true
		}
	}
	return false
}

// ProvedSince reports whether a view with this vector has everything that each member had when it
// was asked, at the given moment or later. The channel is closed at the next answer.
func (f *Freshness) ProvedSince(moment time.Time, have *causal.History) (all bool, heard <-chan struct{}) {
	unproved, heard := f.UnprovedSince(moment, have)
	return len(unproved) == 0, heard
}

// UnprovedSince returns the members because of which ProvedSince returns false.
func (f *Freshness) UnprovedSince(moment time.Time, have *causal.History) (members []string, heard <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.members.Others {
		if f.settled(name, have).proved.Before(moment) {
			members = append(members, name)
		}
	}
	return members, f.heard.Next()
}

// IsLastState reports whether no member serves and a view with this vector has everything that the
// members hold.
func (f *Freshness) IsLastState(members *Placed, have *causal.History) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	var instant time.Time // the latest start of the periods without service
	for _, name := range members.Others {
		p := f.settled(name, have)
		if p.idleFrom.IsZero() {
			return false
		}
		if p.idleFrom.After(instant) {
			instant = p.idleFrom
		}
	}
	for _, name := range members.Others {
		if f.of(name).idleTo.Before(instant) {
			return false
		}
	}
	return true
}

// settle updates the proof with the answers that have covers. The vectors on one stream only grow,
// so the oldest answer is covered first. An answer from a placement that this replica does not know
// yet proves nothing: it may have a member that this replica does not ask.
func (p *proofs) settle(have *causal.History, placement uint64) {
	for len(p.open) > 0 && p.open[0].Epoch <= placement && have.Covers(p.open[0].Held) {
		r := p.open[0]
		if r.Asked.After(p.proved) {
			p.proved = r.Asked
		}
		p.closed = r.Closed
		switch {
		case r.Serves:
			p.serves, p.served, p.whole = max(p.serves, r.Epoch), true, p.whole || r.Whole
		case r.Epoch == placement && r.Life == p.life && r.Asked.After(p.idleTo):
			p.idleTo = r.Asked
		}
		p.open = p.open[1:]
	}
}

// notes updates the period in which the peer did not serve. The caller holds mu.
func (p *proofs) notes(what Answer) {
	if what.Serves || what.Life != p.life {
		p.idleFrom, p.idleTo = time.Time{}, time.Time{}
	}
	p.life = what.Life
	if !what.Serves && p.idleFrom.IsZero() {
		p.idleFrom = what.Came
	}
}
