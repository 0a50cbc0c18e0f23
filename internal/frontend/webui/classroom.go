package webui

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"rsc.io/qr"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/web"
)

// Limits of a classroom. Students may share the address of a router.
const (
	maxVotes       = 1000    // of a question
	maxVotesOfHost = 200     // of a question
	maxHostRate    = 400     // requests a second from one host
	maxVoteBody    = 1 << 10 // bytes
	maxRounds      = 2       // of voting on a question
	maxPolls       = 500     // questions whose votes are kept; older ones are dropped

	// MaxClassroomConns is the maximum number of connections that the server of a classroom needs.
	MaxClassroomConns = 1000
)

// Classroom lets students vote on the questions of lessons, on a small page of its own. It has no
// access to a cluster. Without a classroom (nil), questions are shown to nobody.
type Classroom struct {
	link classroomLink
	rate hostRate

	mu     sync.Mutex
	ballot ballot
	votes  map[string]vote               // by the cookie of the browser
	show   func(topic string, value any) // shows the votes to the teacher; nil before the first question
	polls  []poll                        // the last one is that of the ballot
	asking bool                          // the lesson waits at the question
	shown  bool                          // the teacher has shown the tally
}

// classroomLink is the address of the students' page.
type classroomLink struct {
	URL string `json:"url"`
	QR  string `json:"qr"` // the dark squares of the QR code, as a path of SVG
	// Size is the number of squares on each side of the QR code.
	Size int `json:"size"`
}

// ballot is a question, with its answer once the lesson has shown it.
type ballot struct {
	ID      int      `json:"id"`    // of the round; 0 before the first question
	Round   int      `json:"round"` // from 1 on
	Ask     string   `json:"ask"`
	Choices []string `json:"choices"`
	Open    bool     `json:"open"` // votes are accepted
	Answer  string   `json:"answer,omitempty"`
	Why     string   `json:"why,omitempty"`
}

type vote struct {
	choice int // from 1 on
	host   string
}

// NewClassroom returns a classroom whose Handler is served at url.
func NewClassroom(url string) (*Classroom, error) {
	code, err := qr.Encode(url, qr.M)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "cannot encode the classroom address as a QR code", Cause: err, Try: "a shorter address"}
	}
	link := classroomLink{URL: url, QR: squares(code), Size: code.Size}
	return &Classroom{link: link, ballot: ballot{Choices: []string{}}, votes: make(map[string]vote)}, nil
}

// squares returns the dark squares of a QR code as a path of SVG.
func squares(code *qr.Code) string {
	var path strings.Builder
	for y := range code.Size {
		for x := range code.Size {
			if code.Black(x, y) {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x, y)
			}
		}
	}
	return path.String()
}

// Handler returns the HTTP handler for students. It serves their page, the current question and
// their votes, and nothing else.
func (c *Classroom) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", file("vote.html"))
	for _, name := range []string{"vote.js", "vote.css", "icon.svg"} {
		mux.Handle("GET /"+name, http.FileServerFS(web.Files()))
	}
	mux.HandleFunc("GET /question", c.question)
	mux.HandleFunc("POST /vote", c.vote)
	return guard(false, nil, c.limit(mux))
}

// limit refuses the requests of a host that sends too many.
func (c *Classroom) limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !c.rate.allow(hostOf(r), time.Now()) {
			writeError(w, http.StatusTooManyRequests, &store.Error{Code: store.Overloaded, Msg: fmt.Sprintf("this address exceeds the rate limit of %d requests per second", maxHostRate), Try: "again in a moment"})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// hostOf returns the address of the client, without its port.
func hostOf(r *http.Request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // the server has set it
	return host
}

// question sends the current question and the browser's own vote. It gives a new browser its cookie.
func (c *Classroom) question(w http.ResponseWriter, r *http.Request) {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		cookie = &http.Cookie{Name: cookieName(r), Value: rand.Text(), Path: "/", MaxAge: int(loginLife / time.Second), HttpOnly: true, SameSite: http.SameSiteStrictMode}
		http.SetCookie(w, cookie)
	}
	c.mu.Lock()
	now, own := c.ballot, c.votes[cookie.Value].choice
	c.mu.Unlock()
	writeJSON(w, http.StatusOK, struct {
		ballot
		Own int `json:"own"` // number of the choice, or 0
	}{now, own})
}

type voteRequest struct {
	ID     int `json:"id"`     // of the question
	Choice int `json:"choice"` // from 1 on
}

// vote counts the vote of a browser, in place of its earlier one.
func (c *Classroom) vote(w http.ResponseWriter, r *http.Request) {
	var in voteRequest
	t := gateway.TransferOf(w, r)
	held, err := decodeRequest(t, r, maxVoteBody, &in)
	defer t.Conn.Release(held)
	if err == nil {
		err = c.count(r, in)
	}
	if err != nil {
		writeError(w, statusOf(err), err)
		return
	}
	writeJSON(w, http.StatusOK, struct{}{})
}

func (c *Classroom) count(r *http.Request, in voteRequest) error {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil || len(cookie.Value) != len(rand.Text()) {
		return &store.Error{Code: store.Unauthenticated, Msg: "the browser sent no voting cookie", Try: "allow cookies and reload the page"}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch _, again := c.votes[cookie.Value]; {
	case !c.ballot.Open || in.ID != c.ballot.ID:
		return &store.Error{Code: store.Invalid, Msg: "voting on this question is closed", Try: "the next question"}
	case in.Choice < 1 || in.Choice > len(c.ballot.Choices):
		return &store.Error{Code: store.Invalid, Msg: "the question has no such choice", Try: "one that the page shows"}
	case !again && (len(c.votes) >= maxVotes || c.votesOf(hostOf(r)) >= maxVotesOfHost):
		return &store.Error{Code: store.Overloaded, Msg: fmt.Sprintf("the question has %d votes, or %d from this address, which is the limit", maxVotes, maxVotesOfHost)}
	}
	tally := c.poll().rounds[c.ballot.Round-1]
	if old, again := c.votes[cookie.Value]; again {
		tally[old.choice-1]--
	}
	tally[in.Choice-1]++
	c.votes[cookie.Value] = vote{in.Choice, hostOf(r)}
	c.showVotes()
	return nil
}

// votesOf returns the number of votes from a host. The caller holds c.mu.
func (c *Classroom) votesOf(host string) (n int) {
	for _, v := range c.votes {
		if v.host == host {
			n++
		}
	}
	return n
}

// hostRate counts the requests of each host within a second.
type hostRate struct {
	mu    sync.Mutex
	since time.Time
	seen  map[string]int
}

// allow counts a request. It returns false if the host has sent more than maxHostRate in this second.
func (h *hostRate) allow(host string, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.since) >= time.Second {
		h.since, h.seen = now, make(map[string]int)
	}
	h.seen[host]++
	return h.seen[host] <= maxHostRate
}
