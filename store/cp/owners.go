package cp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A node checks the owner of a session or a lease before it proposes a command. That is safe because
// an owner never changes, and because an ID is the revision that created it: an ID up to the current
// revision is never given out again. A higher ID is refused, since another user may get it before the
// command is applied. The state machine checks nothing, so replicas of all releases stay equal.

// sessionOwners has the owners of the exactly-once sessions, for readers beside the state machine.
type sessionOwners struct {
	byID sync.Map

	mu     sync.Mutex
	counts map[string]int // by owner
	total  int
}

func (o *sessionOwners) add(id uint64, owner string) {
	o.byID.Store(id, owner)
	o.count(owner, 1)
}

func (o *sessionOwners) remove(id uint64, owner string) {
	o.byID.Delete(id)
	o.count(owner, -1)
}

func (o *sessionOwners) count(owner string, change int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.counts == nil {
		o.counts = make(map[string]int)
	}
	o.total += change
	if o.counts[owner] += change; o.counts[owner] == 0 {
		delete(o.counts, owner)
	}
}

func (o *sessionOwners) clear() {
	o.byID.Clear()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts, o.total = nil, 0
}

// admit returns Overloaded if the owner has as many sessions as the group has left. So one owner gets
// at most half of them, and there are always some for the next.
func (o *sessionOwners) admit(owner string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if own := o.counts[owner]; owner != "" && own > 0 && own >= maxSessions-o.total {
		return &store.Error{
			Code: store.Overloaded, RetryAfter: time.Second,
			Msg: fmt.Sprintf("%s has %d write sessions in the group, and the other %d are kept for other users", owner, own, maxSessions-o.total),
			Try: "fewer clients, and close each after use; these sessions end after an hour without writes",
		}
	}
	return nil
}

// SessionOwner returns to whom an exactly-once session belongs, or "" if it is not known. Use
// ConfirmedSessionOwner to check rights.
func (r *Replica) SessionOwner(id uint64) string {
	owner, _ := r.machine.state.owners.byID.Load(id)
	name, _ := owner.(string)
	return name
}

// ConfirmedSessionOwner returns to whom an exactly-once session belongs. The owner is "" if the session
// has ended, or belongs to nobody in particular. It returns SessionExpired if the session may still be
// opened, and NotLeader if only the leader can tell.
func (r *Replica) ConfirmedSessionOwner(ctx context.Context, id uint64) (string, error) {
	if owner, ok := r.machine.state.owners.byID.Load(id); ok {
		return owner.(string), nil
	}
	if _, err := r.leading(ctx); err != nil { // the table of a follower is empty while it installs a snapshot
		return "", err
	}
	unborn := &store.Error{Code: store.SessionExpired, Msg: fmt.Sprintf("the group has no session %d", id)}
	err := r.withRevision(ctx, id, unborn, func(*view) error { return nil })
	return r.SessionOwner(id), err
}

// LeaseOwner returns to whom a lease belongs, and the keys attached to it, which a Revoke would delete.
// The owner is "" if the lease has ended, or was granted to nobody in particular. It returns NotFound if
// the lease may still be granted.
func (r *Replica) LeaseOwner(ctx context.Context, id uint64) (owner string, keys []string, err error) {
	unborn := &store.Error{Code: store.NotFound, Msg: noLease(id).Msg}
	err = r.withRevision(ctx, id, unborn, func(v *view) error {
		b, ok, err := v.Get(v.key(keyLease, string(numberKey(id))))
		if err != nil || !ok {
			return err
		}
		l := new(logpb.Lease)
		if err := proto.Unmarshal(b, l); err != nil {
			return fmt.Errorf("%w: cp lease: %w", engine.ErrCorrupt, err)
		}
		owner = l.Owner
		prefix := v.key(keyAttached, string(numberKey(id)))
		for key := range v.Scan(prefix, v.key(keyAttached, string(numberKey(id+1))), &err) {
			keys = append(keys, string(key[len(prefix):]))
		}
		return err
	})
	return owner, keys, err
}

// withRevision calls read with a view that includes the revision. It returns unborn if the group has
// not reached that revision.
func (r *Replica) withRevision(ctx context.Context, revision uint64, unborn error, read func(*view) error) error {
	if !r.readers.enter() {
		return r.stopping()
	}
	defer r.readers.leave()
	v, err := r.wait(ctx, func(*view) bool { return true })
	if err != nil {
		return err
	}
	if v.revision < revision && !mutant.AdmitUnbornIDs {
		v.Close()
		if _, err := r.leading(ctx); err != nil {
			return err
		}
		latest, err := r.acquireView(ctx, store.Query{Level: store.Strong}, time.Now()) // a new leader may lag
		if err != nil {
			return err
		}
		if v = latest.view; v.revision < revision {
			v.Close()
			return unborn
		}
	}
	defer v.Close()
	return read(v)
}

const (
	// sessionSweep is how often the leader looks for idle sessions.
	sessionSweep = 10 * time.Minute
	// A client of an earlier release keeps an idle session, and its next write fails if the session has
	// ended. So sessionLife takes the place of sessionIdle while a group has at most fewSessions.
	sessionLife = 7 * 24 * sessionIdle
	fewSessions = maxSessions / 16
)

// closeIdleSessions closes the sessions that were idle for too long, until ctx ends. A client that uses
// such a session at the same moment gets SessionExpired, as after an eviction.
func (r *Replica) closeIdleSessions(ctx context.Context, _ *raft.Raft) {
	for sleep.For(ctx, sessionSweep) == nil {
		// Leader-proposed time advances only with entries.
		if v := r.machine.views.Load(); v == nil || v.sessions == 0 || !r.tick(ctx) {
			continue
		}
		idle, err := r.idleSessions(ctx)
		if errors.Is(err, engine.ErrCorrupt) {
			r.fail(err)
		}
		for ids := range slices.Chunk(idle, expireBatch) {
			var last <-chan outcome
			for _, id := range ids {
				last = r.enqueue(&logpb.Command{Op: logpb.Command_OP_CLOSE_SESSION, Session: id})
			}
			if last == nil || !succeeds(ctx, last) {
				break // the next sweep finds the others
			}
		}
	}
}

func (r *Replica) idleSessions(ctx context.Context) (ids []uint64, err error) {
	v, err := r.wait(ctx, func(*view) bool { return true })
	if err != nil {
		return nil, err
	}
	defer v.Close()
	limit := int64(sessionIdle)
	if v.sessions <= fewSessions {
		limit = sessionLife
	}
	for _, row := range v.Scan(v.key(keySession, ""), v.key(keySession+1, ""), &err) {
		s := new(logpb.Session)
		if err := proto.Unmarshal(row, s); err != nil {
			return nil, fmt.Errorf("%w: cp session: %w", engine.ErrCorrupt, err)
		}
		if v.leaderMS-s.LastMs >= limit {
			ids = append(ids, s.Id)
		}
	}
	return ids, err
}
