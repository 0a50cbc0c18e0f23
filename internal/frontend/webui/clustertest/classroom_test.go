package clustertest

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// classroom starts the students' server. It returns its address.
func classroom(t *testing.T) (c *webui.Classroom, url string) {
	t.Helper()
	server, err := gateway.ListenHTTP("--classroom", "127.0.0.1:0")
	must(t, err)
	url = "http://" + server.Addr()
	c, err = webui.NewClassroom(url)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, c.Handler(), log.New(io.Discard, "", 0)) }()
	t.Cleanup(func() {
		cancel()
		must(t, <-ended)
	})
	return c, url
}

// student is a browser without a window.
type student struct {
	t    *testing.T
	url  string
	http http.Client
}

func newStudent(t *testing.T, url string) *student {
	t.Helper()
	jar, err := cookiejar.New(nil)
	must(t, err)
	return &student{t, url, http.Client{Jar: jar}}
}

// do sends a request and returns the status and the body of the response.
func (s *student) do(method, path, body string, change ...func(*http.Request)) (int, string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	must(s.t, err)
	r.Header.Set("Content-Type", "application/json")
	for _, f := range change {
		f(r)
	}
	resp, err := s.http.Do(r)
	must(s.t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	must(s.t, err)
	return resp.StatusCode, string(answer)
}

// votes returns a function for Classroom.Ask, and one that returns the latest votes.
func votes() (show func(string, any), latest func() string) {
	var last any
	return func(_ string, v any) { last = v }, func() string { return fmt.Sprintf("%+v", last) }
}

func TestStudentChangesVoteUntilQuestionIsClosed(t *testing.T) {
	c, url := classroom(t)
	ann, ben := newStudent(t, url), newStudent(t, url)
	if status, _ := ann.do("POST", "/vote", `{"id":0,"choice":1}`); status != http.StatusUnauthorized {
		t.Errorf("a vote without a cookie: %d", status)
	}
	for _, s := range []*student{ann, ben} {
		if _, body := s.do("GET", "/question", ""); !strings.Contains(body, `"id":0`) {
			t.Errorf("before the first question: %s", body)
		}
	}
	show, latest := votes()
	c.Ask("lesson", "Does n1 answer?", []string{"yes", "no"}, show)
	for _, v := range []struct {
		by     *student
		choice int
		want   string
	}{{ann, 1, "1 0"}, {ben, 1, "2 0"}, {ann, 2, "1 1"}, {ann, 2, "1 1"}} {
		if status, body := v.by.do("POST", "/vote", fmt.Sprintf(`{"id":1,"choice":%d}`, v.choice)); status != http.StatusOK || tally(t, c) != v.want {
			t.Errorf("vote for %d: %d %s; the teacher sees %s", v.choice, status, body, latest())
		}
	}
	for _, wrong := range []string{`{"id":1,"choice":0}`, `{"id":1,"choice":3}`, `{"id":2,"choice":1}`, `{}`, `nonsense`} {
		if status, _ := ann.do("POST", "/vote", wrong); status != http.StatusBadRequest {
			t.Errorf("%s: %d", wrong, status)
		}
	}
	c.Close("Does n1 answer?")
	if status, _ := ann.do("POST", "/vote", `{"id":1,"choice":1}`); status != http.StatusBadRequest {
		t.Errorf("a vote after the end: %d", status)
	}
	if _, body := ann.do("GET", "/question", ""); strings.Contains(body, "answer\"") || !strings.Contains(body, `"own":2`) {
		t.Errorf("before the solution: %s", body)
	}
	c.Solve("another question", "yes", "")
	c.Solve("Does n1 answer?", "no", "It has no majority.")
	if _, body := ann.do("GET", "/question", ""); !strings.Contains(body, `"answer":"no","why":"It has no majority."`) || tally(t, c) != "1 1" {
		t.Errorf("after the solution: %s; the teacher sees %s", body, latest())
	}
}

// The students' server has none of the routes of a cluster's page.
func TestStudentsHaveNoRightsToTheCluster(t *testing.T) {
	t.Parallel()
	c, url := classroom(t)
	show, _ := votes()
	c.Ask("lesson", "Does n1 answer?", []string{"yes", "no"}, show)
	s := newStudent(t, url)
	for _, path := range []string{"/", "/vote.js", "/vote.css", "/icon.svg", "/question"} {
		if status, body := s.do("GET", path, ""); status != http.StatusOK || body == "" {
			t.Errorf("GET %s: %d", path, status)
		}
	}
	w := webuitest.Demo(t)
	routes := []string{"GET /index.html", "GET /page.js", "GET /page.css", "GET /lesson/cap/", "GET /api/events", "GET /api/record"}
	for _, name := range []string{"op", "key", "links", "node", "load", "record", "lesson", "turn"} {
		routes = append(routes, "POST /api/"+name, "POST /lesson/cap/api/"+name)
		if status, _ := w.Post(t, name, `nonsense`); status != http.StatusBadRequest {
			t.Errorf("the page of the cluster has no route for %s any more: %d", name, status)
		}
	}
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		if status, body := s.do(method, path, `{}`); status != http.StatusNotFound && status != http.StatusMethodNotAllowed {
			t.Errorf("%s: %d %s", route, status, body)
		}
	}
}

