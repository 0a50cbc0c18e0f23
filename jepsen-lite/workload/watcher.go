package workload

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// watcher is a client that only watches one group. Each watch resumes where the last one ended, at a changing
// node. If an ap group no longer keeps the changes after that point, or a group was restored, the
// watcher scans the current data and watches from there.
type watcher struct {
	*process
	space  *shard.Keyspace
	shard  uint32
	only   []client.Option // selects the shard if the prefix does not
	prefix string
	over   <-chan struct{} // closed when the load has ended

	next  uint64 // cp: the first revision not received yet
	since string // ap: token that covers all received changes; "" if none
	lost  bool   // the changes after next or since are no longer kept
}

// Durations of a watcher.
const (
	watchTurn  = 200 * time.Millisecond // per wait for a change
	watchLeast = 2 * time.Second        // per watch
	watchMost  = 15 * time.Second
	watchTail  = 3 * time.Second // duration of the last watch, after the load
	watchRest  = 100 * time.Millisecond
)

// watchPage is the page size of the scan after a gap.
const watchPage = 256

// TakesWatches reports whether Config.Watches may be set for a workload.
func TakesWatches(workload string) bool {
	return workload == "watch" || workload == "ap-watch" || workload == "lock"
}

// crowdPrefixes is the number of different prefixes that the watchers of a crowd have.
const crowdPrefixes = 20

// newCrowd returns the watchers that share a client. They watch prefixes of about half of the first team's
// keys, some of which overlap. So their stream skips many writes, and watches join and leave it all the time.
func (c Config) newCrowd(target Target, rec *history.Recorder, over <-chan struct{}) []*process {
	crowd, shared := make([]*process, c.Watches), &sharedClient{name: "watches"}
	for i := range crowd {
		p := c.newProcess(c.Clients+2+i, 0, target, rec) // the holder comes before
		p.rng, p.shared = c.random("watcher "+strconv.Itoa(i)), shared
		p.standalone = c.watchTask(p, &c.Keyspaces[0], c.keyNames(0).ordinary(1+2*(i%crowdPrefixes)), over)
		crowd[i] = p
	}
	return crowd
}

// watchTask returns the task of a process that runs one watch of a prefix after another. The last one begins when
// the load has ended.
func (c Config) watchTask(p *process, space *shard.Keyspace, prefix string, over <-chan struct{}) func(context.Context) error {
	w := &watcher{process: p, space: space, shard: space.Shard(prefix), prefix: prefix, over: over, next: c.Unwatched + 1}
	if c.Unwatched > 0 && space.Groups > 1 {
		w.next = 0 // Unwatched is a revision of only one of the groups
	}
	turn := w.turn
	if len(space.Shards(prefix)) > 1 {
		turn = (&wideWatcher{template: *w}).turn
	}
	return func(ctx context.Context) (err error) {
		for ended := false; !ended && ctx.Err() == nil && err == nil; {
			ended = wake.Closed(over)
			err = turn(ctx, ended)
		}
		return err
	}
}

// turn runs one watch, after a scan if one is due.
func (w *watcher) turn(ctx context.Context, last bool) error {
	c, err := w.client(ctx)
	if err == nil && w.lost {
		err = w.read(ctx, c)
	}
	if err == nil && (w.lost || !w.watchOnce(ctx, c, last)) {
		_ = sleep.For(ctx, watchRest)
	}
	return err
}

func (w *watcher) group() store.GroupID {
	return store.GroupID{Keyspace: cmp.Or(w.newID, w.space.ID), Shard: w.shard}
}

func (w *watcher) client(ctx context.Context) (*client.Client, error) {
	if w.shared != nil {
		return w.shared.client, nil
	}
	return w.open(ctx, w.chooseNode())
}

func (w *watcher) complete(id int64, a history.Answer) {
	a.Group = cmp.Or(a.Group, groupName(w.space, w.shard))
	w.process.complete(id, a)
}

