package webuitest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// Post sends a command and returns the status and the body of the response.
func (w *Cluster) Post(t *testing.T, name, body string, change ...func(*http.Request)) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+w.Addr+"/api/"+name, strings.NewReader(body))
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

// MustPost sends a command that must succeed, and returns the response.
func (w *Cluster) MustPost(t *testing.T, name, body string) string {
	t.Helper()
	status, answer := w.Post(t, name, body)
	if status != http.StatusOK {
		t.Fatalf("%s %s: %d %s", name, body, status, answer)
	}
	return answer
}

// Answer is the response to an operation.
type Answer struct {
	Outcome  string
	Values   []struct{ Text string }
	Context  string
	Session  string
	Revision uint64
	Proof    struct {
		Node   string
		Served string `json:"level_served"`
	}
	Error struct{ Code string }
}

// Op sends an operation, whose JSON text it formats as fmt.Sprintf does, and returns the response.
func (w *Cluster) Op(t *testing.T, format string, args ...any) (a Answer) {
	t.Helper()
	must(t, json.Unmarshal([]byte(w.MustPost(t, "op", fmt.Sprintf(format, args...))), &a))
	return a
}

// Stream opens the event stream after the event with the ID last. next returns the next event.
// leave closes the stream, which also closes when the test ends.
func (w *Cluster) Stream(t *testing.T, last string) (next func() (id, kind, data string), leave func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.Addr+"/api/events", nil)
	must(t, err)
	if last != "" {
		r.Header.Set("Last-Event-ID", last)
	}
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK || resp.Header.Get("X-Accel-Buffering") != "no" {
		t.Fatalf("the stream is answered %d %v", resp.StatusCode, resp.Header)
	}
	lines := bufio.NewReaderSize(resp.Body, 1<<20)
	return func() (id, kind, data string) {
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				return "", "", err.Error()
			}
			switch name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); name {
			case "id":
				id = value
			case "event":
				kind = value
			case "data":
				return id, kind, value
			}
		}
	}, cancel
}

// Await reads events until one has this kind and contains the text.
func Await(t *testing.T, next func() (id, kind, data string), kind, text string) (id, data string) {
	t.Helper()
	for {
		id, got, data := next()
		if got == "" {
			t.Fatalf("the stream ended (%s) before a %s with %q", data, kind, text)
		}
		if got == kind && strings.Contains(data, text) {
			return id, data
		}
	}
}
