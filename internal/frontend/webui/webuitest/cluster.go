// Package webuitest serves the page of a cluster in this process, for tests with and without a browser.
package webuitest

import (
	"context"
	"errors"
	"io"
	"log"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
)

// Cluster is a cluster of five nodes in this process, with its page.
type Cluster struct {
	*localcluster.Memory

	Addr string // address of the page
	Stop func() // stops the server of the page

	logins *webui.Logins // of the page, or nil
}

// Demo starts a cluster with the keyspaces of kvctl demo.
func Demo(t *testing.T) *Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{})
	must(t, err)
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	admin, err := m.Admin("n1")
	must(t, err)
	_, err = admin.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "siblings"})
	must(t, protocol.FromStatus(err))
	_, err = admin.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Replicas: 5})
	must(t, protocol.FromStatus(err))
	w := &Cluster{Memory: m}
	w.Serve(t, "127.0.0.1:0")
	return w
}

// Serve serves the page at addr until Stop is called or the test ends.
func (w *Cluster) Serve(t *testing.T, addr string) {
	t.Helper()
	listener, err := gateway.ListenHTTP("--web", addr)
	must(t, err)
	lessons := lessons.New(lessons.Config{})
	p := webui.New(webui.Config{Name: "demo", Cluster: w.Memory, Breaker: w.Memory, Lessons: lessons, Judge: checkers.Judge{}, Logins: w.logins, Cannot: map[string]string{"pause": "in one process", "resume": "in one process"}})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 3)
	go func() { ended <- p.Run(ctx) }()
	go func() { ended <- lessons.Run(ctx) }()
	go func() { ended <- listener.Serve(ctx, p.Handler(), log.New(io.Discard, "", 0)) }()
	stopped := false
	w.Addr = listener.Addr()
	w.Stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := errors.Join(<-ended, <-ended, <-ended); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(w.Stop)
}

// WithLogins serves the page of a cluster to users with a login. alice may use it until removed is set.
func WithLogins(t *testing.T) (w *Cluster, removed *atomic.Bool) {
	t.Helper()
	w, removed = Demo(t), new(atomic.Bool)
	w.Stop()
	w.logins = webui.NewLogins("n1")
	w.Serve(t, "127.0.0.1:0")
	return w, removed
}

// Link returns a new link for alice.
func (w *Cluster) Link(removed *atomic.Bool) string {
	return "http://" + w.Addr + w.logins.Link("alice", func(context.Context) (webui.Rights, error) {
		if removed.Load() {
			return webui.Rights{}, errors.New("alice was removed")
		}
		return webui.AllRights(), nil
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
