package clustertest

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

func TestRecordingHasTheFaultsOfOtherPrograms(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: 3})
		must(t, err)
		defer func() { must(t, m.Close()) }()
		page := webui.New(webui.Config{Cluster: m, Breaker: m}).Handler()
		send := func(method, path, body string) []byte {
			r, w := httptest.NewRequestWithContext(ctx, method, "http://127.0.0.1/api/"+path, strings.NewReader(body)), httptest.NewRecorder()
			r.Header.Set("Content-Type", "application/json")
			page.ServeHTTP(w, r)
			return w.Body.Bytes()
		}
		seen := 0
		adds := func(want ...string) {
			t.Helper()
			e, err := lab.Parse("by-hand.yaml", send("GET", "record", ""))
			must(t, err)
			var got []string
			for _, s := range e.Method[seen:] {
				got = append(got, s.Activity.Name)
			}
			if seen = len(e.Method); !slices.Equal(got, want) {
				t.Errorf("got the steps %q, want %q", got, want)
			}
		}

		must(t, m.SetFaults(ctx, link.Isolate("n1", m.Nodes())))
		send("POST", "links", `{"do": "delay", "what": "n1->n2", "delay_ms": 5}`)
		adds("cut n2,n3->n1", "cut n1->n2,n3", "delay n1->n2")
		must(t, m.SetFaults(ctx, []link.Rule{{From: "n1", To: "n2", Delay: 5 * time.Millisecond}, {From: "n2", To: "n3", Loss: 0.05}}))
		adds("drop n2->n3", "heal n2,n3->n1", "heal n1->n2,n3", "delay n1->n2")
		must(t, m.Kill(ctx, "n3"))
		adds("kill n3")
		must(t, m.Restart(ctx, "n3"))
		must(t, m.Skew(ctx, "n3", time.Second))
		send("POST", "node", `{"do": "kill", "node": "n2"}`)
		adds("restart n3", "the clock of n3 is 1s ahead", "kill n2")
	})
}