// read scans the current data, from which the next watch resumes.
func (w *watcher) read(ctx context.Context, c *client.Client) error {
	if w.recovers || w.lossy { // the position may name writes that were taken back or lost
		w.since = ""
		w.beginSession()
	}
	session, err := c.ResumeSession(w.since)
	if err != nil {
		return err
	}
	s := step{kind: history.Scan, space: w.space, key: w.prefix, level: store.Causal, page: watchPage}
	if w.space.Mode == store.CP {
		s.level = store.Strong
	}
	id := w.invokeAt("", s.call())
	a, _ := s.scan(ctx, c.Keyspace(w.space.Name), append(w.only, client.In(session), client.WithTimeout(w.timeout)))
	w.complete(id, a)
	switch {
	case a.Outcome != store.OK:
	case w.space.Mode == store.CP:
		w.next, w.lost = *a.Revision+1, false
	default:
		group, _ := store.ParseGroupID(a.Group)
		w.since, w.newID, w.lost = session.Token(), group.Keyspace, false
	}
	return nil
}

// watchOnce runs and records one watch. If last is set, the watch goes on for watchTail, to receive
// changes that are still in transit. It reports whether the watch ended without an error.
func (w *watcher) watchOnce(ctx context.Context, c *client.Client, last bool) bool {
	id := w.invokeAt("", w.call())
	var group string // of the last change
	err := w.follow(ctx, c, last, func(change client.Change) { w.recordChange(id, change); group = change.Group.String() }, w.only...)
	a := answer(store.Proof{}, err)
	if w.migrates {
		a.Group = group
	}
	w.lost = w.losesPosition(a.Code)
	w.complete(id, a)
	return err == nil
}

// losesPosition reports whether the manual tells an application to scan again after a watch has failed with a code,
// and the run can cause that. After any other error the watch must be able to resume.
func (w *watcher) losesPosition(code store.Code) bool {
	switch code {
	case store.Compacted:
		return w.space.Mode == store.AP || w.recovers || w.migrates
	case store.NoSuchKeyspace, store.TokenMismatch:
		return w.space.Mode == store.AP && w.recovers
	case store.WritesLost:
		return w.space.Mode == store.AP && (w.recovers || w.lossy)
	}
	return false
}

// call returns the next watch as the history records it.
func (w *watcher) call() history.Call {
	call := history.Call{
		Kind: history.Watch, Keyspace: w.space.Name, Mode: w.space.Mode.String(),
		Span: history.Span{Prefix: w.prefix, From: w.next},
	}
	if w.space.Mode == store.AP {
		call.Conflict = w.space.Policy.String()
	}
	if w.since != "" {
		call.From, call.Since = 0, vectorOf(w.since, w.group())
	}
	return call
}

// follow begins a watch, and passes its changes to record until it is time to move to another node. If the watch
// ends before, it returns the error.
func (w *watcher) follow(ctx context.Context, c *client.Client, last bool, record func(client.Change), opts ...client.Option) error {
	q := store.WatchQuery{Prefix: w.prefix, From: w.next}
	opts = append(opts, client.Progress(), client.WithTimeout(w.timeout))
	if w.since != "" {
		q.From, opts = 0, append(opts, client.Since(w.since))
	}
	watch, err := c.Keyspace(w.space.Name).Watch(ctx, q, opts...)
	if err != nil {
		return err
	}
	defer watch.Close()
	hold := watchLeast + time.Duration(w.rng.Int64N(int64(watchMost-watchLeast)))
	over := w.over
	if last {
		hold, over = watchTail, nil
	}
	until := time.Now().Add(hold)
	for time.Now().Before(until) && ctx.Err() == nil && !wake.Closed(over) {
		turn, end := context.WithTimeout(ctx, watchTurn)
		change, err := watch.Next(turn)
		waited := turn.Err() != nil
		end()
		switch {
		case err == nil:
			record(change)
		case !waited:
			return err
		}
	}
	return nil
}

func (w *watcher) recordChange(id int64, c client.Change) {
	change := history.Change{Revision: c.Revision}
	for _, e := range c.Events {
		change.Events = append(change.Events, history.Changed{
			Key: e.Key, Value: string(e.Value), Deleted: e.Deleted, Expired: e.Expired, Replaced: e.Replaced,
			Dot: e.Dot, Values: texts(e.Values),
		})
	}
	if w.space.Mode == store.AP {
		w.since, w.newID = c.Resume, c.Group.Keyspace
		change.Vector = vectorOf(w.since, c.Group)
	}
	w.rec.Change(id, change)
	w.next = max(w.next, c.Revision+1)
}
