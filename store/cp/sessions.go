package cp

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

const (
	sessionSweep = 10 * time.Minute // between two searches for idle sessions
	// evictedShare is the inverse of the share of a full table that is closed beyond need. The search reads the whole
	// table, so its cost is spread over many new sessions.
	evictedShare = 256
)

// sessionTable closes the write sessions that clients have left behind. It runs on the leader, and only proposes
// the command with which a client closes a session. A client that still uses a
// closed session gets SessionExpired, and its write is not applied.
type sessionTable struct {
	janitor *janitor
	limit   int64 // Compaction.Sessions

	opening  atomic.Int64  // calls between reserve and its release
	evicting chan struct{} // held by the call that makes room
}

// reserve makes room for a new session. The caller must call release when the session was opened or refused. If no
// room could be made, the state machine refuses the session.
func (t *sessionTable) reserve(ctx context.Context) (release func()) {
	t.opening.Add(1)
	release = func() { t.opening.Add(-1) }
	if t.excess() <= 0 || !deadline.Acquire(ctx, t.evicting) {
		return release
	}
	defer func() { <-t.evicting }()
	if excess := t.excess(); excess > 0 {
		ctx, cancel := context.WithTimeout(ctx, raftgroup.EnqueueTimeout)
		defer cancel()
		t.close(ctx, func(v *kvstate.View) ([]uint64, error) { return v.SessionsToEvict(int(excess + t.limit/evictedShare)) })
	}
	return release
}

// excess returns by how many sessions the table would exceed its limit after all calls in progress.
func (t *sessionTable) excess() int64 {
	opening := t.opening.Load() // first, so that a session that is being opened counts at least once
	v := t.janitor.machine.Current()
	if v == nil {
		return 0
	}
	return int64(v.Sessions) + opening - t.limit
}

// closeIdle closes the sessions that were idle for too long, until ctx ends.
func (t *sessionTable) closeIdle(ctx context.Context) {
	for sleep.For(ctx, sessionSweep) == nil {
		// Leader-proposed time advances only with entries.
		if v := t.janitor.machine.Current(); v != nil && v.Sessions > 0 && t.janitor.tick(ctx) {
			t.close(ctx, (*kvstate.View).IdleSessions)
		}
	}
}

// close closes the sessions that choose finds in the latest state. It stops at the first failure, and leaves the others
// to a later call.
func (t *sessionTable) close(ctx context.Context, choose func(*kvstate.View) ([]uint64, error)) {
	chosen, err := t.search(choose)
	if errors.Is(err, engine.ErrCorrupt) {
		t.janitor.group.Fail(err)
	}
	for ids := range slices.Chunk(chosen, expireBatch) {
		var last <-chan outcome
		for _, id := range ids {
			last = t.janitor.proposer.enqueue(&logpb.Command{Op: logpb.Command_OP_CLOSE_SESSION, Session: id})
		}
		if last == nil || !succeeds(ctx, last) {
			return
		}
	}
}

func (t *sessionTable) search(choose func(*kvstate.View) ([]uint64, error)) ([]uint64, error) {
	machine := t.janitor.machine
	if err := machine.Enter(); err != nil {
		return nil, err
	}
	defer machine.Leave()
	v, err := machine.Latest()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return choose(v)
}
