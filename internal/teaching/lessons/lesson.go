package lessons

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// lesson is an open lesson with its cluster and page.
type lesson struct {
	name       string
	experiment *lab.Experiment
	page       *webui.Page
	director   *director
	classroom  *webui.Classroom // or nil

	ready   chan struct{} // closed when handler or failure is set
	handler http.Handler
	failure error
	quit    chan struct{}
	end     func()        // closes quit
	closed  chan struct{} // closed after the rollbacks, when the cluster is closed

	wanted int           // play up to this scene without waiting; guarded by director.mu
	turned chan struct{} // has an element after a turn
}

func newLesson(name string, e *lab.Experiment) *lesson {
	l := &lesson{
		name: name, experiment: e, wanted: 1,
		ready: make(chan struct{}), quit: make(chan struct{}), closed: make(chan struct{}), turned: make(chan struct{}, 1),
	}
	l.end = sync.OnceFunc(func() { close(l.quit) })
	return l
}

func (l *lesson) fail(err error) {
	l.failure = err
	close(l.ready)
}

const (
	startTimeout    = time.Minute            // to start the nodes of a lesson
	publishInterval = 100 * time.Millisecond // minimum time between two updates of the page

	noPause = "nodes in one process cannot be paused"
)

// run starts a cluster, plays the lesson on it and serves its page, until no browser listens any
// more or the lesson is ended. The rollbacks always run before the cluster is closed.
func (l *lesson) run(ctx context.Context, cfg Config) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	startCtx, cancelStart := context.WithTimeout(ctx, startTimeout)
	cluster, err := cfg.Cluster(startCtx, l.experiment.Needs)
	cancelStart()
	if err != nil {
		l.fail(err)
		return
	}
	changed := make(chan struct{}, 1)
	l.classroom = cfg.Classroom
	l.director = newDirector(ctx, l.name, l.experiment, cluster, func() { wake.Notify(changed) })
	l.page = webui.New(webui.Config{
		Name: l.experiment.Title, Cluster: cluster, Breaker: cluster, Turn: l.turn, Classroom: cfg.Classroom,
		Judge: checkers.Judge{}, Cannot: map[string]string{"pause": noPause, "resume": noPause},
	})
	l.handler = l.withDownloads(l.page.Handler())
	var wg sync.WaitGroup
	pageCtx, stopPage := context.WithCancel(context.WithoutCancel(ctx))
	wg.Go(func() { _ = l.page.Run(pageCtx) }) // errors of closing clients do not matter here
	wg.Go(func() { l.publish(ctx, changed) })
	wg.Go(func() {
		defer cancel()
		l.page.WaitUnwatched(ctx, cfg.Away)
	})
	wg.Go(func() {
		defer cancel()
		_ = await(ctx, l.quit) // either ends the lesson
	})
	close(l.ready)
	watcher := lab.Watcher{Predict: l.predict, Reveal: func(g lab.Guess) {
		if !g.Refuted {
			l.classroom.Solve(g.Ask, g.Answer, g.Why)
		}
	}}
	_, _ = l.director.run(ctx, lab.Options{Cluster: cluster, LookupEnv: os.LookupEnv, Watcher: watcher}, l.waitForScene) // the page shows failures
	<-ctx.Done()
	stopPage()
	wg.Wait()
	l.director.recorder.Close()
	_ = cluster.Close() // the cluster is discarded anyway
}

// publish sends the lesson to browsers, and again after each change, until ctx ends.
func (l *lesson) publish(ctx context.Context, changed <-chan struct{}) {
	var next *Link
	if e, err := loadLesson(lab.Next(l.name)); err == nil {
		next = &Link{Text: e.Title, Href: "../" + lab.Next(l.name) + "/"}
	}
	for {
		r := l.director.snapshot()
		r.Next = next
		l.page.SetTopic("play", r)
		_ = sleep.For(ctx, publishInterval)
		if await(ctx, changed) != nil {
			return
		}
	}
}

