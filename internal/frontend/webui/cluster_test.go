package webui_test

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"strings"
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

// testCluster is a cluster of five nodes in this process, with its page.
type testCluster struct {
	*localcluster.Memory
	logins *webui.Logins // of the page, or nil
	class  *webui.Classroom
	own    *lessons.File // lesson that is not part of the program, or nil

	at   string // address of the page
	stop func() // stops the server of the page
}

// demo starts a cluster with the keyspaces of kvctl demo.
func demo(t *testing.T) *testCluster {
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
	w := &testCluster{Memory: m}
	w.serve(t, "127.0.0.1:0")
	return w
}

// serve serves the page at addr until stop is called or the test ends.
func (w *testCluster) serve(t *testing.T, addr string) {
	t.Helper()
	listener, err := gateway.ListenHTTP("--web", addr)
	must(t, err)
	lessons := lessons.New(lessons.Config{Own: w.own, Classroom: w.class})
	p := webui.New(webui.Config{Name: "demo", Cluster: w.Memory, Breaker: w.Memory, Lessons: lessons, Judge: checkers.Judge{}, Logins: w.logins, Classroom: w.class, Cannot: map[string]string{"pause": "in one process", "resume": "in one process"}})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 3)
	go func() { ended <- p.Run(ctx) }()
	go func() { ended <- lessons.Run(ctx) }()
	go func() { ended <- listener.Serve(ctx, p.Handler(), log.New(io.Discard, "", 0)) }()
	stopped := false
	w.at = listener.Addr()
	w.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := errors.Join(<-ended, <-ended, <-ended); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(w.stop)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// post sends a command and returns the status and the body of the response.
func (w *testCluster) post(t *testing.T, name, body string, change ...func(*http.Request)) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+w.at+"/api/"+name, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	for _, f := range change {
		f(r)
	}
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(answer)
}
