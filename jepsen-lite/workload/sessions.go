package workload

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// namedSessions is the workload whose sessions pass from a watch, a scan or a count to other keyspaces.
const namedSessions = "named-sessions"

// The values of history.Call.Via.
const (
	viaWatch = "watch"
	viaScan  = "scan"
	viaCount = "count"
)

const (
	// sessionLife is how long a short session lasts at least. A checker keeps a clock for each session.
	sessionLife = time.Second
	// After faults that lose writes, the load pauses until the groups must have forgotten those, and then
	// goes on for a while.
	lossPause, afterPause = 31 * time.Second, 6 * time.Second
)

// requests is threads for an application that learns of a reply by a watch, a scan or a count, and then
// reads the post in another keyspace.
type requests struct {
	*threads
	shortLived bool      // requests begin new sessions
	began      time.Time // when the last of these began
}

func (r *requests) next() step {
	if s, ok := r.queued.pop(); ok {
		return s
	}
	rng, keys := r.spaces[0].rng, r.spaces[0].keys
	i := rng.IntN(len(r.spaces))
	replies, posts := r.spaces[i], r.spaces[(i+1)%len(r.spaces)]
	reply := keys.pick()
	post := "post-" + reply
	renew := r.shortLived && time.Since(r.began) >= sessionLife
	n := rng.IntN(100)
	if !renew && n < 55 {
		r.queued = append(r.queued, replies.put(reply))
		return posts.put(post)
	}
	r.queued = append(r.queued, posts.get(post, store.Causal))
	if !renew && n < 90 {
		return replies.get(reply, store.Causal)
	}
	if rng.IntN(2) == 0 { // a count asks all groups whether they can serve the session
		all := posts.get(post, store.Causal)
		all.via = viaCount
		r.queued = append(r.queued, all)
	}
	s := replies.get(reply, store.Causal)
	s.via = []string{viaWatch, viaWatch, viaWatch, viaScan, viaCount}[rng.IntN(5)]
	s.allGroups = rng.IntN(3) == 0
	if s.newSession = renew; renew {
		r.began = time.Now()
	}
	return s
}

// getVia reads the key of the step in the way that its via names. A scan and a watch show the key themselves.
// After a count, and after a watch that has seen no change of the key in time, a get does.
func (s step) getVia(ctx context.Context, k *client.Keyspace, opts []client.Option) (history.Answer, observation) {
	var page store.Page
	var shown bool
	var err error
	switch q := (store.Query{Prefix: s.key, Level: s.level}); s.via {
	case viaWatch:
		page, shown, err = s.awaitChange(ctx, k, s.timeout/2, opts)
	case viaScan:
		page, shown, err = s.findInScan(ctx, k, q, opts)
	default:
		_, err = k.Count(ctx, q, opts...)
	}
	if !shown && err == nil {
		return s.read(k.Read(ctx, s.query(), opts...))
	}
	a, _ := s.read(page, err)
	if err == nil {
		a.Group = page.Proof.Group.String()
	}
	return a, observation{} // it has no context for a write
}

// awaitChange returns the key as its next change leaves it. It returns false if there is none within wait.
func (s step) awaitChange(ctx context.Context, k *client.Keyspace, wait time.Duration, opts []client.Option) (store.Page, bool, error) {
	q := store.WatchQuery{Key: s.key}
	if s.allGroups {
		q = store.WatchQuery{Prefix: s.key}
	}
	w, err := k.Watch(ctx, q, opts...)
	if err != nil {
		return store.Page{}, false, err
	}
	defer w.Close()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		c, err := w.Next(ctx)
		if err != nil && ctx.Err() != nil {
			return store.Page{}, false, nil
		}
		if err != nil {
			return store.Page{}, false, err
		}
		if e := c.Events[0]; e.Key == s.key && !e.Deleted {
			return pageOf(c.Group, e.Value, c.Revision), true, nil
		}
	}
}

// findInScan returns the key as a scan of all groups shows it. It returns false if the key is absent.
func (s step) findInScan(ctx context.Context, k *client.Keyspace, q store.Query, opts []client.Option) (store.Page, bool, error) {
	for item, err := range k.Scan(ctx, q, opts...) {
		if err != nil || item.Key == s.key {
			return pageOf(item.Proof.Group, item.Value, item.Revision), err == nil, err
		}
	}
	return store.Page{}, false, nil
}

func pageOf(group store.GroupID, value []byte, revision uint64) store.Page {
	return store.Page{Items: []store.Item{{Values: [][]byte{value}, Revision: revision}}, Proof: store.Proof{Group: group}}
}

// newLongWatches returns a process for each keyspace and each shared client of the given processes. It keeps
// a watch of its team's keys open, so that the streams of the client are older than the sessions.
func (c Config) newLongWatches(processes []*process, over <-chan struct{}) (watches []*process) {
	if c.Workload != namedSessions {
		return nil
	}
	done := map[*sharedClient]bool{}
	for i, p := range processes {
		if done[p.shared] {
			continue
		}
		done[p.shared] = true
		for _, space := range c.Keyspaces {
			watches = append(watches, &process{id: p.id, shared: p.shared, standalone: func(ctx context.Context) error {
				keepWatching(ctx, p.shared.client, space, teamPrefix(i%c.teams()), over)
				return nil
			}})
		}
	}
	return watches
}

// keepWatching takes the changes of a prefix until over is closed, and begins again after an error.
func keepWatching(ctx context.Context, c *client.Client, space shard.Keyspace, prefix string, over <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-over
		cancel()
	}()
	for ctx.Err() == nil {
		w, err := c.Keyspace(space.Name).Watch(ctx, store.WatchQuery{Prefix: prefix}, client.In(c.NewSession()))
		if err == nil {
			for err == nil || store.AsError(err).Retryable() && ctx.Err() == nil {
				_, err = w.Next(ctx)
			}
			w.Close()
		}
		_ = sleep.For(ctx, time.Second)
	}
}

// sendLateTicks sends more ticks long after the last fault, if the workload shows whether new sessions are
// still refused for a loss. It returns how many were dropped.
func (c Config) sendLateTicks(ctx context.Context, ticks chan<- struct{}) (dropped int) {
	if c.Workload != namedSessions || !c.Lossy && !c.Recovers || sleep.For(ctx, lossPause) != nil {
		return 0
	}
	c.Duration = afterPause
	return c.sendTicks(ctx, ticks)
}
