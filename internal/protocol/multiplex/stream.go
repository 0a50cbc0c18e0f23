package multiplex

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

// MaxInFlight is how many requests of one stream may be in progress. Further callers wait, as
// long as their contexts allow.
const MaxInFlight = 4096

// maxDirect is the size of the largest request that a caller sends itself. It is below stall.Large, because the
// write must fit into a socket's empty buffer, or the caller could block beyond its deadline.
const maxDirect = 4 << 10

// Stream carries the requests of many callers. It must be replaced when it has ended.
type Stream struct {
	outbox
	Options
	wake   chan struct{} // tells send to go on
	slots  chan struct{} // one for each request in progress
	ended  chan struct{}
	unused sync.Pool // of *request; their channels must not pass between bubbles of package synctest

	// Guarded by the mu of the outbox.
	lastID     uint64
	answeredID uint64              // the highest that was answered
	pending    map[uint64]*request // sent or queued, not answered
	closed     bool
	timer      *time.Timer // calls checkDeadlines, for all pending requests
	timerEnd   time.Time   // zero: the timer is not set
}

// request is one request of a Stream.
type request struct {
	message
	wait    Wait
	reply   Reply
	due     time.Time // zero: never; guarded by the mu of the stream
	signals chan signal
}

// signal tells a caller that its request has ended, or that it is due.
type signal bool

const (
	isDue signal = false // sent once each time that due has passed
	ended signal = true  // sent once, unless the caller has abandoned the request
)

// Wait decides how long a caller waits for its answer.
type Wait interface {
	// Due returns when Check must be called next; the zero time is never.
	Due(ctx context.Context) time.Time
	// Check returns why the wait ends now, or nil if it goes on.
	Check(ctx context.Context) error
}

// contextWait is the Wait of callers who wait as long as their contexts allow.
type contextWait struct{}

func (contextWait) Due(ctx context.Context) time.Time {
	at, _ := ctx.Deadline()
	return at
}

func (contextWait) Check(ctx context.Context) error {
	if at, ok := ctx.Deadline(); ok && !time.Now().Before(at) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// Reach is how far a request came.
type Reach int

const (
	Unsent     Reach = iota // it certainly did not arrive
	Unanswered              // it may have arrived
	Answered                // the other end answered
)

// Reply is the end of a request.
type Reply struct {
	Reach Reach
	Frame protocol.Frame // if it was answered
	Err   error          // if it was not
	Ended error          // why the caller has stopped waiting; nil if it has not
}

// Options are what a Stream needs to know of its transport.
type Options struct {
	Direct  bool // a lone caller may send its request itself, because that does not wait for the other end
	Cancels bool // the other end gets a message when a caller has abandoned its request
}

// NewStream returns a stream, which works while Run does.
func NewStream(t Transport, o Options) *Stream {
	return &Stream{
		outbox: outbox{transport: t}, Options: o, pending: make(map[uint64]*request), wake: make(chan struct{}, 1),
		slots: make(chan struct{}, MaxInFlight), ended: make(chan struct{}),
	}
}

// Ended reports whether the stream can no longer be used.
func (s *Stream) Ended() bool { return wake.Closed(s.ended) }

// Do sends a request and returns its reply. It returns false, and has not sent it, if the stream
// had ended before. The other end must answer before until, unless that is zero. If m has a Timeout, the
// other end gets that instead, however long m waits to be sent. If wait is nil, the caller waits as long
// as its context allows.
func (s *Stream) Do(ctx context.Context, m protocol.Sealed, until time.Time, wait Wait) (Reply, bool) {
	if err := ctx.Err(); err != nil {
		return Reply{Err: context.Cause(ctx), Ended: err}, true
	}
	r, ok := s.unused.Get().(*request)
	if !ok {
		r = &request{signals: make(chan signal, 2)}
	}
	r.Sealed, r.deadline, r.wait = m, until, wait
	if wait == nil {
		r.wait = contextWait{}
	}
	select {
	case s.slots <- struct{}{}:
	default:
		if got, ok := s.awaitSlot(ctx, r); !ok {
			return got, got.Err != nil
		}
	}
	defer func() { <-s.slots }()
	if !s.enqueue(ctx, r) {
		return Reply{}, false
	}
	// checkDeadlines watches the deadline, so the context needs no timer for it.
	outer := deadline.Outer(ctx)
	canceled := outer.Done()
	for {
		select {
		case signal := <-r.signals:
			if signal == ended {
				reply := r.reply
				*r = request{signals: r.signals}
				s.unused.Put(r) // an abandoned one may still get a signal, and is not reused
				return reply, true
			}
			if err := r.wait.Check(ctx); err != nil {
				return s.abandon(err, err, r), true
			}
			s.extend(ctx, r)
		case <-canceled:
			return s.abandon(outer.Err(), context.Cause(outer), r), true
		}
	}
}

// awaitSlot waits until fewer than MaxInFlight requests are in progress. Without a slot it
// returns false, and an error in the reply unless the stream has ended.
func (s *Stream) awaitSlot(ctx context.Context, r *request) (Reply, bool) {
	if !r.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.deadline)
		defer cancel()
	}
	select {
	case s.slots <- struct{}{}:
		return Reply{}, true
	case <-s.ended:
		return Reply{}, false
	case <-ctx.Done():
		return Reply{Err: context.Cause(ctx), Ended: ctx.Err()}, false
	}
}

