package client

import (
	"context"
	"sync"
)

// turns lets the updates of a contended key take turns within a client. Otherwise all but one of them would
// fail in each round, and an unlucky one in many rounds.
type turns struct {
	mu    sync.Mutex
	byKey map[turnKey]*turn
}

type turnKey struct{ keyspace, key string }

// turn is the queue of one key. It exists while an update holds it or waits for it.
type turn struct {
	held  chan struct{} // has room for one; its senders are served in order
	users int
}

// contended reports whether updates of the key take turns at present.
func (ts *turns) contended(key turnKey) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.byKey[key] != nil
}

// take waits for the turn of the caller, who must then call release. It returns nil if ctx ends first.
func (ts *turns) take(ctx context.Context, key turnKey) (release func()) {
	ts.mu.Lock()
	t := ts.byKey[key]
	if t == nil {
		if ts.byKey == nil {
			ts.byKey = make(map[turnKey]*turn)
		}
		t = &turn{held: make(chan struct{}, 1)}
		ts.byKey[key] = t
	}
	t.users++
	ts.mu.Unlock()
	select {
	case t.held <- struct{}{}:
		return func() {
			<-t.held
			ts.leave(key, t)
		}
	case <-ctx.Done():
		ts.leave(key, t)
		return nil
	}
}

func (ts *turns) leave(key turnKey, t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.users--; t.users == 0 {
		delete(ts.byKey, key)
	}
}
