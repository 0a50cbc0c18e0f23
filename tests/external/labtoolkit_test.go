package external

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// shop is the service that testdata/shop.json tests. Its search fails while the file down exists.
type shop struct {
	down string

	mu   sync.Mutex
	seen []string
}

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a missing body fails the comparison below
	s.mu.Lock()
	s.seen = append(s.seen, strings.TrimSpace(r.Method+" "+r.URL.String()+" "+string(body)))
	s.mu.Unlock()
	switch r.URL.Path {
	case "/":
		fmt.Fprint(w, "<html>version 1.7</html>")
	case "/search":
		if _, err := os.Stat(s.down); err == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	case "/items":
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"items": [{"name": "tea", "stock": 4}, {"name": "cup", "stock": 0}, {"name": "pot", "stock": 1}]}`)
	default:
		fmt.Fprintf(w, "thank you for %s", body) // as careless servers do
	}
}

// A typical file for the Chaos Toolkit runs unchanged.
func TestAFileOfTheChaosToolkitRunsUnchanged(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "shop.json"))
	if err != nil {
		t.Fatal(err)
	}
	state := t.TempDir()
	s := &shop{down: filepath.Join(state, "down")}
	server := httptest.NewServer(s)
	defer server.Close()
	j := played(t, t.Context(), string(text), map[string]string{"SHOP_URL": server.URL, "STATE_DIR": state, "SHOP_PASSWORD": "p&ss w0rd"})
	if !j.Held() || len(j.NotRolledBack()) > 0 || len(j.Run) != 7 {
		t.Errorf("%s: %+v, %+v", j.Status, j.Unmet(), j.NotRolledBack())
	}
	if _, err := os.Stat(s.down); err == nil {
		t.Error("search is still down")
	}
	for _, want := range []string{
		"GET /search?most=9&q=red+tea", "POST /login password=p%26ss+w0rd&user=ada", `POST /buy {"count":2,"item":"tea"}`, "PUT /note as it is: inline-and-hidden",
	} {
		if !slices.Contains(s.seen, want) {
			t.Errorf("no %q in %q", want, s.seen)
		}
	}
	if there := j.Run[6].Output.(map[string]any)["stdout"]; there != "down\n" {
		t.Errorf("ls says %q", there)
	}
	for _, r := range j.Run[4:6] {
		if strings.HasPrefix(r.Name, "search") && r.Output.(map[string]any)["status"] != float64(503) {
			t.Errorf("%+v", r)
		}
	}
	journal(t, j, "p&ss", "p%26ss", "inline-and-hidden")
}

// journal checks that the encoded journal contains none of the secrets.
func journal(t *testing.T, j *lab.Journal, secrets ...string) {
	t.Helper()
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	if err := e.Encode(j); err != nil {
		t.Fatal(err)
	}
	for _, secret := range secrets {
		if at := strings.Index(text.String(), secret); at >= 0 {
			t.Errorf("the journal tells %q: …%s", secret, text.String()[max(0, at-100):at+len(secret)])
		}
	}
}

// The error of a failed request contains the whole URL, in which secrets must be hidden.
func TestASecretIsNotToldByAFailure(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	server.Close()
	j := played(t, t.Context(), head+`
secrets: {api: {token: {type: env, key: TOKEN}}}
method:
  - {type: probe, name: asks nobody, provider: {type: http, url: "`+server.URL+`/find", arguments: {key: "${token}"}}}
  - {type: probe, name: says it, provider: {type: process, path: echo, arguments: ["${token}"]}, tolerance: {stdout: "hid & den\n"}}
`, map[string]string{"TOKEN": "hid & den"})
	if got := names(j.Unmet()); !slices.Equal(got, []string{"asks nobody"}) || !strings.Contains(j.Unmet()[0].Exception, "key=${token}") {
		t.Errorf("%+v", j.Unmet())
	}
	journal(t, j, "hid & den", "hid+%26+den", "hid%20&%20den")
}

func TestWhatSuchFilesUseLessOftenRunsToo(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "parcel.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var seen []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a missing body fails the comparison below
		seen = append(seen, strings.TrimSpace(r.Method+" "+r.URL.String()+" "+string(body)))
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		if r.URL.Path == "/depot" {
			w.Header().Set("Content-Type", "text/plain")
			fmt.Fprint(w, "north")
			return
		}
		fmt.Fprint(w, `{"open": true}`)
	}))
	defer server.Close()
	j := played(t, t.Context(), string(text), map[string]string{"OFFICE_URL": server.URL, "INSURED": "1"})
	if !j.Held() || len(j.NotRolledBack()) > 0 {
		t.Errorf("%s: %+v, %+v", j.Status, j.Unmet(), j.NotRolledBack())
	}
	where := "GET /where?parcel=north-7&parcel=other"
	if want := []string{"GET /depot", "GET /door", where, `POST /send [{"insured":true,"parcel":"north-7"}]`, where, "GET /door", where}; !slices.Equal(seen, want) {
		t.Errorf("asked\n%q, want\n%q", seen, want)
	}
}

// If a probe of the configuration fails, the run does not begin.
func TestAConfigurationWithoutAnswerIsRefused(t *testing.T) {
	e, err := lab.Parse("f.yaml", []byte(head+"configuration: {a: {type: probe, name: who, provider: "+shell("echo nobody >&2; exit 3")+"}}\nmethod: []\n"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.Run(t.Context(), lab.Options{}); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), `"who"`) || !strings.Contains(err.Error(), "nobody") {
		t.Errorf("%v", err)
	}
}

// A pause can come from the configuration, so it is checked before the activity runs.
func TestAPauseThatIsNoneFailsTheActivity(t *testing.T) {
	j := played(t, t.Context(), head+"configuration: {wait: soon}\nmethod: [{type: action, name: a, pauses: {after: '${wait}'}, provider: "+shell("echo done")+"}]\n", nil)
	if j.Held() || j.Run[0].Output != nil || !strings.Contains(j.Run[0].Exception, "soon") {
		t.Errorf("%+v", j.Run)
	}
}

// answering replaces the network in a test.
type answering func(*http.Request) (*http.Response, error)

func (f answering) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// As in the Chaos Toolkit, a request without a timeout waits for a late answer, and is retried only
// if no connection could be made.
func TestALateAnswerIsWaitedForAndAnAbsentServerIsAskedAgain(t *testing.T) {
	network := http.DefaultTransport
	defer func() { http.DefaultTransport = network }()
	linktest.Bubble(t, func(t *testing.T) {
		for op, calls := range map[string]int{"dial": 3, "read": 1} {
			asked := 0
			http.DefaultTransport = answering(func(r *http.Request) (*http.Response, error) {
				if asked++; asked < 3 {
					return nil, &net.OpError{Op: op, Err: errors.New("nobody there")}
				}
				time.Sleep(20 * time.Minute)
				return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, r.Context().Err()
			})
			j := played(t, t.Context(), head+"method: [{type: probe, name: a, provider: {type: http, url: 'http://far.away', max_retries: 2}}]\n", nil)
			if j.Held() != (op == "dial") || asked != calls {
				t.Errorf("%s: asked %d times: %+v", op, asked, j.Run)
			}
		}
	})
}
