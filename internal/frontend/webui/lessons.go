package webui

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/web"
)

// Lessons runs lessons on clusters of their own. Each open lesson has its own page, which this page
// serves under /lesson/NAME/.
type Lessons interface {
	List() []Lesson
	// Open starts a lesson, or does nothing if it is open. If anew is set, it ends the open one and
	// starts again.
	Open(ctx context.Context, name string, anew bool) error
	// Page returns the handler of an open lesson, or nil.
	Page(name string) http.Handler
}

// Lesson describes a lesson in the list.
type Lesson struct {
	Name        string   `json:"name"`
	Title       string   `json:"title"`
	Description string   `json:"description"`
	Tags        []string `json:"tags"`
	Group       string   `json:"group"`              // such as Main path
	Remember    string   `json:"remember,omitempty"` // the sentence at the end
	Next        string   `json:"next,omitempty"`     // name of the lesson after this one
	Selected    bool     `json:"selected,omitempty"` // the list marks it
}

// Turn is the input of a user for the lesson that runs on this cluster.
type Turn struct {
	Scene  int    `json:"scene"`  // to play up to, in order
	Choice string `json:"choice"` // of the answer to the current question; "" if there is none
	Answer bool   `json:"answer"` // answers the current question with Choice
	Vote   string `json:"vote"`   // a command for the classroom: ShowVotes or VoteAgain
}

type lessonRequest struct {
	Name string `json:"name"`
	Anew bool   `json:"anew"`
}

func (p *Page) openLesson(r *http.Request, in lessonRequest) (any, error) {
	if p.cfg.Lessons == nil {
		return nil, &store.Error{Code: store.Unsupported, Msg: "this web UI has no lessons", Try: "kvctl demo, or kvctl lab run " + format.Quote(in.Name)}
	}
	return struct{}{}, p.cfg.Lessons.Open(r.Context(), in.Name, in.Anew)
}

func (p *Page) turn(r *http.Request, in Turn) (any, error) {
	if p.cfg.Turn == nil {
		return nil, &store.Error{Code: store.Unsupported, Msg: "no lesson is running on this cluster", Try: "a lesson from the list"}
	}
	return struct{}{}, p.cfg.Turn(in)
}

// lesson serves the page of a lesson, and the console of its cluster. Their static files are
// available before the lesson is open.
func (p *Page) lesson(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	var inner http.Handler
	if p.cfg.Lessons != nil {
		inner = p.cfg.Lessons.Page(name)
	}
	switch rest := r.PathValue("rest"); {
	case rest == "":
		inner = file("player.html")
	case rest == "console":
		inner = file("index.html")
	case !strings.HasPrefix(rest, "api/"):
		inner = http.FileServerFS(web.Files())
	case inner == nil:
		writeError(w, http.StatusNotFound, &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("the lesson %.40q is not open", name), Try: "open it again"})
		return
	}
	http.StripPrefix("/lesson/"+name, inner).ServeHTTP(w, r)
}

// file returns a handler that serves one of the files of package web.
func file(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, web.Files(), name) }
}

// SetTopic publishes the latest value of a topic to browsers.
func (p *Page) SetTopic(topic string, v any) { p.broker.setTopic(topic, v) }

// WaitUnwatched returns when no browser has listened for the duration idle, or when ctx ends.
func (p *Page) WaitUnwatched(ctx context.Context, idle time.Duration) {
	left := time.NewTimer(idle)
	defer left.Stop()
	for alone := true; ; {
		watched, changed := p.broker.listeners()
		if watched {
			left.Stop()
		} else if !alone {
			left.Reset(idle)
		}
		alone = !watched
		select {
		case <-changed:
		case <-left.C:
			return
		case <-ctx.Done():
			return
		}
	}
}
