package raftnet

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Shared heartbeats replace those that Raft sends for every group. A node sends one heartbeat to
// each other node, which names all groups that it leads there, with their terms. The receiver
// answers which of these groups follow it, and passes the heartbeat on to each of them. Raft's own
// heartbeats are still sent to a group that does not follow (follower.go).
//
// Shared heartbeats use a connection of kind link.Raft whose header names beatGroup. The acceptor
// answers with the byte sharedHello. Then the dialer sends beats and gets an answer to each:
//
//	beat    uint32 count, count × (keyspace uint64, shard uint32, and as uint64: lineage,
//	        term, index and term of the last entry that the receiver has acknowledged, and
//	        the commit index, but at most the index of that entry),
//	        or uint32 sameAgain: the same claims as in the beat before,
//	        or uint32 onlyChanges+count, count × (uint32 position, claim):
//	        the claims that differ from the beat before
//	answer  one bit for each claim, rounded up to bytes, at least one byte; 1: it follows
var beatGroup = store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32}

const (
	sameAgain   = math.MaxUint32
	onlyChanges = 1 << 31
	claimLen    = 52
	maxClaims   = 1 << 16

	beatRedial  = 100 * time.Millisecond // between the end of a connection and the next one
	beatProbe   = time.Second            // between beats to a node where this one leads no group
	beatSilence = 2 * time.Second        // without an answer, in addition to round trips, ends the connection
	maxUnheard  = 128                    // unanswered beats, after which no more are sent
)

// claim states that a node leads a group in a term, and up to where the receiver's log matches the
// leader's.
type claim struct {
	group   store.GroupID
	lineage uint64
	term    uint64
	match   Position
}

// beatSender sends a node's shared heartbeats to one other node.
type beatSender struct {
	mux *Mux
	to  string

	pipelines atomic.Pointer[sharedConn] // nil unless the node is distant

	mu        sync.Mutex
	connected bool
	trip      roundTrips
	pauses    pauses // between answers
	slowness  slowness
	sent      []sentBeat // not answered yet, oldest first
}

type sentBeat struct {
	at        time.Time
	measures  bool // its answer is a sample of the round trip
	followers []*follower
	claims    []claim
}

// run sends heartbeats until ctx ends. If a connection ends, it opens another one.
func (s *beatSender) run(ctx context.Context) {
	for {
		_ = s.connect(ctx) // Raft's own heartbeats are sent meanwhile
		if sleep.For(ctx, beatRedial) != nil {
			return
		}
	}
}

// connect sends heartbeats over one connection until it ends.
func (s *beatSender) connect(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := s.mux.dialShared(ctx, s.to, beatGroup)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	s.reset(true)
	defer s.reset(false)
	var running sync.WaitGroup
	defer func() { _ = conn.Close(); running.Wait() }()
	distant := make(chan struct{}, 1)
	running.Go(func() {
		defer cancel()
		s.receive(conn, distant)
	})
	running.Go(func() { s.mux.shareWhenWanted(ctx, s.to, pipelineGroup, distant, s.usePipelines) })
	return s.send(ctx, conn)
}

// reset records that a connection has begun or ended. The next one may lead to another process, so
// everything that is known about the followers there is forgotten.
func (s *beatSender) reset(connected bool) {
	s.mu.Lock()
	s.sent, s.connected = nil, connected
	s.mu.Unlock()
	for _, t := range s.mux.groups() {
		t.followers.get(s.to).mayHaveLeft()
		if !connected {
			t.closeIdleTo(raft.ServerAddress(s.to)) // they may have died silently, too
		}
	}
}

// send sends a heartbeat in every interval while this node leads a group at the other one.
// Otherwise it sends one every beatProbe, to measure the round trip.
func (s *beatSender) send(ctx context.Context, conn net.Conn) error {
	var before []claim
	var last time.Time
	for first := true; ; first = false {
		followers, claims := s.mux.claims(s.to)
		now := time.Now()
		if first || len(claims) > 0 || !slices.Equal(claims, before) || now.Sub(last) >= beatProbe || s.unsettled() {
			sent, err := s.note(sentBeat{at: now, followers: followers, claims: claims})
			if err != nil {
				return err
			}
			if sent {
				_ = conn.SetWriteDeadline(now.Add(RequestTimeout))
				if _, err := conn.Write(encodeBeat(claims, before)); err != nil {
					return err
				}
				before, last = claims, now
			}
		}
		woken := s.mux.woken.Next()
		next := time.NewTimer(s.untilBeat())
		select {
		case <-next.C:
		case <-woken:
			next.Reset(s.untilBeat())
			<-next.C
		case <-ctx.Done():
			next.Stop()
			return context.Cause(ctx)
		}
	}
}

// unsettled reports whether more samples of the round trip are needed now.
func (s *beatSender) unsettled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trip.unsettled()
}

