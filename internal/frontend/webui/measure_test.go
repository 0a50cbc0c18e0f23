package webui_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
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

// measure delays every link by 80 ms and measures a keyspace at once, as the button of the page does. It
// returns the rows by level.
func (p *virtualPage) measure(keyspace string, seconds int) map[string]webui.LevelRow {
	p.t.Helper()
	p.post("links", `{"do":"delay","what":"*","delay_ms":80}`)
	p.post("load", `{"keyspace":%q,"seconds":%d,"measure":true}`, keyspace, seconds)
	var charts map[string]struct {
		Links string
		Rows  []webui.LevelRow
	}
	must(p.t, json.Unmarshal(p.next("charts"), &charts))
	if links := charts[keyspace].Links; links != "Every link has a delay of 80 ms." {
		p.t.Errorf("the chart says: %s", links)
	}
	rows := make(map[string]webui.LevelRow)
	for _, row := range charts[keyspace].Rows {
		p.t.Logf("%+v", row)
		rows[row.Level] = row
	}
	return rows
}

// The round trips are those that the lesson pacelc teaches. One takes 160 ms.
func TestMeasureCountsTheRoundTripsOfPACELC(t *testing.T) {
	local := map[string]int{"eventual": 0, "monotonic": 0, "read-your-writes": 0, "causal": 0}
	for _, c := range []struct {
		keyspace         *kvpb.CreateKeyspaceRequest
		seconds          int            // enough for ten rounds
		others, atLeader map[string]int // round trips of the median, by level
	}{
		{&kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Replicas: 5}, 10, map[string]int{"bounded": 0, "quorum": 2, "strong": 2, "put": 2}, map[string]int{"strong": 1, "put": 1}},
		{&kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "siblings"}, 2, map[string]int{"bounded": 0, "quorum": 1, "put": 0}, nil},
	} {
		t.Run(c.keyspace.Mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				rows := newVirtualPage(t, c.keyspace).measure(c.keyspace.Name, c.seconds)
				for level, want := range local {
					checkRoundTrips(t, "the slowest "+level, rows[level].P99, want)
				}
				for level, want := range c.others {
					checkRoundTrips(t, level, rows[level].P50, want)
				}
				for level, want := range c.atLeader {
					took := rows[level].LeaderP50
					if level == "strong" {
						// The quorum read runs at the same time and needs a read index, too. The later of
						// the two may miss the round of the earlier, and then waits for the next.
						took = min(took, rows["quorum"].LeaderP50)
					}
					checkRoundTrips(t, level+" at the leader", took, want)
				}
				for level, row := range rows {
					if row.Failed > 0 || row.Answered < 10 {
						t.Errorf("%s: %d operations were answered, %d were not", level, row.Answered, row.Failed)
					}
				}
				if rows["eventual"].Stale == 0 || rows["strong"].Stale > 0 {
					t.Errorf("%d eventual and %d strong reads are stale", rows["eventual"].Stale, rows["strong"].Stale)
				}
			})
		})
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
