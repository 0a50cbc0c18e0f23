// Package lessons plays the lessons of jepsen-lite/lab in browsers.
//
// Each open lesson has its own cluster in this process, as its file requires. The lesson is run by
// the same engine as in a terminal, which waits before each scene until a user asks for it, and at
// each question until it is answered. Between scenes, users can read, write and change the cluster
// in its console. One page, web/src/player.html, shows both an open lesson and a [Recording].
//
// A lesson ends when no browser has listened for a while. Its rollbacks then run, and its cluster
// is closed.
package lessons

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

// Config configures a Player.
type Config struct {
	// Cluster starts the cluster for a lesson. The default starts one in memory.
	Cluster func(context.Context, *lab.Needs) (Cluster, error)
	// Away is how long a lesson continues while no browser listens. The default is 15 seconds.
	Away time.Duration
	// Own has the lessons that are not part of the program. Their names are own, own-2 and so on.
	Own []File
	// Classroom, if it is not nil, gets the questions of the lessons.
	Classroom *webui.Classroom
}

// OwnName is the name of the first lesson in Config.Own.
const OwnName = "own"

// File is the file of a lesson.
type File struct {
	Name string
	Data []byte
}

// Cluster is a cluster that can run a lesson and be shown on a page.
type Cluster interface {
	lab.Cluster
	webui.Cluster
	Close() error
}

// maxOpen is the maximum number of open lessons, each with up to seven nodes.
const maxOpen = 3

// Player opens and plays lessons while Run runs.
type Player struct {
	cfg   Config
	start chan *lesson
	ended chan struct{} // closed when Run ends

	mu   sync.Mutex
	open map[string]*lesson
}

var _ webui.Lessons = (*Player)(nil)

// New returns a Player without open lessons.
func New(cfg Config) *Player {
	if cfg.Cluster == nil {
		cfg.Cluster = inMemory
	}
	cfg.Away = cmp.Or(cfg.Away, 15*time.Second)
	return &Player{cfg: cfg, start: make(chan *lesson), ended: make(chan struct{}), open: make(map[string]*lesson)}
}

// inMemory starts a cluster in this process.
func inMemory(ctx context.Context, needs *lab.Needs) (Cluster, error) {
	return localcluster.NewMemory(ctx, needs.Memory())
}

// Run plays the lessons that are opened, until ctx ends. It returns nil when all rollbacks have
// run.
func (p *Player) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer close(p.ended)
	for {
		select {
		case l := <-p.start:
			running.Go(func() {
				defer p.remove(l)
				l.run(ctx, p.cfg)
			})
		case <-ctx.Done():
			return nil
		}
	}
}

// List describes the lessons, in the recommended order. Those of Config.Own come first and are
// selected.
func (p *Player) List() (list []webui.Lesson) {
	for _, name := range append(p.ownNames(), lab.Lessons()...) {
		if e, err := p.load(name); err == nil {
			list = append(list, webui.Lesson{Name: name, Title: e.Title, Description: e.Description, Tags: e.Tags, Group: lab.Group(name), Remember: e.Remember, Next: lab.Next(name), Selected: lab.Group(name) == ""})
		}
	}
	return list
}

// ownNames returns the names of the lessons in Config.Own.
func (p *Player) ownNames() (names []string) {
	for i := range p.cfg.Own {
		names = append(names, strings.TrimSuffix(fmt.Sprint(OwnName, "-", i+1), "-1"))
	}
	return names
}

// load returns a lesson. It returns NotFound if there is no lesson with this name.
func (p *Player) load(name string) (*lab.Experiment, error) {
	if i := slices.Index(p.ownNames(), name); i >= 0 {
		return lab.Parse(p.cfg.Own[i].Name, p.cfg.Own[i].Data)
	}
	return loadLesson(name)
}

func loadLesson(name string) (*lab.Experiment, error) {
	file, data, err := lab.Lesson(name)
	if err != nil {
		return nil, err
	}
	return lab.Parse(file, data)
}

// Open opens a lesson, unless it is open, and waits until its page can be served. If anew is set,
// it first ends the open one. It fails if the lesson does not exist, its cluster does not start, or
// maxOpen lessons are open.
func (p *Player) Open(ctx context.Context, name string, anew bool) error {
	e, err := p.load(name)
	if err != nil {
		return err
	}
	if old := p.find(name); old != nil && anew {
		old.end()
		if err := await(ctx, old.closed); err != nil {
			return err
		}
	}
	l, created, err := p.reserve(name, e)
	if err != nil {
		return err
	}
	if created {
		select {
		case p.start <- l:
		case <-p.ended:
			l.fail(&store.Error{Code: store.Unavailable, Msg: "no lessons are played here any more"})
			p.remove(l)
		}
	}
	if err := await(ctx, l.ready); err != nil {
		return err
	}
	return l.failure
}

// reserve returns the open lesson with this name, or adds it. created is true if it was added and
// the caller must start it.
func (p *Player) reserve(name string, e *lab.Experiment) (l *lesson, created bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.open[name]; l != nil {
		return l, false, nil
	}
	if len(p.open) >= maxOpen {
		return nil, false, &store.Error{Code: store.Overloaded, Msg: fmt.Sprintf("%d lessons are open, which is the limit", maxOpen), Try: "close the tab of another lesson, and try again in a moment"}
	}
	l = newLesson(name, e)
	p.open[name] = l
	return l, true, nil
}

func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *Player) find(name string) *lesson {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.open[name]
}

func (p *Player) remove(l *lesson) {
	p.mu.Lock()
	delete(p.open, l.name)
	p.mu.Unlock()
	close(l.closed)
}

// Page returns the handler of an open lesson, or nil.
func (p *Player) Page(name string) http.Handler {
	l := p.find(name)
	if l == nil || !wake.Closed(l.ready) { // its cluster may still be starting
		return nil
	}
	return l.handler
}