func TestClassroomRefusesOtherOriginsAndTooMuch(t *testing.T) {
	c, url := classroom(t)
	show, latest := votes()
	c.Ask("lesson", "Does n1 answer?", []string{"yes", "no"}, show)
	s := newStudent(t, url)
	s.do("GET", "/question", "")
	const vote = `{"id":1,"choice":1}`
	for name, change := range map[string]func(*http.Request){
		"another origin": func(r *http.Request) { r.Header.Set("Origin", "http://example.org") },
		"another site":   func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
		"another name":   func(r *http.Request) { r.Host = "example.org" },
	} {
		if status, _ := s.do("POST", "/vote", vote, change); status != http.StatusForbidden {
			t.Errorf("%s: %d", name, status)
		}
	}
	if status, _ := s.do("POST", "/vote", `{"id":1,`+strings.Repeat(" ", 2000)+`"choice":1}`); status != http.StatusRequestEntityTooLarge {
		t.Errorf("a large request: %d", status)
	}
	if !strings.Contains(latest(), "Voters:0") {
		t.Errorf("refused votes count: %s", latest())
	}
}

func TestClassroomLimitsVotesAndRequestsOfAHost(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) { // all requests come at the same moment
		c, err := webui.NewClassroom("http://127.0.0.1:7071")
		must(t, err)
		show, latest := votes()
		c.Ask("lesson", "Does n1 answer?", []string{"yes", "no"}, show)
		handler := c.Handler()
		vote := func(host string) int {
			r := httptest.NewRequest("POST", "http://127.0.0.1:7071/vote", strings.NewReader(`{"id":1,"choice":1}`))
			r.Header.Set("Content-Type", "application/json")
			r.RemoteAddr = host + ":1234"
			r.AddCookie(&http.Cookie{Name: "dialkv7071", Value: rand.Text()})
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, r)
			return w.Code
		}
		got := map[int]int{} // responses by status
		for range 500 {
			got[vote("192.0.2.1")]++
		}
		if got[http.StatusOK] != 200 || got[http.StatusServiceUnavailable] != 200 || got[http.StatusTooManyRequests] != 100 {
			t.Errorf("responses by status: %v", got)
		}
		if status := vote("192.0.2.2"); status != http.StatusOK || !strings.Contains(latest(), "Voters:201") {
			t.Errorf("a vote from another host: %d, the teacher sees %s", status, latest())
		}
		time.Sleep(time.Second)
		if status := vote("192.0.2.1"); status != http.StatusServiceUnavailable {
			t.Errorf("a second later: %d", status)
		}
	})
}

func TestTallyIsHiddenUntilShownAndBothRoundsAreSaved(t *testing.T) {
	c, url := classroom(t)
	show, latest := votes()
	const ask = "=1+1?"
	c.Ask("@lesson", ask, []string{"-1", "two, or \"2\""}, show)
	s := newStudent(t, url)
	s.do("GET", "/question", "")
	s.do("POST", "/vote", `{"id":1,"choice":1}`)
	if !strings.Contains(latest(), "Voters:1 Again:true Votes:[]") {
		t.Errorf("before the tally is shown: %s", latest())
	}
	must(t, c.Command(ask, webui.ShowVotes))
	if status, _ := s.do("POST", "/vote", `{"id":1,"choice":2}`); status != http.StatusBadRequest || !strings.Contains(latest(), "Votes:[[1 0]]") {
		t.Errorf("a vote after the tally is shown: %d; the teacher sees %s", status, latest())
	}
	must(t, c.Command(ask, webui.VoteAgain))
	s.do("POST", "/vote", `{"id":2,"choice":2}`)
	if !strings.Contains(latest(), "Voters:1 Again:false Votes:[]") || strings.Contains(string(c.CSV()), "yes") {
		t.Errorf("in the second round: %s\n%s", latest(), c.CSV())
	}
	for _, wrong := range [][2]string{{ask, webui.VoteAgain}, {ask, "nonsense"}, {"another question", webui.ShowVotes}} {
		if err := c.Command(wrong[0], wrong[1]); !errors.Is(err, store.Invalid) {
			t.Errorf("%q: %v", wrong, err)
		}
	}
	c.Solve(ask, "two, or \"2\"", "")
	c.Ask("lesson", "Does anybody vote?", []string{"yes", "no"}, show)
	const want = `lesson,question,round,choice,votes,correct
'@lesson,'=1+1?,1,'-1,1,no
'@lesson,'=1+1?,1,"two, or ""2""",0,yes
'@lesson,'=1+1?,2,'-1,0,no
'@lesson,'=1+1?,2,"two, or ""2""",1,yes
`
	if got := string(c.CSV()); got != want {
		t.Errorf("the saved votes are\n%s", got)
	}
}

// tally returns the number of votes for each choice, as the classroom saves them.
func tally(t *testing.T, c *webui.Classroom) string {
	t.Helper()
	rows, err := csv.NewReader(bytes.NewReader(c.CSV())).ReadAll()
	must(t, err)
	var counts []string
	for _, row := range rows[1:] {
		counts = append(counts, row[4])
	}
	return strings.Join(counts, " ")
}