// turn handles the input of a browser. It returns Invalid for a scene or a choice that does not exist.
// An answer or a command for the classroom refers to t.Scene, or to the latest scene if that is 0.
func (l *lesson) turn(t webui.Turn) (err error) {
	ask := ""
	l.director.update(func(p *progress) {
		if t.Scene < 0 || t.Scene > p.Count+1 {
			err = &store.Error{Code: store.Invalid, Msg: "the lesson has no such scene", Try: fmt.Sprintf("one from 1 to %d", p.Count)}
			return
		}
		l.wanted = max(l.wanted, t.Scene)
		if q := p.question(t.Scene); q != nil {
			ask, err = q.Ask, q.take(t)
		}
	})
	wake.Notify(l.turned)
	if err == nil && t.Vote != "" {
		return l.classroom.Command(ask, t.Vote)
	}
	return err
}

// question returns the question of a scene, or of the latest scene if number is 0. It returns nil if
// there is none.
func (p *progress) question(number int) *question {
	number = cmp.Or(number, len(p.Scenes))
	if number == 0 || number > len(p.Scenes) {
		return nil
	}
	return p.Scenes[number-1].Question
}

// take stores the choice of a turn, if the turn is the first answer to the question.
func (q *question) take(t webui.Turn) error {
	switch {
	case !t.Answer || q.Given != nil:
	case t.Choice != "" && !slices.Contains(q.Choices, t.Choice):
		return &store.Error{Code: store.Invalid, Msg: "the question has no such choice", Try: "one that the page shows"}
	default:
		q.Given = &t.Choice
	}
	return nil
}

// check calls condition with the progress locked.
func (l *lesson) check(condition func(*progress) bool) bool {
	l.director.mu.Lock()
	defer l.director.mu.Unlock()
	return condition(&l.director.progress)
}

// waitFor blocks until a turn makes the condition true. It returns an error if ctx ends first.
func (l *lesson) waitFor(ctx context.Context, condition func(*progress) bool) error {
	for !l.check(condition) {
		if err := await(ctx, l.turned); err != nil {
			return err
		}
	}
	return nil
}

func (l *lesson) waitForScene(ctx context.Context, scene int) error {
	return l.waitFor(ctx, func(*progress) bool { return l.wanted >= scene })
}

// predict lets the classroom vote until the question is answered, or until a later scene is wanted.
// It returns no choice, because the page grades the answers.
func (l *lesson) predict(ctx context.Context, asked lab.Prediction) string {
	closed := func(p *progress) bool { return p.current().Question.Given != nil || l.wanted > len(p.Scenes) }
	if !l.check(closed) {
		l.classroom.Ask(l.experiment.Title, asked.Ask, asked.Choices, l.page.SetTopic)
		defer l.classroom.Close(asked.Ask)
		_ = l.waitFor(ctx, closed) // if ctx ends, so does the run
	}
	return ""
}

// withDownloads returns the handler of the lesson's page, which also offers the recording so far and
// the votes of the classroom.
func (l *lesson) withDownloads(page http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", page)
	mux.HandleFunc("GET /api/recording", l.saveRecording)
	if l.classroom != nil {
		mux.HandleFunc("GET /api/votes", func(w http.ResponseWriter, _ *http.Request) {
			download(w, "votes.csv", "text/csv", l.classroom.CSV())
		})
	}
	return mux
}

// saveRecording sends the lesson as a page, without the choices of the user.
func (l *lesson) saveRecording(w http.ResponseWriter, _ *http.Request) {
	r := l.director.snapshot()
	for _, s := range r.Scenes {
		if s.Question != nil {
			s.Question.Given = nil
		}
	}
	page, err := r.Page()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	download(w, l.name+".html", "text/html", page)
}

func download(w http.ResponseWriter, name, mediaType string, data []byte) {
	w.Header().Set("Content-Type", mediaType+"; charset=utf-8")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", name))
	_, _ = w.Write(data) // the browser has disconnected
}
