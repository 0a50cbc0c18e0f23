package watch

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Options describes a watch.
type Options struct {
	Keyspace *shard.Keyspace
	Query    store.WatchQuery // selects the keys; the Start of each group replaces From
	Session  Session          // Consume adds the updates to it

	Progress       bool          // progress notices signal Ready, too
	NoticeInterval time.Duration // the least time between two such signals

	Memory protocol.WatchMemory // see memory.go; may be nil
}

// Start is the position in one group after which a watch starts. The watcher takes over the sessions.
type Start struct {
	Group    store.GroupID
	Revision uint64  // ap: the number of writes that Since covers
	Seen     Session // a replica must hold this to serve the watch
	Since    Session // ap: covers the writes that the watch skips; nil on cp
}

// Watcher collects the updates of one watch. Call Add for each group, and then either Run or Abort. After Run,
// one goroutine calls Take, Consume and Revision.
type Watcher struct {
	manager *Manager
	opts    Options
	inbox   *inbox
	resume  Session // ap: covers the start of each group, and all that was consumed; nil on cp
	running sync.WaitGroup
	charged int64 // bytes in Options.Memory for the last result of Take

	revisions map[uint32]uint64      // ap: the last result of Revision, by shard
	observed  map[uint32]observation // ap: the last result of foldClosed, by shard

	mu     sync.Mutex // orders concurrent calls of Add
	groups []*groupWatcher
}

// NewWatcher returns a watcher without groups.
func (m *Manager) NewWatcher(opts Options) *Watcher {
	return &Watcher{manager: m, opts: opts, inbox: newInbox(opts.Progress, opts.NoticeInterval)}
}

// Add establishes the watch of one group. ctx limits that, and life how long the watch goes on. The first update
// of the group is a progress notice with start.Revision. Calls of Add may be concurrent.
func (w *Watcher) Add(life, ctx context.Context, start Start) error {
	g := newGroupWatcher(w.manager, w.opts, start, w.inbox)
	w.mu.Lock()
	w.groups = append(w.groups, g)
	w.mu.Unlock()
	w.inbox.put(&Update{Group: start.Group, Revision: start.Revision})
	return g.connect(life, ctx)
}

// Abort releases the streams and subscriptions of a watcher that does not run.
func (w *Watcher) Abort() {
	for _, g := range w.groups {
		g.close()
	}
}

// Run starts the goroutines that fill the inbox until life ends. If it returns an error, it has called Abort.
func (w *Watcher) Run(life context.Context) error {
	cfg := &w.manager.cfg
	if w.opts.Keyspace.Mode == store.AP {
		w.resume, w.revisions, w.observed = cfg.Client.NewSession(), make(map[uint32]uint64), make(map[uint32]observation)
		for _, g := range w.groups {
			if err := w.resume.Join(g.cursor.since.Token()); err != nil {
				w.Abort()
				return err
			}
		}
	}
	context.AfterFunc(life, w.inbox.signal)
	for _, g := range w.groups {
		cfg.Tasks.GoLoop(&w.running, func() { g.run(life) })
	}
	return nil
}

// Wait waits until the goroutines of Run have ended.
func (w *Watcher) Wait() { w.running.Wait() }

// Ready returns a channel that receives when Take may have something new, or when life has ended. Wait for it
// only after Take has returned nothing.
func (w *Watcher) Ready() <-chan struct{} { return w.inbox.ready }

// Take returns the report of an outage, after which the watch goes on, or else the next update. Both are nil if
// there is neither. It does not wait.
func (w *Watcher) Take() (u *Update, outage error) {
	if w.charged > 0 {
		w.opts.Memory.Release(w.charged)
		w.charged = 0
	}
	for {
		u, outage = w.inbox.take()
		if u == nil {
			return nil, outage
		}
		if !u.rewound {
			w.charged = u.charged
			return u, nil
		}
		delete(w.observed, u.Group.Shard)
	}
}

// Consume adds an update from Take to the session of the watch. On ap it returns the token from which another
// watch continues after the update.
func (w *Watcher) Consume(u *Update) (resume string, err error) {
	cfg := &w.manager.cfg
	if err := u.addTo(cfg, w.opts.Session); err != nil {
		return "", err
	}
	if w.resume == nil {
		return "", nil
	}
	switch w.observed[u.Group.Shard], err = foldClosed(w.opts.Session, w.observed[u.Group.Shard], u); {
	case err != nil:
		return "", err
	case len(w.groups) == 1 && len(u.Entry) > 0:
		return u.resumeToken(cfg)
	default:
		return resumeAfter(cfg, w.resume, u)
	}
}

// Revision returns the revision that the application gets with an update from Take. On ap it keeps growing when a
// cursor moves back to its checkpoint, because a client with Config.At drops changes with an old revision.
func (w *Watcher) Revision(u *Update) uint64 {
	if w.revisions == nil {
		return u.Revision
	}
	last, started := w.revisions[u.Group.Shard]
	if !started { // the first notice has the client's estimate, and all others the count of a node
		w.revisions[u.Group.Shard] = 0
		return u.Revision
	}
	if !u.isNotice() {
		last++
	}
	w.revisions[u.Group.Shard] = max(last, u.Revision)
	return max(last, u.Revision)
}
