package multiplex

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
)

// serveFunc is a Handler that has the requests of a message served together.
type serveFunc func(*Incoming)

func (serveFunc) Open(*Incoming) (Place, protocol.Sealed) { return Together, protocol.Sealed{} }
func (serveFunc) Fail(*Incoming, error) protocol.Sealed   { return protocol.SealNothing() }
func (serveFunc) Panicked(context.Context, any) error     { return errBroken }

func (f serveFunc) Serve(r *Incoming) protocol.Sealed {
	f(r)
	return protocol.SealNothing()
}

// onServer runs a test with a server in virtual time. The test must receive all answers.
func onServer(t *testing.T, serve serveFunc, test func(t *testing.T, w *wire)) {
	linktest.Bubble(t, func(t *testing.T) { withServer(t, serve, nil, test) })
}

func withServer(t *testing.T, serve serveFunc, account *budget.Account, test func(t *testing.T, w *wire)) {
	w := newWire()
	var running sync.WaitGroup
	running.Go(func() { _ = Serve(t.Context(), w, serve, 4096, account) })
	test(t, w)
	close(w.broken)
	running.Wait()
}

func TestIdleWorkerKeepsNoAnswer(t *testing.T) {
	var served weak.Pointer[Incoming]
	onServer(t, func(r *Incoming) { served = weak.Make(r) }, func(t *testing.T, w *wire) {
		w.answer(1)
		<-w.sent
		synctest.Wait()
		runtime.GC()
		if served.Value() != nil {
			t.Error("the request and the buffer of its answer are still reachable")
		}
	})
}

func TestWaitingRequestsHoldUpNoOtherOfTheirMessage(t *testing.T) {
	var release chan struct{}
	onServer(t, func(r *Incoming) {
		if r.Frame.ID < 9 {
			<-release
		}
	}, func(t *testing.T, w *wire) {
		release = make(chan struct{})
		w.answer(1, 2, 3, 4, 5, 6, 7, 8, 9)
		if ids := <-w.sent; len(ids) != 1 || ids[0] != 9 {
			t.Errorf("the first answers are %v", ids)
		}
		close(release)
		for answered := 1; answered < 9; {
			answered += len(<-w.sent)
		}
	})
}

func TestOnlyACrowdOfWaitingReadsPausesItsStream(t *testing.T) {
	const limit, crowd = 16 << 20, 64
	for _, c := range []struct{ sent, least, most int }{{crowd - 1, crowd - 1, crowd - 1}, {1000, crowd, 3 * crowd}} {
		linktest.Bubble(t, func(t *testing.T) {
			memory := budget.New(limit, time.Minute)
			account := memory.Open(nil)
			var others []*budget.Account // none holds so much that it must give way
			for range limit >> 20 {
				other := memory.Open(nil)
				other.Add(1 << 20)
				others = append(others, other)
			}
			var begun, served atomic.Int64
			serve := func(r *Incoming) {
				begun.Add(1)
				taken, ok := account.Fetch(r.Context, budget.Read{Run: func() int64 { return 1 << 20 }, Drop: func() {}})
				account.Release(taken)
				if ok {
					served.Add(1)
				}
			}
			withServer(t, serve, account, func(t *testing.T, w *wire) {
				var ids []uint64
				for id := range uint64(c.sent) {
					ids = append(ids, id)
				}
				w.answer(ids...)
				time.Sleep(time.Second)
				if n := int(begun.Load()); n < c.least || n > c.most {
					t.Errorf("%d of %d reads have begun without memory, want %d to %d", n, c.sent, c.least, c.most)
				}
				for _, other := range others {
					other.Close()
				}
				for answered := 0; answered < c.sent; {
					answered += len(<-w.sent)
				}
				if n := int(served.Load()); n != c.sent {
					t.Errorf("%d of %d reads were served", n, c.sent)
				}
			})
			time.Sleep(time.Second) // the queue's timer ends
		})
	}
}
