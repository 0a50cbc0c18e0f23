package clustertest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// virtualPage is the page of a cluster like that of kvctl demo. It needs no socket, so that it works in
// virtual time.
type virtualPage struct {
	t       *testing.T
	cluster *localcluster.Memory
	handler http.Handler
	events  *bufio.Scanner
}

// streamWriter is a ResponseWriter whose body can be read while it is written.
type streamWriter struct {
	*httptest.ResponseRecorder
	body *io.PipeWriter
}

func (w streamWriter) Write(p []byte) (int, error)       { return w.body.Write(p) }
func (w streamWriter) WriteString(s string) (int, error) { return w.body.Write([]byte(s)) }

func newVirtualPage(t *testing.T, keyspace *kvpb.CreateKeyspaceRequest) *virtualPage {
	t.Helper()
	m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Seed: 1, Latency: 500 * time.Microsecond, Jitter: 200 * time.Microsecond})
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	admin, err := m.Admin("n1")
	must(t, err)
	_, err = admin.CreateKeyspace(t.Context(), keyspace)
	must(t, protocol.FromStatus(err))
	time.Sleep(3 * time.Second) // until the keyspace serves at every node

	page := webui.New(webui.Config{Cluster: m, Judge: checkers.Judge{}})
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	ended := make(chan error, 1)
	go func() { ended <- page.Run(ctx) }()
	from, to := io.Pipe()
	t.Cleanup(func() {
		cancel()
		must(t, from.Close())
		must(t, <-ended)
	})
	p := &virtualPage{t: t, cluster: m, handler: page.Handler(), events: bufio.NewScanner(from)}
	p.events.Buffer(nil, 1<<20)
	go func() {
		p.handler.ServeHTTP(streamWriter{httptest.NewRecorder(), to}, httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/api/events", nil))
		_ = to.Close()
	}()
	return p
}

func (p *virtualPage) post(name, format string, args ...any) string {
	p.t.Helper()
	r := httptest.NewRequestWithContext(p.t.Context(), http.MethodPost, "http://localhost/api/"+name, strings.NewReader(fmt.Sprintf(format, args...)))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		p.t.Fatalf("%s: %d %s", name, w.Code, w.Body)
	}
	return w.Body.String()
}

// next returns the data of the next event of a kind.
func (p *virtualPage) next(kind string) []byte {
	p.t.Helper()
	for found := false; p.events.Scan(); found = p.events.Text() == "event: "+kind {
		if found {
			return []byte(strings.TrimPrefix(p.events.Text(), "data: "))
		}
	}
	p.t.Fatalf("the stream ended before an event %s", kind)
	return nil
}

// series is a cell of a chart.
type series struct {
	Answered, Failed, Missed, Timed int
	Prevented                       bool
	P50                             float64 `json:"p50_ms"`
	Max                             float64 `json:"max_ms"`
	LeaderP50                       float64 `json:"leader_p50_ms"`
}

// measured has the reads of a chart by level and session, and its writes by w.
type measured struct {
	links  string
	reads  map[string]map[string]series
	writes map[string]series
}

// measure changes the links and measures a keyspace at once, as the button of the page does.
func (p *virtualPage) measure(keyspace, links string, seconds int) measured {
	p.t.Helper()
	p.post("links", "%s", links)
	p.post("load", `{"keyspace":%q,"seconds":%d,"measure":true}`, keyspace, seconds)
	var charts map[string]struct {
		Links  string
		Levels []struct {
			Level string
			Reads map[string]series
		}
		Writes []struct {
			W string
			series
		}
	}
	must(p.t, json.Unmarshal(p.next("charts"), &charts))
	m := measured{links: charts[keyspace].Links, reads: map[string]map[string]series{}, writes: map[string]series{}}
	for _, row := range charts[keyspace].Levels {
		p.t.Logf("%+v", row)
		m.reads[row.Level] = row.Reads
	}
	for _, row := range charts[keyspace].Writes {
		p.t.Logf("%+v", row)
		m.writes[row.W] = row.series
	}
	return m
}

const delayAll = `{"do":"delay","what":"*","delay_ms":80}`

// The round trips are those that the lesson pacelc teaches. One takes 160 ms.
func TestMeasureShowsTheTradeOffOnCP(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Replicas: 5})
		m := p.measure("orders", delayAll, 30)
		checkComplete(t, m, 7)
		checkLocalLevels(t, m)
		for _, level := range []string{"quorum", "strong"} {
			for session, s := range m.reads[level] {
				checkRoundTrips(t, level, s.P50, 2)
				checkRoundTrips(t, level+" at the leader", s.LeaderP50, 1)
				if s.Missed > 0 || !s.Prevented {
					t.Errorf("%s for the %s: %+v", level, session, s)
				}
			}
		}
		checkRoundTrips(t, "a write", m.writes[""].P50, 2)
		checkRoundTrips(t, "a write at the leader", m.writes[""].LeaderP50, 1)
	})
}

