package webui

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/jsonbody"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/web"
)

// Handler returns the HTTP handler of the page. The server that uses it must limit headers and
// connections itself. An event stream removes the deadlines of its connection.
func (p *Page) Handler() http.Handler {
	console, keysOnly := p.consoleRoutes(), p.keyRoutes()
	keysOnly.HandleFunc("GET /api/events", greetWithoutConsole)
	keysOnly.HandleFunc("GET /api/", denyConsole)
	keysOnly.HandleFunc("POST /", denyConsole)
	return guard(p.cfg.Logins != nil, p.cfg.Hosts, p.cfg.Logins.protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rightsOf(r).Console {
			console.ServeHTTP(w, r)
		} else {
			keysOnly.ServeHTTP(w, r)
		}
	})))
}

// keyRoutes returns the routes that every user has: the files of the page, and the browser of keys.
func (p *Page) keyRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServerFS(web.Files()))
	post(p, mux, "keys/keyspaces", p.listKeyspaces)
	post(p, mux, "keys/list", p.listKeys)
	post(p, mux, "keys/get", p.getKey)
	post(p, mux, "keys/history", p.keyHistory)
	post(p, mux, "keys/edit", p.editKey)
	return mux
}

// consoleRoutes returns all routes.
func (p *Page) consoleRoutes() *http.ServeMux {
	mux := p.keyRoutes()
	mux.HandleFunc("GET /api/events", p.stream)
	post(p, mux, "op", p.operate)
	post(p, mux, "key", p.inspect)
	post(p, mux, "inside", p.lookInside)
	post(p, mux, "links", p.changeLinks)
	post(p, mux, "node", p.changeNode)
	post(p, mux, "load", p.startLoad)
	post(p, mux, "record", p.beginRecord)
	mux.HandleFunc("GET /api/record", p.saveRecord)
	post(p, mux, "lesson", p.openLesson)
	post(p, mux, "turn", p.turn)
	mux.HandleFunc("GET /lesson/{name}/{rest...}", p.lesson)
	mux.HandleFunc("POST /lesson/{name}/{rest...}", p.lesson)
	if p.cfg.Challenges != nil {
		for _, pattern := range []string{"GET /api/challenges", "GET /api/challenges/", "POST /api/challenges/"} {
			mux.Handle(pattern, p.cfg.Challenges)
		}
	}
	return mux
}

func denyConsole(w http.ResponseWriter, _ *http.Request) {
	writeError(w, http.StatusForbidden, &store.Error{Code: store.Denied, Msg: "the console requires read and admin permissions on all keyspaces", Try: "the key browser"})
}

// greetWithoutConsole answers with an event stream whose only event says that the user has no console.
func greetWithoutConsole(w http.ResponseWriter, _ *http.Request) {
	gateway.SetEventStream(w.Header())
	_, _ = io.WriteString(w, "event: keysonly\ndata: {}\n\n") // the browser has disconnected
}

// guard rejects requests that do not come from the page itself.
//
// A page of another site can send requests to this server, although it cannot read the responses.
// CrossOriginProtection therefore rejects changes from other origins. With DNS rebinding, a name of
// the other site resolves to this machine, and that site counts as the same origin. The Host header
// must therefore name this server, unless the page has logins: the browser sends the cookie only to the
// name at which the page was opened.
func guard(logins bool, hosts gateway.Hosts, next http.Handler) http.Handler {
	crossing := http.NewCrossOriginProtection()
	crossing.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, http.StatusForbidden, &store.Error{Code: store.Denied, Msg: "cross-origin requests are not allowed", Try: "the web UI at this address"})
	}))
	inner := crossing.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if err := hosts.Refuse(r.Host); !logins && err != nil {
			writeError(w, http.StatusForbidden, err)
			return
		}
		inner.ServeHTTP(w, r)
	})
}

// post registers the command name at POST /api/name. It decodes a JSON object, calls do and encodes
// its result. An error of do sets the status through statusOf.
func post[In any](p *Page, mux *http.ServeMux, name string, do func(*http.Request, In) (any, error)) {
	mux.HandleFunc("POST /api/"+name, func(w http.ResponseWriter, r *http.Request) {
		select {
		case p.requests <- struct{}{}:
			defer func() { <-p.requests }()
		default:
			writeError(w, http.StatusServiceUnavailable, &store.Error{Code: store.Overloaded, Msg: fmt.Sprintf("%d requests are in progress, which is the limit", maxRequests), Try: "again in a moment"})
			return
		}
		t := gateway.TransferOf(w, r)
		var in In
		out, err := serveCommand(t, r, &in, loadedBytes[name], func() (any, error) { return do(r, in) })
		if err != nil {
			writeError(t, statusOf(err), err)
			return
		}
		body := jsonOf(out)
		held, ok := t.Conn.Take(body.Size())
		defer t.Conn.Release(held)
		if !ok { // only reads have large responses
			writeError(t, http.StatusServiceUnavailable, budget.Refused())
			return
		}
		writeBody(t, http.StatusOK, body)
	})
}

// loadedBytes has the memory that a command takes before it begins, if it reads values. That is enough for the largest
// value of each replica, or of each change.
var loadedBytes = map[string]int64{
	"op": store.MaxValue, "keys/edit": store.MaxValue, "key": replicaBytes, "keys/get": replicaBytes, "keys/history": historySize * store.MaxValue,
}

