package lab_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// tests/external has the experiments that run programs.
func TestDeviationIsFoundAndRolledBack(t *testing.T) {
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost && r.Header.Get("Authorization") == "hidden":
			down.Store(r.URL.Path == "/stop")
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	e, err := lab.Parse("f.yaml", []byte(head+`
configuration: {base: {type: env, key: BASE}}
secrets: {api: {token: {type: env, key: TOKEN}}}
steady-state-hypothesis:
  title: it serves
  probes: [{type: probe, name: serves, provider: {type: http, url: "${base}/health"}, tolerance: 200}]
method: [{type: action, name: stop, provider: {type: http, method: POST, url: "${base}/stop", headers: {Authorization: "${token}"}}}]
rollbacks: [{type: action, name: start, provider: {type: http, method: POST, url: "${base}/start", headers: {Authorization: "${token}"}}}]
`))
	if err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"BASE": server.URL, "TOKEN": "hidden"}

	j, err := e.Run(t.Context(), lab.Options{Getenv: func(name string) string { return env[name] }, Watcher: logged(t)})

	if err != nil || !j.SteadyStates.Before.Met || !j.Deviated || len(j.NotRolledBack()) > 0 || down.Load() {
		t.Fatalf("%v: %+v", err, j)
	}
	if text, err := json.Marshal(j); err != nil || bytes.Contains(text, []byte("hidden")) {
		t.Errorf("the journal has the secret: %v\n%s", err, text)
	}
}

// A missing variable is an error before the run begins.
func TestAMissingVariableIsRefused(t *testing.T) {
	e, err := lab.Parse("f.yaml", []byte(head+"configuration: {a: {type: env, key: NO_SUCH}}\nmethod: []\n"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.Run(t.Context(), lab.Options{}); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "NO_SUCH") {
		t.Errorf("%v", err)
	}
}

// A read right after heal returns the writes of both sides, even through a client that is already
// connected.
func TestHealingBringsWhatWasWritten(t *testing.T) {
	linktest.Large(t)
	text, err := os.ReadFile(filepath.Join("testdata", "two-carts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []string{"n1", "n2"} {
		e, err := lab.Parse("two-carts.yaml", bytes.Replace(text, []byte("func: get, arguments: {at: n2"), []byte("func: get, arguments: {at: "+at), 1))
		if err != nil {
			t.Fatal(err)
		}
		if j := virtual(t, e); !j.Held() {
			t.Errorf("%s: %+v", j.Status, j.Unmet())
		}
	}
}
