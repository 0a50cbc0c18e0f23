package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// source is the sending end of one stream. It has no queue, only a cursor into the log.
type source struct {
	e      *Endpoint
	ctx    context.Context // ends with the stream
	life   causal.Actor    // of this replica when the stream began
	peer   string
	stream Stream
	number uint64        // of the stream: see Acks.OpenStream
	quiet  *time.Timer   // ends the stream when the peer is silent for too long
	news   chan struct{} // has room for one; gets a value when the fields below have changed

	pace pace // only used by send

	mu      sync.Mutex
	have    *causal.History // writes that the peer has confirmed
	author  causal.Actor    // the peer's actor
	known   uint64          // number of the newest closure that the peer has learned
	probe   uint64          // newest probe without an answer, or 0
	heardAt time.Time       // of the last acknowledgement
}

// ServeStream sends the log to the peer that has opened the stream, and returns why the stream has ended. The
// number of the stream is from Acks.OpenStream. The applier must have published a view.
func (e *Endpoint) ServeStream(ctx context.Context, from string, number uint64, s Stream) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	quiet := time.AfterFunc(sourceSilence, func() { cancel(ErrSilent) })
	defer quiet.Stop()
	ends, ctx := errgroup.WithContext(ctx)
	limited := newLimitedStream(ctx, s)
	src := &source{e: e, ctx: ctx, life: e.tracker.Actors.Own(), peer: from, stream: limited, number: number, quiet: quiet, news: make(chan struct{}, 1)}
	ends.Go(func() error { return src.receive(limited.setLimit) })
	ends.Go(src.send)
	err := src.watch()
	if errors.As(err, new(codec.GarbageError)) {
		e.cfg.Refused(from, err)
	}
	return err
}

// watch returns why the stream ends.
func (s *source) watch() error {
	for {
		members := s.e.tracker.Current()
		if !members.IsPeer(s.peer) {
			return tracker.ErrStranger
		}
		if s.life != s.e.tracker.Actors.Own() {
			return errAnother
		}
		select {
		case <-members.Replaced:
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		case <-s.e.applier.Stopped():
			return state.ErrStopped
		}
	}
}

// receive receives the hello, and then acknowledgements and probes. It passes their limits to setLimit.
func (s *source) receive(setLimit func(uint64)) error {
	hello, durable, err := s.e.recvHello(s.stream, s.peer)
	if err != nil {
		return err
	}
	s.e.noteActors(hello)
	s.tapReceived(durable, 0)
	if !s.e.tracker.Acks.Confirm(s.peer, s.number, durable, hello.Epoch) {
		return ErrSuperseded
	}
	s.mu.Lock()
	s.author = causal.Actor(hello.Actor)
	s.mu.Unlock()
	s.heard(durable, hello.Closed, 0)
	for {
		f, err := recv(s.stream)
		if err != nil {
			return err
		}
		ack := f.GetAck()
		if ack == nil {
			return codec.Garbage("a puller sends acknowledgements, not %T", f.GetKind())
		}
		durable, err := s.e.recvVector(ack.Durable)
		if err != nil {
			return err
		}
		s.tapReceived(durable, ack.Probe)
		if !s.e.tracker.Acks.Confirm(s.peer, s.number, durable, ack.Epoch) {
			return ErrSuperseded
		}
		if ack.Receiving {
			s.e.tracker.Acks.NoteReceiving(s.peer)
			s.e.tracker.Progress.Note()
		}
		if mutant.M33 {
			s.e.counted(s.peer, causal.Actor(hello.Actor), durable)
		}
		setLimit(ack.Limit) // before the probe can be answered: see window.answered
		s.heard(durable, ack.Closed, ack.Probe)
	}
}

