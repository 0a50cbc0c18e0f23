package multiplex

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"weak"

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
	linktest.Bubble(t, func(t *testing.T) {
		w := newWire()
		var running sync.WaitGroup
		running.Go(func() { _ = Serve(t.Context(), w, serve, 64, nil) })
		test(t, w)
		close(w.broken)
		running.Wait()
	})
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
