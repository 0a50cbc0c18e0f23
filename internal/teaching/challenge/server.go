package challenge

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/teaching/spacetime"
	"github.com/dialkv/dialkv/store"
)

// Limits of a server. Each open attempt has a cluster, which uses memory and the processor.
const (
	maxOpen    = 4 // attempts; another one closes the least recently used
	maxIdle    = 30 * time.Minute
	maxRequest = 4 << 10 // bytes
)

// Config configures a Server.
type Config struct {
	Homework Homework // has no name for practice
	// RunCheck calls a checker, and may be nil. A server in virtual time sets it to call the checker in
	// real time.
	RunCheck func(check func())
}

// Server lets a page play challenges. It serves the requests of web/src/attempt.ts while Run runs.
type Server struct {
	cfg     Config
	jobs    chan func(context.Context) // for Run, which performs them one at a time
	stopped chan struct{}
	open    []*openAttempt // owned by Run; the least recently used first
}

type openAttempt struct {
	attempt
	id   string
	used time.Time
}

// NewServer returns a server without open attempts.
func NewServer(cfg Config) *Server {
	return &Server{cfg: cfg, jobs: make(chan func(context.Context)), stopped: make(chan struct{})}
}

// Run performs the requests until ctx ends. It then closes all attempts and returns nil.
func (s *Server) Run(ctx context.Context) error {
	defer close(s.stopped)
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case job := <-s.jobs:
			limited, cancel := context.WithTimeout(ctx, attemptTimeout)
			job(limited)
			cancel()
		case <-tick.C:
			s.closeIf(ctx, func(a *openAttempt) bool { return time.Since(a.used) > maxIdle })
		case <-ctx.Done():
			s.closeIf(ctx, func(*openAttempt) bool { return true })
			return nil
		}
	}
}

func (s *Server) closeIf(ctx context.Context, unwanted func(*openAttempt) bool) {
	s.open = slices.DeleteFunc(s.open, func(a *openAttempt) bool {
		if unwanted(a) {
			a.close(ctx)
		}
		return a.world == nil
	})
}

// Handler returns the handler of the paths that begin with /api/challenges.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/challenges", s.list)
	mux.Handle("POST /api/challenges/begin", post(s, s.begin))
	mux.Handle("POST /api/challenges/act", post(s, s.act))
	return mux
}

// list sends the part of each challenge that students may see. In a homework, the parameter student selects
// the variants.
func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	all, student := []map[string]any{}, r.URL.Query().Get("student")
	for _, c := range s.cfg.Homework.Challenges {
		c, code := s.cfg.Homework.variantFor(c, student)
		all = append(all, map[string]any{
			"name": c.Name, "title": c.Title, "task": c.Task, "hint": c.Hint, "nodes": nodes, "clients": c.Clients,
			"keys": c.keyNames(), "allow": c.Allow, "levels": c.Levels, "w": append([]string{}, c.W...),
			"homework": s.cfg.Homework.Name, "student": student, "variant": code,
		})
	}
	writeJSON(w, http.StatusOK, all)
}

type beginRequest struct {
	Challenge string `json:"challenge"`
	Student   string `json:"student"`  // required in a homework
	Previous  string `json:"previous"` // the ID of an attempt to close
}

func (s *Server) begin(ctx context.Context, r beginRequest) (*attemptView, error) {
	c, err := Find(s.cfg.Homework.Challenges, r.Challenge)
	if err != nil {
		return nil, err
	}
	homework := s.cfg.Homework.Name != ""
	if homework && strings.TrimSpace(r.Student) == "" {
		return nil, invalid("a homework needs the name or number of the student")
	}
	c, _ = s.cfg.Homework.variantFor(c, r.Student)
	s.closeIf(ctx, func(a *openAttempt) bool { return a.id == r.Previous })
	if len(s.open) == maxOpen {
		oldest := s.open[0]
		s.closeIf(ctx, func(a *openAttempt) bool { return a == oldest })
	}
	a := &openAttempt{id: rand.Text()}
	a.attempt = attempt{challenge: c, draw: true, homework: homework, runCheck: s.cfg.RunCheck}
	return s.keep(a, a.replay(ctx, nil))
}

type actRequest struct {
	Attempt string `json:"attempt"`
	Action  Action `json:"action"`
}

func (s *Server) act(ctx context.Context, r actRequest) (*attemptView, error) {
	i := slices.IndexFunc(s.open, func(a *openAttempt) bool { return a.id == r.Attempt })
	if i < 0 {
		return nil, &store.Error{Code: store.NotFound, Msg: "this attempt has ended", Try: "start again"}
	}
	a := s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	return s.keep(a, a.act(ctx, r.Action))
}

// keep adds an attempt to the open ones, unless it has lost its cluster. It returns the view of the
// attempt, or err if that is not nil.
func (s *Server) keep(a *openAttempt, err error) (*attemptView, error) {
	if a.world != nil {
		a.used = time.Now()
		s.open = append(s.open, a)
	}
	if err != nil {
		return nil, err
	}
	return a.view(), nil
}

// attemptView is an attempt for the page.
type attemptView struct {
	ID          string            `json:"id"`
	Challenge   string            `json:"challenge"`
	Actions     []Action          `json:"actions"`
	ActionsLeft int               `json:"actions_left"`
	Clients     []Client          `json:"clients"`
	Cut         []string          `json:"cut"`
	NextValues  map[string]string `json:"next_values"`
	Run         spacetime.Run     `json:"run"`
	Result      Result            `json:"result"`
}

func (a *openAttempt) view() *attemptView {
	w := a.world
	v := &attemptView{
		ID: a.id, Challenge: a.challenge.Name, Actions: append([]Action{}, a.actions...), ActionsLeft: MaxActions - len(a.actions),
		Cut: append([]string{}, w.cut...), NextValues: map[string]string{}, Run: w.drawing.Run(), Result: a.result,
	}
	for _, name := range a.challenge.clientNames() {
		v.Clients = append(v.Clients, Client{name, w.sessions[name].node})
	}
	for _, key := range a.challenge.keyNames() {
		v.NextValues[key] = w.nextValue(key)
	}
	return v
}

// post returns a handler that decodes a request and lets Run call do with it. do is not interrupted if the
// browser disconnects, so that no action is left half done.
func post[Request any](s *Server, do func(context.Context, Request) (*attemptView, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request Request
		decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&request); err != nil {
			writeError(w, invalid("the request cannot be read: %.200s", err))
			return
		}
		// The errors mean that the connection has no deadlines.
		controller, deadline := http.NewResponseController(w), time.Now().Add(2*attemptTimeout)
		_, _ = controller.SetReadDeadline(deadline), controller.SetWriteDeadline(deadline)

		var view *attemptView
		done := make(chan error, 1)
		select {
		case s.jobs <- func(ctx context.Context) {
			var err error
			view, err = do(ctx, request)
			done <- err
		}:
		case <-s.stopped:
			done <- &store.Error{Code: store.Unavailable, Msg: "the server has stopped"}
		case <-r.Context().Done():
			return
		}
		if err := <-done; err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, view)
	}
}

func writeError(w http.ResponseWriter, err error) {
	e, status := store.AsError(err), http.StatusServiceUnavailable
	switch e.Code {
	case store.Invalid:
		status = http.StatusBadRequest
	case store.NotFound:
		status = http.StatusNotFound
	default:
	}
	writeJSON(w, status, map[string]any{"error": map[string]any{"code": e.Code, "message": message(err), "try": e.Try}})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the browser has disconnected
}
