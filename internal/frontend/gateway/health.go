package gateway

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
)

// Health is the health of a node as it sees itself.
type Health struct {
	Node    string `json:"node"`
	Cluster string `json:"cluster,omitempty"`
	Ready   bool   `json:"ready"`
	// Draining reports that the node serves and leads nothing any more.
	Draining bool     `json:"draining,omitempty"`
	Reasons  []string `json:"reasons"` // why it is not ready, in sentences
	// Problems are the Reasons for programs.
	Problems []problem.Problem `json:"problems,omitempty"`
	// Groups are those that the node has, or should have.
	Groups []GroupHealth `json:"groups"`
}

// IsOf reports whether the health may be that of the named node of a cluster. A node that has not joined a
// cluster, or has not opened its directory, names none. cluster is "" if it is not known.
func (h Health) IsOf(node, cluster string) bool {
	return h.Node == node && (h.Cluster == cluster || h.Cluster == "" || cluster == "")
}

// AskHealth requests the health of the node whose --admin address is addr: see clusterstate.Get.
func AskHealth(ctx context.Context, cfg *tls.Config, addr string) (h Health, err error) {
	resp, err := clusterstate.Get(ctx, cfg, addr, "/readyz?format=json")
	if err != nil {
		return h, err
	}
	defer resp.Body.Close()
	const most = 16 << 20 // a node has at most some thousand groups
	if err := json.NewDecoder(io.LimitReader(resp.Body, most)).Decode(&h); err != nil {
		return h, fmt.Errorf("front: health of %s: %w", addr, err)
	}
	return h, nil
}

// GroupHealth is the health of the node's replica of a group.
type GroupHealth struct {
	Group    string `json:"group"`
	Keyspace string `json:"keyspace"`
	Mode     string `json:"mode"`
	Ready    bool   `json:"ready"`
	Role     string `json:"role,omitempty"`
	Leader   string `json:"leader,omitempty"`
	// Detail is the reason why the replica is not ready, or a remark about one that is.
	Detail string `json:"detail,omitempty"`
}

// Watched provides what a node serves over HTTP.
type Watched struct {
	Health   func() Health
	APHealth func() Health // for traffic to ap keyspaces; Health if nil
	Metrics  http.Handler  // or nil
	Profiles http.Handler  // or nil
}

// Handler serves /livez, /readyz, /readyz/ap, /metrics and /debug/pprof/.
func (w Watched) Handler() http.Handler {
	if w.APHealth == nil {
		w.APHealth = w.Health
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(out http.ResponseWriter, _ *http.Request) { text(out, http.StatusOK, "alive\n") })
	mux.HandleFunc("GET /readyz", func(out http.ResponseWriter, r *http.Request) { readyz(out, r, w.Health()) })
	mux.HandleFunc("GET /readyz/ap", func(out http.ResponseWriter, r *http.Request) { readyz(out, r, w.APHealth()) })
	mux.HandleFunc("GET /{$}", func(out http.ResponseWriter, _ *http.Request) {
		text(out, http.StatusOK, "/livez      this process responds\n/readyz     this node serves; if not, why (?format=json)\n"+
			"/readyz/ap  the same for ap keyspaces only\n/metrics    for Prometheus\n")
	})
	if w.Profiles != nil {
		mux.Handle("GET /debug/pprof/", w.Profiles)
	}
	if w.Metrics != nil {
		mux.Handle("GET /metrics", w.Metrics)
	}
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		out.Header().Set("Cache-Control", "no-store")
		out.Header().Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(out, r)
	})
}

// readyz answers 200 if the node is ready, and otherwise 503 with the reasons.
func readyz(out http.ResponseWriter, r *http.Request, h Health) {
	asJSON, err := wantsJSON(r)
	if err != nil {
		text(out, http.StatusBadRequest, err.Error()+"\n")
		return
	}
	status := http.StatusServiceUnavailable
	if h.Ready {
		status = http.StatusOK
	}
	if !asJSON {
		text(out, status, h.String())
		return
	}
	out.Header().Set("Content-Type", "application/json")
	out.WriteHeader(status)
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(h) // nobody to tell
}

func wantsJSON(r *http.Request) (bool, error) {
	switch format := r.URL.Query().Get("format"); format {
	case "":
		return strings.Contains(r.Header.Get("Accept"), "application/json"), nil
	case "json":
		return true, nil
	case "text":
		return false, nil
	default:
		return false, fmt.Errorf("format %.40q is not known; there are json and text", format)
	}
}

// String returns the health as lines of text.
func (h Health) String() string {
	if h.Ready {
		return h.Node + " is ready\n"
	}
	return h.Node + " is not ready\n" + strings.Join(append(h.Reasons, ""), "\n")
}

func text(out http.ResponseWriter, status int, body string) {
	out.Header().Set("Content-Type", "text/plain; charset=utf-8")
	out.WriteHeader(status)
	_, _ = out.Write([]byte(body)) // nobody to tell
}
