package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// ownNode is a node in this process whose reads wait for release, whatever their deadline.
type ownNode struct{ release chan struct{} }

func (ownNode) Node() string { return "n0" }

func (n ownNode) Read(context.Context, *kvpb.ReadRequest) *protocol.ReadAnswer {
	<-n.release
	return new(protocol.ReadAnswer)
}

func (ownNode) Write(context.Context, *kvpb.WriteRequest) *protocol.WriteAnswer {
	return new(protocol.WriteAnswer)
}

func putAt(node string) *Exchange {
	r := protocol.ToCommand(store.Command{Op: store.Put, Key: "k"})
	r.Keyspace = "ks"
	return &Exchange{Node: node, Request: r, Response: new(protocol.WriteAnswer)}
}

func TestLocalUsesConnectionsOnlyForOtherNodes(t *testing.T) {
	onLine(t, func(t *testing.T, l *line) {
		local := NewLocal(ownNode{}, l.conns, t.Context().Done())
		for node, want := range map[string]*Conn{"n0": nil, "n1": l.Conn} {
			x := putAt(node)
			if err := local.RoundTrip(t.Context(), x); err != nil || x.Reach != Answered || x.Conn != want {
				t.Errorf("%s: %v, %v, over connection %p", node, x.Reach, err, x.Conn)
			}
		}
	})
}

func TestLocalLeavesAReadThatHangs(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		r := &kvpb.ReadRequest{Key: "k"}
		x := &Exchange{Node: "n0", Request: r, Wait: Wait{Until: time.Now().Add(time.Millisecond)}}
		node := ownNode{make(chan struct{})}
		defer close(node.release)
		err := NewLocal(node, nil, t.Context().Done()).RoundTrip(t.Context(), x)
		if err == nil || x.Reach != Unanswered || !errors.Is(x.Wait.Err, context.DeadlineExceeded) {
			t.Errorf("%v, %v, %v", x.Reach, err, x.Wait.Err)
		}
		if x.Request == r {
			t.Error("the caller may change a request that the read still uses")
		}
	})
}

// The trivial node has the service KV, and no Front.
func TestFrontDoesNotCallTheReplicasOfANode(t *testing.T) {
	onLine(t, func(t *testing.T, l *line) {
		if err := (Front{l.conns}).RoundTrip(t.Context(), putAt("n1")); !errors.Is(err, store.Unsupported) {
			t.Errorf("got %v, want Unsupported", err)
		}
	})
}

// overdue is a context whose deadline has passed, and whose timer has not fired yet.
type overdue struct {
	context.Context
	deadline time.Time
	asked    func()
}

func (c overdue) Deadline() (time.Time, bool) {
	c.asked()
	return c.deadline, true
}

func TestWaitDoesNotSpinOnAnOverdueContext(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		calls := 0
		_, end := new(Wait).watched(overdue{ctx, time.Now(), func() {
			if calls++; calls == 100 {
				cancel()
			}
		}}, ctx)
		time.Sleep(time.Second)
		end()
		if calls >= 100 {
			t.Errorf("the deadline was read %d times", calls)
		}
	})
}

// untold is a context whose children have not yet learned of its end. They always learn of it a moment late.
type untold struct{ context.Context }

func (untold) Value(any) any                { return nil }
func (untold) AfterFunc(func()) func() bool { return func() bool { return true } }

func TestWaitEndsBeforeACancellationHasReachedItsContext(t *testing.T) {
	for name, x := range map[string]*Exchange{
		"in the process":  {Node: "n0", Request: &kvpb.ReadRequest{Key: "k"}},
		"on a connection": putAt("n1"),
	} {
		t.Run(name, func(t *testing.T) {
			onLine(t, func(t *testing.T, l *line) {
				l.wait(new(int))
				node := ownNode{make(chan struct{})}
				defer close(node.release)
				caller, cancel := context.WithCancel(t.Context())
				ctx := deadline.With(untold{caller}, time.Time{})
				defer ctx.Free()
				_ = ctx.Done() // from now on, it depends on being told
				time.AfterFunc(time.Millisecond, cancel)

				err := NewLocal(node, l.conns, t.Context().Done()).RoundTrip(ctx, x)
				if err == nil || x.Reach != Unanswered || !errors.Is(x.Wait.Err, context.Canceled) {
					t.Errorf("%v, %v, %v", x.Reach, err, x.Wait.Err)
				}
			})
		})
	}
}
