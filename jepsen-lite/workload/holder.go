package workload

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// holder is a client that takes a new lock at short intervals, so that each restore takes some of them back. It
// records how long it believes that it holds each. Its calls name no session.
type holder struct {
	*process
	space *shard.Keyspace
	over  <-chan struct{} // closed when the load has ended
}

// Durations of a holder. A lock is released before its first renewal, which would also reveal its loss.
const (
	holdPause = 400 * time.Millisecond
	holdTime  = 15 * time.Second
	holdTTL   = time.Minute
)

// newHolder returns the process of a holder, which is a member of the first team.
func (c Config) newHolder(target Target, rec *history.Recorder, over <-chan struct{}) *process {
	p := c.newProcess(c.Clients+1, 0, target, rec)
	p.standalone = (&holder{process: p, space: &c.Keyspaces[0], over: over}).takeLocks
	return p
}

func (h *holder) takeLocks(ctx context.Context) error {
	c, err := h.open(ctx, "")
	if err != nil {
		return err
	}
	var holds sync.WaitGroup
	defer holds.Wait()
	for n := 1; ; n++ {
		select {
		case <-time.After(holdPause):
		case <-h.over:
			return nil
		}
		s := step{kind: history.Lock, space: h.space, key: fmt.Sprintf("%s-held%d", teamPrefix(0), n), ttl: holdTTL}
		id := h.invoke(s.call())
		a, saw := s.send(ctx, c, client.WithTimeout(h.timeout))
		h.complete(id, a)
		if saw.lock != nil {
			holds.Go(func() { h.hold(ctx, s.key, saw.lock) })
		}
	}
}

// hold records the time until a lock is lost or due, and releases it.
func (h *holder) hold(ctx context.Context, name string, lock *client.Lock) {
	call := step{kind: history.Hold, space: h.space, key: name}.call()
	call.Guard = lock.Fence().Revision
	id := h.invoke(call)
	select {
	case <-lock.Lost():
	case <-time.After(holdTime):
	case <-h.over:
	}
	h.rec.Complete(id, history.Answer{Outcome: store.OK, Server: history.Server{Group: groupName(h.space, h.space.Shard(name))}})

	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	id = h.invoke(step{kind: history.Unlock, space: h.space, key: name}.call())
	h.rec.Complete(id, answer(store.Proof{}, lock.Unlock(ctx)))
}

func (h *holder) invoke(c history.Call) (id int64) {
	c.Process = h.id
	return h.rec.Invoke(c)
}
