package challenge

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// page sends requests to a server, as the page does.
type page struct {
	t       *testing.T
	handler http.Handler
}

func newPage(t *testing.T) page { return newHomeworkPage(t, "") }

func newHomeworkPage(t *testing.T, homework string) page {
	s := NewServer(Config{Homework: Homework{Name: homework, Challenges: builtinChallenges(t)}})
	ctx, stop := context.WithCancel(t.Context())
	go func() { _ = s.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		<-s.stopped
	})
	return page{t, s.Handler()}
}

func (p page) post(path string, status int, format string, args ...any) (v attemptView) {
	p.t.Helper()
	w, body := httptest.NewRecorder(), fmt.Sprintf(format, args...)
	p.handler.ServeHTTP(w, httptest.NewRequestWithContext(p.t.Context(), http.MethodPost, "/api/challenges/"+path, strings.NewReader(body)))
	if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil || w.Code != status {
		p.t.Fatalf("%.100s: got %d, want %d: %s", body, w.Code, status, w.Body)
	}
	return v
}

func (p page) begin(challenge, previous string) attemptView {
	p.t.Helper()
	return p.post("begin", http.StatusOK, `{"challenge": %q, "previous": %q}`, challenge, previous)
}

func (p page) act(id, action string, status int) attemptView {
	p.t.Helper()
	return p.post("act", status, `{"attempt": %q, "action": %s}`, id, action)
}

func TestPageSolvesAChallenge(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newPage(t)
		first := p.begin("stale-read", "")
		p.act(first.ID, `{"do": "cut", "nodes": ["n3"]}`, http.StatusOK)
		p.act(first.ID, `{"do": "move", "client": "Bob", "node": "n1"}`, http.StatusBadRequest)
		p.act(first.ID, `{"do": "put", "client": "Ada", "value": "mine"}`, http.StatusBadRequest)
		p.act(first.ID, `{"do": "put", "client": "Ada"}`, http.StatusOK)
		v := p.act(first.ID, `{"do": "get", "client": "Bob", "level": "eventual"}`, http.StatusOK)

		if first.Result.Solved || !v.Result.Solved || len(v.Actions) != 3 || len(v.Run.Ops) != 3 {
			t.Fatalf("%+v", v)
		}
		if put, get := v.Run.Ops[1], v.Run.Ops[2]; put.Value != first.NextValues["orders/42"] || !slices.Equal(v.Result.Ops, []int64{put.ID, get.ID}) {
			t.Errorf("marked %v of %+v", v.Result.Ops, v.Run.Ops)
		}
		var held []string
		for _, node := range v.Run.States[len(v.Run.States)-1].Nodes {
			held = append(held, node.Values["orders/42"]...)
		}
		if !slices.Equal(held, []string{"sent", "sent", "packed"}) {
			t.Errorf("the nodes hold %q", held)
		}
	})
}

func TestLaterChoiceReplacesASolution(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		p := newPage(t)
		id := p.begin("cheapest-cart", "").ID
		right := p.act(id, `{"do": "choose", "level": "read-your-writes"}`, http.StatusOK)
		weak := p.act(id, `{"do": "choose", "level": "monotonic"}`, http.StatusOK)
		if !right.Result.Solved || weak.Result.Solved || len(weak.Result.Ops) == 0 || len(weak.Actions) != 1 {
			t.Errorf("%+v, then %+v after %+v", right.Result, weak.Result, weak.Actions)
		}
	})
}

func TestHomeworkGivesNoVerdictOnALevel(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newHomeworkPage(t, "week3")
		p.post("begin", http.StatusBadRequest, `{"challenge": "cheapest-cart", "student": " "}`)
		first := p.post("begin", http.StatusOK, `{"challenge": "cheapest-cart", "student": "Ada"}`)
		for _, level := range builtinChallenge(t, "cheapest-cart").Levels {
			v := p.act(first.ID, fmt.Sprintf(`{"do": "choose", "level": %q}`, level), http.StatusOK)
			if v.Result.Solved || !v.Result.Answered || v.Result.Sentence != "You have chosen "+level+"." {
				t.Errorf("%s: %+v", level, v.Result)
			}
			if len(v.Run.Ops) != len(first.Run.Ops) || len(v.Actions) != 1 || v.Actions[0].Level != level {
				t.Errorf("%s: operations %+v after %+v", level, v.Run.Ops, v.Actions)
			}
		}
	})
}

func TestServerClosesOldAttempts(t *testing.T) {
	const heal = `{"do": "heal"}`
	linktest.Bubble(t, func(t *testing.T) {
		p := newPage(t)
		var ids []string
		for range maxOpen {
			ids = append(ids, p.begin("siblings", "").ID)
		}
		p.act(ids[0], heal, http.StatusOK)
		p.begin("siblings", "")
		p.act(ids[1], heal, http.StatusNotFound)
		p.begin("siblings", ids[3])
		p.act(ids[3], heal, http.StatusNotFound)
		p.act(ids[2], heal, http.StatusOK)
		p.act(ids[0], heal, http.StatusOK)
	})
}

func TestListRevealsNoGoal(t *testing.T) {
	all := builtinChallenges(t)
	w := httptest.NewRecorder()
	NewServer(Config{Homework: Homework{Challenges: all}}).Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/challenges", nil))
	for _, c := range all {
		if list := w.Body.String(); !strings.Contains(list, c.Title) || strings.Contains(list, c.Remember[:30]) || strings.Contains(list, `"goal"`) || strings.Contains(list, "null") {
			t.Errorf("%s: %s", c.Name, list)
		}
	}
}