// replicaBytes is the memory for a value from each replica of the largest group.
const replicaBytes = 7 * store.MaxValue

// serveCommand decodes the request into in, and calls do. Meanwhile it holds memory for the request, and the loaded bytes.
func serveCommand(t *gateway.Transfer, r *http.Request, in any, loaded int64, do func() (any, error)) (any, error) {
	held, err := decodeRequest(t, r, maxBody, in)
	defer t.Conn.Release(held)
	if err != nil {
		return nil, err
	}
	if held < loaded {
		more, ok := t.Conn.Await(r.Context(), loaded-held, defaultTimeout)
		if !ok {
			return nil, budget.Refused()
		}
		defer t.Conn.Release(more)
	}
	return do()
}

var decoder = jsonbody.NewDecoder(jsonbody.Rules{AllowNull: true, Try: "one JSON object"})

// decodeRequest decodes a body of up to limit bytes: see jsonbody.Decoder. The caller must release the held bytes.
// The error has the code TooLarge, Overloaded, Unavailable or Invalid.
func decodeRequest(t *gateway.Transfer, r *http.Request, limit int64, in any) (held int64, err error) {
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || kind != "application/json" {
		return 0, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("unsupported content type %.80q", r.Header.Get("Content-Type")), Try: "application/json"}
	}
	body, held, err := t.ReadBody(r, limit, 0)
	if _, typed := errors.AsType[*store.Error](err); err != nil && !typed {
		return held, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the request cannot be read: %.200v", err), Try: "the request again"}
	}
	if err != nil {
		return held, err
	}
	return held, decoder.Decode(body, in)
}

func statusOf(err error) int {
	switch store.AsError(err).Code {
	case store.Invalid, store.Unsupported, store.LevelUnsupported, store.NoSuchKeyspace, store.TokenMismatch:
		return http.StatusBadRequest
	case store.NotFound:
		return http.StatusNotFound
	case store.Unauthenticated:
		return http.StatusUnauthorized
	case store.Denied:
		return http.StatusForbidden
	case store.TooLarge:
		return http.StatusRequestEntityTooLarge
	}
	return http.StatusServiceUnavailable
}

// failure is an error in a response.
type failure struct {
	Code         store.Code `json:"code"`
	Message      string     `json:"message"`
	Try          string     `json:"try,omitempty"`
	MaybeApplied bool       `json:"maybe_applied,omitempty"`
}

func failureOf(err error) *failure {
	e := protocol.Served(err)
	return &failure{Code: e.Code, Message: err.Error(), Try: hint.Word(e, hint.Kvctl), MaybeApplied: e.MaybeApplied()}
}

func writeError(w http.ResponseWriter, status int, err error) {
	writeJSON(w, status, map[string]any{"error": failureOf(err)})
}

func writeJSON(w http.ResponseWriter, status int, v any) { writeBody(w, status, jsonOf(v)) }

func writeBody(w http.ResponseWriter, status int, body *jsonbody.Buffer) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = body.WriteTo(w) // the browser has disconnected
}

// jsonOf returns v as JSON, or null if it cannot be encoded.
func jsonOf(v any) *jsonbody.Buffer {
	body := new(jsonbody.Buffer)
	if body.Encode(v) != nil {
		return jsonbody.BufferOf([]byte("null"))
	}
	return body
}

// heartbeat is the interval between comments that keep a stream open.
const heartbeat = 10 * time.Second

// stream sends events to a browser, starting after its Last-Event-ID, until it disconnects, its user
// loses the console or the broker closes.
func (p *Page) stream(w http.ResponseWriter, r *http.Request) {
	if !p.broker.subscribe() {
		writeError(w, http.StatusServiceUnavailable, &store.Error{Code: store.Overloaded, Msg: fmt.Sprintf("the web UI is open in %d tabs, which is the limit", maxStreams), Try: "again after closing one of them"})
		return
	}
	defer p.broker.unsubscribe()
	p.pollNow()
	c, anew := p.broker.resume(r.Header.Get("Last-Event-ID"))
	gateway.SetEventStream(w.Header())
	out := bytes.NewBufferString("retry: 500\n")
	fmt.Fprintf(out, "event: hello\ndata: %s\n\n", encode(map[string]any{"anew": anew, "now": millis(time.Now())}))
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	check := time.NewTicker(loginCheck)
	defer check.Stop()
	for {
		next, ended := p.broker.writeSince(&c, out)
		if !flush(w, out) || ended {
			return
		}
		select {
		case <-next:
		case <-tick.C:
			out.WriteString(": still here\n\n")
		case <-check.C:
			if _, rights, err := p.cfg.Logins.user(r); err != nil || !rights.Console {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}

func flush(w http.ResponseWriter, out *bytes.Buffer) bool {
	if out.Len() == 0 {
		return true
	}
	_, err := out.WriteTo(w)
	return err == nil && http.NewResponseController(w).Flush() == nil
}

// millis returns t in milliseconds since the Unix epoch, as JavaScript does.
func millis(t time.Time) float64 { return float64(t.UnixMicro()) / 1000 }
