package lessons_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/internal/teaching/lessons/lessonstest"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// recordingCluster records changes of its link rules, and its closing.
type recordingCluster struct {
	*localcluster.Memory

	mu    sync.Mutex
	notes []string
}

func (w *recordingCluster) note(s string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notes = append(w.notes, s)
}

func (w *recordingCluster) SetFaults(ctx context.Context, rules []link.Rule) error {
	w.note(fmt.Sprintf("%d rules", len(rules)))
	return w.Memory.SetFaults(ctx, rules)
}

func (w *recordingCluster) Close() error {
	w.note("gone")
	return w.Memory.Close()
}

// testPlayer is a Player with the clusters that it has started.
type testPlayer struct {
	*lessons.Player
	made chan *recordingCluster
}

func newPlayer(t *testing.T, away time.Duration) testPlayer {
	t.Helper()
	r := testPlayer{made: make(chan *recordingCluster, 10)}
	r.Player = lessons.New(lessons.Config{Away: away, Own: []lessons.File{{Name: "mine.yaml", Data: []byte(lessonstest.StaleRead)}}, Cluster: func(ctx context.Context, needs *lab.Needs) (lessons.Cluster, error) {
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: needs.Nodes, Latency: time.Millisecond})
		if err != nil {
			return nil, err
		}
		w := &recordingCluster{Memory: m}
		r.made <- w
		return w, nil
	}})
	lessonstest.Run(t, r.Player)
	return r
}

// listen opens the event stream of a lesson. The function until returns the first event that
// contains a text, and leave closes the stream.
func listen(t *testing.T, at string) (until func(text string) string, leave func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, at+"/api/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	lines := bufio.NewReaderSize(resp.Body, 1<<20)
	return func(text string) string {
		t.Helper()
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				t.Fatalf("%v before %q", err, text)
			}
			if strings.HasPrefix(line, "data: ") && strings.Contains(line, text) {
				return line
			}
		}
	}, cancel
}

func turn(t *testing.T, at, body string, want int) {
	t.Helper()
	resp, err := http.Post(at+"/api/turn", "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		t.Fatalf("%s: %s", body, resp.Status)
	}
}

// The browser gets neither the answer to a question nor its operations before the user has answered.
func TestAnswerIsSentAfterTheChoice(t *testing.T) {
	linktest.Large(t)
	r := newPlayer(t, time.Minute)
	must(t, r.Open(t.Context(), lessons.OwnName, false))
	server := httptest.NewServer(r.Page(lessons.OwnName))
	defer server.Close()
	until, leave := listen(t, server.URL)
	defer leave()
	turn(t, server.URL, `{"scene":2}`, http.StatusOK)
	asked := until("What does Ben read") + lessonstest.Download(t, server.URL+"/api/recording")
	for _, secret := range []string{"cannot reach n3", `"answers"`, `"client":"Ben"`} {
		if strings.Contains(asked, secret) {
			t.Errorf("%s is sent with the question", secret)
		}
	}
	for _, wrong := range []string{`{"scene":-1}`, `{"scene":6}`, `{"answer":true,"choice":"maybe"}`, `{"vote":"show"}`} {
		turn(t, server.URL, wrong, http.StatusBadRequest)
	}
	turn(t, server.URL, `{"answer":true,"choice":"Ben reads the new plan"}`, http.StatusOK)
	until("cannot reach n3")
	turn(t, server.URL, `{"scene":5}`, http.StatusOK) // skips a question
	if end := until(`"over":true`); strings.Contains(end, `"failed"`) || !strings.Contains(end, "n3 has caught up.") {
		t.Errorf("%s", end)
	}
}

// The rollbacks of an abandoned lesson run before its cluster is closed.
func TestALessonIsRolledBackWhenTheBrowserGoesAway(t *testing.T) {
	linktest.Long(t)
	r := newPlayer(t, 2*time.Second)
	must(t, r.Open(t.Context(), lessons.OwnName, false))
	server := httptest.NewServer(r.Page(lessons.OwnName))
	defer server.Close()
	until, leave := listen(t, server.URL)
	until(`"done":true`)
	leave()
	nodes := <-r.made
	for r.Page(lessons.OwnName) != nil {
		select {
		case <-t.Context().Done():
			t.Fatal("it is never over")
		case <-time.After(10 * time.Millisecond):
		}
	}
	nodes.mu.Lock()
	defer nodes.mu.Unlock()
	if !slices.Equal(nodes.notes, []string{"4 rules", "0 rules", "gone"}) {
		t.Errorf("it went %q", nodes.notes)
	}
}

func TestThereIsRoomForThreeLessons(t *testing.T) {
	linktest.Long(t)
	r := newPlayer(t, time.Minute)
	for _, name := range []string{"causality", "deletes", "fence"} {
		if err := r.Open(t.Context(), name, false); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Open(t.Context(), "cap", false); !errors.Is(err, store.Overloaded) {
		t.Errorf("a fourth: %v", err)
	}
	if err := r.Open(t.Context(), "nonsense", false); !errors.Is(err, store.NotFound) {
		t.Errorf("one that is not there: %v", err)
	}
	before := r.Page("deletes")
	if err := r.Open(t.Context(), "deletes", true); err != nil || r.Page("deletes") == nil {
		t.Errorf("begun again: %v", err)
	}
	if len(r.made) != 4 || before == nil {
		t.Errorf("%d clusters were made", len(r.made))
	}
	if len(r.List()) != len(lab.Lessons())+1 {
		t.Errorf("%d lessons are listed", len(r.List()))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