func TestMeasureShowsTheTradeOffOnAP(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "siblings"})
		m := p.measure("carts", delayAll, 30)
		checkComplete(t, m, 6)
		checkLocalLevels(t, m)
		for session, s := range m.reads["quorum"] {
			checkRoundTrips(t, "quorum", s.P50, 1)
			if s.Missed > 0 || s.Prevented == (session == "witness") {
				t.Errorf("quorum for the %s: %+v", session, s)
			}
		}
		checkRoundTrips(t, "a write", m.writes[""].P50, 0)
		checkRoundTrips(t, "a write with w=majority", m.writes["majority"].P50, 1)
	})
}

// A read that cannot keep its promise fails. That is not an anomaly.
func TestMeasureCountsFailuresInAPartition(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "lww"})
		m := p.measure("carts", `{"do":"partition","what":"n1,n2|n3,n4,n5"}`, 1)
		if s := m.reads["causal"]["writer"]; s.Failed == 0 || s.Missed > 0 || s.Answered+s.Failed != 10 {
			t.Errorf("causal: %+v", s)
		}
		if s := m.reads["eventual"]["writer"]; s.Failed > 0 || s.Missed == 0 {
			t.Errorf("eventual: %+v", s)
		}
		if s := m.writes["majority"]; s.Failed != 2 || s.Answered != 3 {
			t.Errorf("writes with w=majority: %+v", s)
		}
	})
}

// checkComplete fails the test unless a measurement on delayed links has all levels and all their samples.
func checkComplete(t *testing.T, m measured, levels int) {
	t.Helper()
	if m.links != "Every link has a delay of 80 ms." || len(m.reads) != levels {
		t.Errorf("the chart has %d levels, and says: %s", len(m.reads), m.links)
	}
	for level, reads := range m.reads {
		for _, session := range []string{"writer", "witness", "stranger"} {
			if s := reads[session]; s.Answered != 40 || s.Failed > 0 || s.Timed < 15 {
				t.Errorf("%s for the %s: %+v", level, session, s)
			}
		}
	}
	for w, s := range m.writes {
		if s.Answered != 20 || s.Failed > 0 {
			t.Errorf("writes with w=%q: %+v", w, s)
		}
	}
}

// checkLocalLevels checks the levels that a replica serves alone. Each waits in the sessions that it protects
// (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data"). In the others it answers at once,
// and misses writes.
func checkLocalLevels(t *testing.T, m measured) {
	t.Helper()
	for level, protects := range map[string][]string{
		"eventual":         nil,
		"monotonic":        {"witness"},
		"read-your-writes": {"writer"},
		"causal":           {"writer", "witness"},
		"bounded":          {"writer", "witness"}, // without a promise
	} {
		for session, s := range m.reads[level] {
			what, protected := level+" for the "+session, slices.Contains(protects, session)
			if promised := protected && level != "bounded"; s.Prevented != promised || (s.Missed == 0) != protected {
				t.Errorf("%s: %+v", what, s)
			}
			switch {
			case protected && s.Max < 40: // on cp the median depends on when the next append brings the commit
				t.Errorf("%s does not wait for the write: %+v", what, s)
			case protected:
			case level == "bounded": // a read may have to renew the proof of freshness
				checkRoundTrips(t, what, s.P50, 0)
			default:
				checkRoundTrips(t, "the slowest "+what, s.Max, 0)
			}
		}
	}
}

// checkRoundTrips fails the test unless a latency is that of a number of round trips, or up to 20 ms more.
func checkRoundTrips(t *testing.T, what string, ms float64, want int) {
	t.Helper()
	if least := 160 * float64(want); ms <= least || ms > least+20 {
		t.Errorf("%s takes %.1f ms, want %d round trips", what, ms, want)
	}
}

// The page can name the node behind each entry of a vector, also after a restart.
func TestActorsHaveTheNamesOfTheirNodes(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "lww"})
		for _, want := range []string{"n2", "n2 (2)"} {
			p.post("op", `{"do":"put","keyspace":"carts","key":%q,"value":"v","client":"c","at":"n2"}`, want)
			var key struct {
				Replicas []struct{ Siblings []struct{ Dot string } }
			}
			must(t, json.Unmarshal([]byte(p.post("key", `{"keyspace":"carts","key":%q}`, want)), &key))
			actor, _, _ := strings.Cut(key.Replicas[1].Siblings[0].Dot, ":")
			var state struct{ Actors map[string]string }
			for state.Actors[actor] == "" {
				must(t, json.Unmarshal(p.next("state"), &state))
			}
			if state.Actors[actor] != want {
				t.Errorf("the writer is %q, want %q", state.Actors[actor], want)
			}
			must(t, p.cluster.Restart(t.Context(), "n2"))
		}
	})
}
