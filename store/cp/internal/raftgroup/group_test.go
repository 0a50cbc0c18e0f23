package raftgroup

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

var testTiming = Timing{Heartbeat: 300 * time.Millisecond, Election: 300 * time.Millisecond, Lease: 200 * time.Millisecond, Commit: 50 * time.Millisecond}

// list is a state machine that appends each entry to a list, and answers with its length.
type list struct {
	mu    sync.Mutex
	state listState
}

type listState struct {
	Index, Term uint64
	Items       []string
}

func (s listState) Write(out io.Writer, index, term uint64) error {
	return json.NewEncoder(out).Encode(listState{index, term, s.Items})
}

func (s listState) Applied() (index, term uint64) { return s.Index, s.Term }

func (listState) Release() {}

func (l *list) Apply(entries []Entry) ([]any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	results := make([]any, len(entries))
	for i, e := range entries {
		if e.Index <= l.state.Index {
			continue
		}
		if l.state.Index, l.state.Term = e.Index, e.Term; e.Proposed && len(e.Data) > 0 {
			l.state.Items = append(l.state.Items, string(e.Data))
		}
		results[i] = len(l.state.Items)
	}
	return results, nil
}

func (l *list) current() listState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

func (l *list) DiskCall() uint64 { return 0 }

func (l *list) Snapshot() (Snapshot, error) { return l.current(), nil }

func (l *list) Restore(source io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = listState{}
	return json.NewDecoder(source).Decode(&l.state)
}

func (l *list) Applied() (index, term uint64) {
	s := l.current()
	return s.Index, s.Term
}

func (l *list) AwaitApplied(ctx context.Context, reached func(index, term uint64) bool) (uint64, error) {
	for {
		if index, term := l.Applied(); reached(index, term) {
			return index, nil
		}
		if err := sleep.For(ctx, time.Millisecond); err != nil {
			return 0, err
		}
	}
}

type oneLineage struct{}

func (oneLineage) Own() uint64        { return 0 }
func (oneLineage) Admits(uint64) bool { return true }

// run opens and runs the member until the test ends. The test proposes entries itself.
func (l *lone) run() *Group {
	l.t.Helper()
	g, err := l.open()
	if err != nil {
		l.t.Fatal(err)
	}
	return l.runOpened(g)
}

func (l *lone) runOpened(g *Group) *Group {
	l.t.Helper()
	done := make(chan error)
	go func() {
		done <- g.Run(l.t.Context(), Service{
			Propose: func() {}, Release: func() {}, OpenTerm: func() { g.Propose(nil, nil) },
			Ready: func() bool { return true }, Bootstrapped: func() error { return nil },
		})
	}()
	l.t.Cleanup(func() {
		if err := <-done; err != nil {
			l.t.Errorf("Run: %v", err)
		}
		l.close(nil)
	})
	if err := g.AwaitStart(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
	return g
}

func TestReadIndexCoversAnAppliedProposal(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
		g := l.run()
		if _, err := g.Result(g.Propose([]byte("early"), nil)); !errors.Is(err, store.NotLeader) {
			t.Errorf("a proposal before the election: %v", err)
		}
		if _, err := g.ReadIndex(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		if length, err := g.Result(g.Propose([]byte("a"), nil)); err != nil || length != 1 {
			t.Fatalf("the result is %v, %v", length, err)
		}
		applied, _ := l.cfg.Machine.Applied()
		if got, err := g.ReadIndex(t.Context(), false); err != nil || got.Index < applied {
			t.Errorf("the read index is %v, %v; entry %d was applied", got, err, applied)
		}
	})
}

// Raft chooses at random between its shutdown and a queued request, so the test repeats itself.
func TestStepDownAroundShutdownLeavesNoGoroutine(t *testing.T) {
	for i := range 20 {
		linktest.Bubble(t, func(t *testing.T) {
			var g *Group
			stepDown := func() { g.timers.stepDown(g.inst.raft.Load()) }
			t.Cleanup(func() { // after Run has returned
				stepDown()
				synctest.Wait()
				if g.timers.verifying.Load() {
					t.Error("a request still waits for Raft")
				}
			})
			g = newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine).run()
			if i%2 == 0 {
				context.AfterFunc(t.Context(), stepDown)
			}
		})
	}
}

// The first start has crashed after it had written the term.
func TestInterruptedBootstrapIsCompleted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
		crashed, err := l.open()
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(crashed.log.SetUint64(raftlog.TermKey, 1), crashed.Close()); err != nil {
			t.Fatal(err)
		}
		g := l.run()
		if <-time.After(time.Second); !g.Leads() {
			t.Errorf("the only member is %s", g.Role())
		}
	})
}