// distant reports whether the link to the node is long enough for pipelines.
func (s *beatSender) distant() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trip.distant
}

// note records a beat that is about to be sent. It returns false if too many are unanswered, and an
// error if the other node has been silent for too long.
func (s *beatSender) note(b sentBeat) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sent) > 0 && b.at.Sub(s.sent[0].at) > beatSilence+4*s.trip.typical+s.slowness.get() {
		return false, fmt.Errorf("cp: %s has not responded to heartbeats for %v", s.to, b.at.Sub(s.sent[0].at))
	}
	if len(s.sent) >= maxUnheard {
		return false, nil
	}
	b.measures = !slices.ContainsFunc(s.sent, func(b sentBeat) bool { return b.measures })
	s.sent = append(s.sent, b)
	return true, nil
}

// receive processes answers until the connection ends. It notifies distant while the node is distant.
func (s *beatSender) receive(conn net.Conn, distant chan<- struct{}) {
	in := bufio.NewReaderSize(conn, 512)
	for {
		if _, err := in.Peek(1); err != nil {
			return
		}
		b, ok := s.answered(time.Now())
		if !ok {
			return // there is no beat that this could answer
		}
		if s.distant() {
			wake.Notify(distant)
		} else if c := s.pipelineConn(); c != nil {
			c.fail(errNotDistant)
		}
		follows := make([]byte, answerLen(len(b.claims)))
		if _, err := io.ReadFull(in, follows); err != nil {
			return
		}
		now := time.Now()
		for i, c := range b.followers {
			if follows[i/8]&(1<<(i%8)) != 0 {
				c.confirmed(b.claims[i].term, now, true)
			} else {
				c.mayHaveLeft()
			}
		}
	}
}

// answered removes the oldest unanswered beat and returns it.
func (s *beatSender) answered(now time.Time) (sentBeat, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sent) == 0 {
		return sentBeat{}, false
	}
	b := s.sent[0]
	s.sent = slices.Delete(s.sent, 0, 1)
	s.pauses.record(now, len(b.claims) > 0)
	if b.measures {
		s.trip.add(now.Sub(b.at))
	}
	return b, true
}

// slack returns by how much the wait for an answer is extended, because of round trips, recent
// pauses and slow requests.
func (s *beatSender) slack() time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return 2*s.trip.typical + s.pauses.beyond(s.mux.interval()) + s.slowness.get()
}

// untilBeat returns the time until the next heartbeat. It becomes longer while no group is written
// to.
func (s *beatSender) untilBeat() time.Duration {
	wait := s.mux.UntilBeat()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pauses.expectPause(wait)
	return wait
}

// claims returns the claims for a beat to another node: the groups that this node leads and for
// which Raft wants to send heartbeats there. followers are in the same order.
func (m *Mux) claims(to string) (followers []*follower, claims []claim) {
	for _, t := range m.groups() {
		term := t.cfg.Member.LeadsIn()
		if term == 0 {
			continue
		}
		f := t.followers.get(to)
		// Raft wants to send a heartbeat at least five times in its time-out.
		if match, ok := f.claimable(term, BeatsPerTimeout*Relaxed*t.cfg.Beat); ok {
			match.Commit = min(t.cfg.Member.Committed(), match.Index)
			followers = append(followers, f)
			claims = append(claims, claim{t.cfg.Group, t.cfg.Lineage.Own(), term, match})
		}
	}
	return followers, claims
}

// receiveBeats answers another node's heartbeats until the connection ends.
func (m *Mux) receiveBeats(conn net.Conn) {
	defer conn.Close()
	if _, err := conn.Write([]byte{sharedHello}); err != nil {
		return
	}
	from := conn.RemoteAddr().String()
	in := bufio.NewReaderSize(conn, 512)
	var claims []claim
	var between pauses
	for {
		var err error
		if claims, err = readBeat(in, claims); err != nil {
			return
		}
		now := time.Now()
		between.record(now, len(claims) > 0)
		follows := make([]byte, answerLen(len(claims)))
		for i, c := range claims {
			if m.deliver(from, c, between.longest) {
				follows[i/8] |= 1 << (i % 8)
			}
		}
		if a := m.peer(from).arrivals; a != nil {
			a.beatAt.Store(&now)
		}
		_ = conn.SetWriteDeadline(time.Now().Add(RequestTimeout))
		if _, err := conn.Write(follows); err != nil {
			return
		}
	}
}

// deliver passes a leader's heartbeat to the group's member on this node, and reports whether that
// member follows the leader.
func (m *Mux) deliver(leader string, c claim, pause time.Duration) bool {
	t := m.transport(c.group)
	return t != nil && t.cfg.Lineage.Admits(c.lineage) && t.cfg.Member.Heartbeat(leader, c.term, c.match, pause)
}