// enqueue gives the request the next ID and sends or queues it. It returns false if the stream has
// ended.
func (s *Stream) enqueue(ctx context.Context, r *request) bool {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return false
	}
	s.lastID++
	r.ID = s.lastID
	s.pending[s.lastID] = r
	s.schedule(ctx, r)
	mine := s.push(&r.message)
	// With others in progress, more may join the write. A direct write must not block, so it has to be small, and
	// all earlier requests must have left the connection's buffers.
	direct := s.Direct && len(s.pending) == 1 && s.answeredID == r.ID-1 && r.Len() <= maxDirect
	s.mu.Unlock()
	if mine && (!direct || s.sendBatch()) {
		s.wake <- struct{}{} // others' requests must not keep this caller
	}
	return true
}

// send sends the queued messages until the stream ends.
func (s *Stream) send() {
	for {
		select {
		case <-s.wake:
		case <-s.ended:
			return
		}
		runtime.Gosched() // lets callers that are about to send something join the batch
		for s.sendBatch() {
		}
	}
}

// extend schedules the next check of a request that goes on waiting.
func (s *Stream) extend(ctx context.Context, r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending[r.ID] == r {
		s.schedule(ctx, r)
	}
}

// schedule must be called with mu held.
func (s *Stream) schedule(ctx context.Context, r *request) {
	r.due = r.wait.Due(ctx)
	s.setTimer(r.due)
}

// setTimer makes the timer end at that time, unless it ends earlier. It must be called with mu
// held.
func (s *Stream) setTimer(at time.Time) {
	if at.IsZero() || !s.timerEnd.IsZero() && !at.Before(s.timerEnd) || s.closed {
		return
	}
	s.timerEnd = at
	if s.timer == nil {
		s.timer = time.AfterFunc(time.Until(at), s.checkDeadlines)
	} else {
		s.timer.Reset(time.Until(at))
	}
}

// checkDeadlines tells the callers whose requests are due.
func (s *Stream) checkDeadlines() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, next := time.Now(), time.Time{}
	for _, r := range s.pending {
		switch {
		case r.due.IsZero():
		case !r.due.After(now):
			r.due = time.Time{}
			r.signals <- isDue // does not block: see signal
		case next.IsZero() || r.due.Before(next):
			next = r.due
		}
	}
	s.timerEnd = time.Time{}
	s.setTimer(next)
}

// abandon ends a request whose caller waits no longer, because of err. If it was sent, the other
// end is told.
func (s *Stream) abandon(err, cause error, r *request) Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	got := Reply{Reach: Unanswered, Err: cause, Ended: err}
	switch {
	case s.pending[r.ID] != r: // the reply arrived at the last moment
		if r.reply.Reach != Answered {
			r.reply.Ended = err
		}
		return r.reply
	case s.withdraw(&r.message):
		got.Reach = Unsent
	case s.Cancels:
		if s.push(&message{Sealed: protocol.SealCancel(r.ID)}) {
			s.wake <- struct{}{} // does not block: see push
		}
	}
	delete(s.pending, r.ID)
	return got
}

// Run sends, and hands answers to their callers, until the stream ends. It calls end, which must end
// the transport, when receiving has failed.
func (s *Stream) Run(end func()) {
	var sender sync.WaitGroup
	sender.Go(s.send)
	var in protocol.Frames
	var answered []*request
	err := s.transport.Receive(&in)
	for ; err == nil; err = s.transport.Receive(&in) {
		if in.Batches && !s.batches.Load() {
			s.batches.Store(true)
		}
		answered = s.answer(answered[:0], in.List)
		for _, r := range answered {
			r.signals <- ended
		}
		clear(answered)
	}
	end()
	s.close(err)
	sender.Wait()
}

// close ends the requests without an answer.
func (s *Stream) close(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	close(s.ended) // before the callers wake up, so that their retries open a new stream
	for _, r := range s.pending {
		r.reply = Reply{Reach: Unanswered, Err: err}
	}
	for _, m := range s.queue {
		if r := s.pending[m.ID]; r != nil {
			r.reply.Reach = Unsent
		}
		m.Free()
	}
	for _, r := range s.pending {
		r.signals <- ended
	}
	clear(s.pending)
	s.queue = nil
	if s.timer != nil {
		s.timer.Stop()
	}
}

// answer appends the requests of these answers to list. Answers to abandoned requests it frees.
func (s *Stream) answer(list []*request, answers []protocol.Frame) []*request {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range answers {
		s.answeredID = max(s.answeredID, a.ID)
		r := s.pending[a.ID]
		if r == nil {
			a.Free()
			continue
		}
		if r.queued { // only a faulty peer answers it
			s.withdraw(&r.message)
		}
		delete(s.pending, a.ID)
		r.reply = Reply{Reach: Answered, Frame: a}
		list = append(list, r)
	}
	return list
}
