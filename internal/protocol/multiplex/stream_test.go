package multiplex

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
)

var errBroken = errors.New("broken")

// wire is a Transport whose other end is the test.
type wire struct {
	sent    chan []uint64 // the IDs of each batch; unbuffered, so sending waits for the test
	answers chan protocol.Frames
	broken  chan struct{}
}

func newWire() *wire {
	return &wire{sent: make(chan []uint64), answers: make(chan protocol.Frames), broken: make(chan struct{})}
}

func (w *wire) Send(batch protocol.Batch) error {
	var ids []uint64
	for _, m := range batch {
		ids = append(ids, m.ID)
	}
	select {
	case w.sent <- ids:
		return nil
	case <-w.broken:
		return errBroken
	}
}

func (w *wire) Receive(in *protocol.Frames) error {
	select {
	case *in = <-w.answers:
		return nil
	case <-w.broken:
		return errBroken
	}
}

func (w *wire) answer(ids ...uint64) {
	in := protocol.Frames{Batches: true}
	for _, id := range ids {
		in.List = append(in.List, protocol.Frame{ID: id})
	}
	w.answers <- in
}

// onStream runs a test with a stream in virtual time.
func onStream(t *testing.T, o Options, test func(t *testing.T, s *Stream, w *wire)) {
	linktest.Bubble(t, func(t *testing.T) {
		w := newWire()
		s := NewStream(w, o)
		var running sync.WaitGroup
		running.Go(func() { s.Run(func() {}) })
		test(t, s, w)
		select {
		case <-w.broken:
		default:
			close(w.broken)
		}
		running.Wait()
		if len(s.pending) > 0 || len(s.slots) > 0 || len(s.queue) > 0 {
			t.Errorf("left are %d requests, %d slots, %d messages", len(s.pending), len(s.slots), len(s.queue))
		}
	})
}

// start sends a request and returns its reply when it has come.
func start(ctx context.Context, s *Stream) <-chan Reply {
	replies := make(chan Reply, 1)
	go func() {
		got, _ := s.Do(ctx, protocol.SealNothing(), time.Time{}, nil)
		replies <- got
	}()
	synctest.Wait()
	return replies
}

func TestRequestsQueuedDuringASendShareTheNextMessage(t *testing.T) {
	for _, direct := range []bool{false, true} {
		onStream(t, Options{Direct: direct}, func(t *testing.T, s *Stream, w *wire) {
			w.answer() // says that the other end reads several requests in one message
			var replies []<-chan Reply
			for range 4 {
				replies = append(replies, start(t.Context(), s))
			}
			if first, second := <-w.sent, <-w.sent; len(first) != 1 || len(second) != 3 {
				t.Errorf("messages with the requests %v, %v", first, second)
			}
			w.answer(3, 1, 2, 4)
			for i, r := range replies {
				if got := <-r; got.Reach != Answered || got.Frame.ID != uint64(i+1) {
					t.Errorf("request %d: %+v", i+1, got)
				}
			}
		})
	}
}

func TestOnlyRequestsStillQueuedAreUnsentWhenTheStreamEnds(t *testing.T) {
	onStream(t, Options{}, func(t *testing.T, s *Stream, w *wire) {
		sent, sending, queued := start(t.Context(), s), (<-chan Reply)(nil), (<-chan Reply)(nil)
		<-w.sent
		sending, queued = start(t.Context(), s), start(t.Context(), s)
		close(w.broken)
		for name, c := range map[string]struct {
			replies <-chan Reply
			want    Reach
		}{"sent": {sent, Unanswered}, "being sent": {sending, Unanswered}, "queued": {queued, Unsent}} {
			if got := <-c.replies; got.Reach != c.want || !errors.Is(got.Err, errBroken) || got.Ended != nil {
				t.Errorf("%s: %+v", name, got)
			}
		}
		if _, ok := s.Do(t.Context(), protocol.SealNothing(), time.Time{}, nil); ok || !s.Ended() {
			t.Error("the stream goes on")
		}
	})
}

func TestCanceledRequestIsWithdrawnOrCanceledAtTheOtherEnd(t *testing.T) {
	onStream(t, Options{Cancels: true}, func(t *testing.T, s *Stream, w *wire) {
		ctx, cancel := context.WithCancel(t.Context())
		first, second := start(ctx, s), start(ctx, s) // the first is being sent
		cancel()
		if got := <-first; got.Reach != Unanswered || !errors.Is(got.Ended, context.Canceled) {
			t.Errorf("the first: %+v", got)
		}
		if got := <-second; got.Reach != Unsent || !errors.Is(got.Ended, context.Canceled) {
			t.Errorf("the second: %+v", got)
		}
		if request, cancel := <-w.sent, <-w.sent; request[0] != 1 || cancel[0] != 1 {
			t.Errorf("sent were messages of %v and %v", request, cancel)
		}
	})
}

// until waits until a time, and can be extended.
type until struct{ at, extended time.Time }

func (u *until) Due(context.Context) time.Time { return u.at }
func (u *until) Check(context.Context) error {
	if u.at.Equal(u.extended) {
		return context.DeadlineExceeded
	}
	u.at = u.extended
	return nil
}

func TestWaitEndsOrIsExtendedWhenItIsDue(t *testing.T) {
	onStream(t, Options{}, func(t *testing.T, s *Stream, w *wire) {
		began := time.Now()
		var waiting sync.WaitGroup
		for n := range 5 {
			waiting.Go(func() {
				at := began.Add(time.Duration(5-n) * time.Second)
				got, _ := s.Do(t.Context(), protocol.SealNothing(), time.Time{}, &until{at: at, extended: at.Add(10 * time.Second)})
				if !errors.Is(got.Ended, context.DeadlineExceeded) || time.Since(at) != 10*time.Second {
					t.Errorf("%+v, %v after it was due first", got, time.Since(at))
				}
			})
		}
		for range 5 {
			<-w.sent
		}
		waiting.Wait()
	})
}

// An answered request is reused, so the stream must not send it afterwards.
func TestRequestAnsweredWhileQueuedIsNotSent(t *testing.T) {
	onStream(t, Options{}, func(t *testing.T, s *Stream, w *wire) {
		start(t.Context(), s)
		queued := start(t.Context(), s)
		w.answer(2)
		<-queued
		start(t.Context(), s)
		<-w.sent
		if ids := <-w.sent; len(ids) != 1 || ids[0] != 3 {
			t.Errorf("sent the requests %v, want only 3", ids)
		}
		w.answer(1, 3)
		synctest.Wait()
	})
}