// send sends all messages of the stream.
func (s *source) send() error {
	ctx := s.ctx
	select {
	case <-s.news: // the hello
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	cursor, err := s.begin()
	if err != nil {
		return err
	}
	turn := s.turn()
	var lost <-chan time.Time // fires when it is time to send a snapshot
	for held := turn.held(); s.awaitHeard(); {
		if held && !turn.held() {
			held = false
			if cursor, err = s.skipConfirmed(cursor); err != nil {
				return err
			}
		}
		l, err := s.look(cursor, held)
		if err != nil {
			return err
		}
		if l.frame != nil {
			if err := s.sendEntries(l.frame); err != nil {
				return err
			}
			if !l.full {
				s.pace.sent(len(l.writes), s.e.cfg.Rounds.Busy(), time.Now())
			}
		}
		switch {
		case !l.behind:
			lost = nil
		case lost == nil:
			lost = time.After(patience)
		}
		if l.frame != nil || l.next != cursor {
			cursor = l.next
			continue
		}
		select {
		case <-l.changed:
		case <-s.news:
			turn.progressed(s.confirmed())
		case <-turn.timer:
			turn.timer = nil
		case <-l.later:
		case <-lost:
			if !s.awaitHeard() {
				break
			}
			if cursor, err = s.snapshot(ctx); err != nil {
				return err
			}
			lost = nil
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// sendEntries sends a frame as several small ones, which the peer joins. The last one answers the probe.
func (s *source) sendEntries(frame *logpb.Entries) error {
	emit := func(part *logpb.Entries) error {
		s.tapSent(part)
		return send(s.stream, &logpb.Frame{Kind: &logpb.Frame_Entries{Entries: part}})
	}
	writes, first, size := frame.Writes, 0, 0
	for i, w := range writes {
		size += len(w)
		if size > smallFrame && i > first {
			if err := emit(&logpb.Entries{Writes: writes[first:i], Continued: true}); err != nil {
				return err
			}
			first, size = i, len(w)
		}
	}
	frame.Writes = writes[first:]
	return emit(frame)
}

func (s *source) heard(durable *causal.History, known, probe uint64) {
	s.mu.Lock()
	s.have, s.known, s.heardAt = durable, known, time.Now()
	s.probe = cmp.Or(probe, s.probe)
	s.mu.Unlock()
	s.quiet.Reset(sourceSilence)
	wake.Notify(s.news)
}

// awaitHeard waits while the last acknowledgement is older than sendWindow. It returns false if the stream has ended.
func (s *source) awaitHeard() bool {
	for s.ctx.Err() == nil {
		s.mu.Lock()
		heardAt := s.heardAt
		s.mu.Unlock()
		if time.Since(heardAt) < sendWindow {
			return true
		}
		select {
		case <-s.news:
		case <-s.ctx.Done():
		}
	}
	return false
}

func (s *source) confirmed() *causal.History {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.have
}

// mustSend reports whether the peer needs the write d. have is the peer's version
// vector. Any replica may have accepted the write, so writes travel around a cut link.
func (s *source) mustSend(have *causal.History, d causal.Dot) bool {
	if mutant.SendOnlyOwnWrites && d.Actor != s.e.tracker.Actors.Own() {
		return false
	}
	fromPeer := d.Actor == s.author
	return !fromPeer && !have.Has(d)
}

// takeProbe returns the newest probe without an answer, or 0, and the newest closure that the peer
// knows.
func (s *source) takeProbe() (probe, known uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	probe = s.probe
	s.probe = 0
	return probe, s.known
}

// begin answers the hello. It returns a log position after which all writes lie that the peer
// lacks.
func (s *source) begin() (uint64, error) {
	v, _, err := s.e.views.Acquire()
	if err != nil {
		return 0, err
	}
	cursor, err := v.CursorOf(s.confirmed())
	s.e.views.Release(v)
	if err != nil {
		return 0, err
	}
	return cursor, s.e.sendHello(s.stream, s.life, s.e.tracker.Current().Epoch, v, nil)
}

// skipConfirmed advances the cursor past the writes that other members have sent during their turn.
func (s *source) skipConfirmed(cursor uint64) (uint64, error) {
	v, _, err := s.e.views.Acquire()
	if err != nil {
		return 0, err
	}
	defer s.e.views.Release(v)
	next, err := v.CursorOf(s.confirmed())
	return max(cursor, next), err
}

// look is the result of reading the log after the cursor.
type look struct {
	frame   *logpb.Entries   // to be sent; nil if there is nothing to send
	writes  []state.Outline  // of the frame; their large values are read only when it is certain that they are sent
	next    uint64           // the new cursor
	first   uint64           // position of the frame's first write
	own     uint64           // position of the last write in the frame that this replica accepted, 0 if there is none
	upToOwn int              // number of writes in the frame up to own
	full    bool             // the log has more entries than fit in the frame
	behind  bool             // the peer lacks writes that are not in the log
	later   <-chan time.Time // fires when delayed writes are due; nil if there are none
	changed <-chan struct{}  // closed when there is more to look at
}

// look collects the writes after the cursor that the peer has not confirmed. It keeps the order of
// the log, so that a write reaches the peer after all writes that it depends on.
//
// If held is set, other members send first, and look collects no writes. It still answers probes.
func (s *source) look(cursor uint64, held bool) (look, error) {
	// The probe is taken before the placement and the view: the answer must hold
	// everything that was confirmed and acknowledged here before the probe left.
	probe, known := s.takeProbe()
	members := s.e.tracker.Current()
	v, changed, err := s.e.views.Acquire()
	if err != nil {
		return look{}, err
	}
	defer s.e.views.Release(v)
	if wait := time.Until(s.pace.next); wait > 0 && probe == 0 && s.e.tracker.Acks.Awaited.Load() == 0 {
		return look{next: cursor, changed: changed, later: time.After(wait)}, nil
	}
	l := look{next: cursor, changed: changed, frame: &logpb.Entries{}}
	if !held {
		if err := s.collect(&l, v); err != nil {
			return look{}, err
		}
	}
	l.full = l.next < v.Position
	if l.own > 0 && !l.full && !s.pace.due { // delay the later writes of other members
		l.writes, l.next = l.writes[:l.upToOwn], l.own
	}
	switch {
	case len(l.writes) == 0:
		s.pace.due = false
	case probe != 0, l.own > 0:
	default:
		if wait := s.pace.delay(l.first, v.Position, time.Now()); wait > 0 {
			l.writes, l.next, l.later = nil, l.first-1, time.After(wait)
		}
	}
	if l.frame.Writes, err = v.Fill(l.writes); err != nil {
		return look{}, err
	}
	switch {
	case probe != 0:
		l.frame.Probe, l.frame.Vector, l.frame.ClockMs = probe, s.e.frequent(v, known), s.e.cfg.Clock().UnixMilli()
		l.frame.Closed = v.Closures.Number()
		l.frame.Epoch, l.frame.Serves = members.Epoch, members.Serves()
		l.frame.Whole = l.frame.Serves && s.e.tracker.CountsInMajority()
	case len(l.frame.Writes) == 0:
		l.frame = nil
	}
	return l, nil
}

// collect adds log entries to l.writes. It stops, and sets behind, at a merge entry or at
// the beginning of the log if the peer lacks writes from before it.
func (s *source) collect(l *look, v *state.View) error {
	have, size := s.confirmed(), 0
	next, ok := v.SkipCut(l.next, have)
	if l.next, l.behind = next, !ok; l.behind || l.next == v.Position {
		return nil
	}
	var failed error
	for position, entry := range v.Outlines(l.next+1, &failed) {
		d, merged, err := codec.NameOf(entry.Raw, v.Closures)
		if err != nil {
			return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
		}
		if merged != nil && !have.Covers(merged) {
			l.behind = true
			break
		}
		skip := merged != nil || !s.mustSend(have, d)
		if !skip && len(l.writes) > 0 && size+len(entry.Raw) > frameBytes {
			break
		}
		l.next++
		if skip {
			// The peer receives writes from their author, or from another member.
			s.pace.due = s.pace.due && (merged != nil || d.Actor == s.author)
			continue
		}
		if len(l.writes) == 0 {
			l.first = l.next
		}
		size += len(entry.Raw)
		l.writes = append(l.writes, entry)
		if d.Actor == s.life {
			l.own, l.upToOwn = l.next, len(l.writes)
		}
		if len(l.writes) == frameEntries {
			break
		}
	}
	return failed
}

// A peer that returns asks all members at once for the same missing writes. So the members take
// turns, in the order of their names. Each waits for those before it, and waits longer while they
// deliver its backlog. If only a few writes are missing, all members send them at once.
const (
	turnWait    = 300 * time.Millisecond
	maxTurnWait = 4 * turnWait
	turnFew     = 16 // writes
)

// turn is the time for which a source sends no writes, so that other members send them.
type turn struct {
	wait time.Duration
	// backlog is the source's vector when the stream began. It never grows, so new writes cannot extend the wait.
	backlog *causal.History
	have    *causal.History  // the peer's vector when the timer was started
	timer   <-chan time.Time // nil once it is this source's turn
}

// turn returns the turn of a new stream.
func (s *source) turn() *turn {
	t := &turn{have: s.confirmed()}
	t.backlog, _, _ = s.e.views.Peek() // empty if the replica has stopped
	for _, name := range s.e.tracker.Current().Peers {
		if name < s.e.cfg.Node && name != s.peer {
			t.wait = min(t.wait+turnWait, maxTurnWait)
		}
	}
	if t.wait > 0 && t.backlog.Beyond(t.have) > turnFew {
		t.timer = time.After(t.wait)
	}
	return t
}

func (t *turn) held() bool { return t.timer != nil }

// progressed restarts the wait if the peer has received more of the backlog, and ends it if little is left.
func (t *turn) progressed(have *causal.History) {
	if !t.held() {
		return
	}
	switch left := t.backlog.Beyond(have); {
	case left <= turnFew:
		t.timer = nil
	case left < t.backlog.Beyond(t.have), mutant.StarveReturningSource && have.Sum() > t.have.Sum():
		t.have, t.timer = have, time.After(t.wait)
	}
}

const (
	// forwardDelay is how long a source waits before it sends writes of other members, which
	// usually send them themselves.
	forwardDelay = 40 * time.Millisecond
	// maxForwardDelay limits the sum of these waits for the writes that were in the log at one moment.
	maxForwardDelay = time.Second
	// After a frame with at least manyWrites writes, the next frame is sent when the clock is at a
	// multiple of batchDelay. For the peer, a group of writes that it receives, commits and
	// acknowledges together costs little more than one write. The same holds for frames that two
	// members send at the same time.
	batchDelay = 10 * time.Millisecond
	manyWrites = 4
	// sharedDelay takes the place of batchDelay while the node's writes are spread over many groups.
	// Their frames then leave in one write, and the peer commits them with one sync.
	sharedDelay = 3 * batchDelay
)

// pace delays the writes on a stream.
type pace struct {
	next  time.Time // earliest time for the next frame after one with many writes
	first uint64    // position of the first delayed write of another member
	since time.Time
	due   bool // no other member sends the delayed writes, so they are sent without delay until none are left

	backlog  uint64    // a past end of the log
	deadline time.Time // after which the writes up to backlog are not delayed
}

// sent records a frame with this number of writes. It delays the next frame after many writes, or if
// many groups of the node are busy.
func (p *pace) sent(writes int, manyGroups bool, now time.Time) {
	switch {
	case writes > 0 && manyGroups:
		p.next = now.Add(sharedDelay - time.Duration(now.UnixNano())%sharedDelay)
	case writes >= manyWrites:
		p.next = now.Add(batchDelay - time.Duration(now.UnixNano())%batchDelay)
	}
}

// delay returns how long to wait before sending collected writes of other members. first is the
// position of the first of them, and end that of the last entry in the log.
//
// Their authors usually send them to the peer at once. So the source waits a little for the peer to
// confirm them. Otherwise each member would receive each write from every other member. A write of
// this replica is sent at once, together with all entries before it in the log.
func (p *pace) delay(first, end uint64, now time.Time) time.Duration {
	if first > p.backlog {
		p.backlog, p.deadline = end, now.Add(maxForwardDelay)
	}
	switch {
	case p.due:
		return 0
	case first != p.first:
		p.first, p.since = first, now
	}
	left := min(forwardDelay-now.Sub(p.since), p.deadline.Sub(now))
	p.due = left <= 0
	return left
}

// counted is mutant M33: it treats an acknowledgement of a member as proof of all writes that the
// member has accepted, but compares only the writes of its current actor. Writes that the member
// accepted before a restart are ignored.
func (e *Endpoint) counted(peer string, actor causal.Actor, held *causal.History) {
	have, _, err := e.views.Peek()
	if err != nil {
		return
	}
	e.tracker.Fresh.Answered(peer, tracker.Answer{Asked: time.Now(), Held: causal.Vector{actor: held.Get(actor)}.History()}, have)
}
