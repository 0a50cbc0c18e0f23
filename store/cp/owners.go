package cp

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// A node checks the owner of a session or a lease before it proposes a command. That is safe because
// an owner never changes, and because an ID is the revision that created it: an ID up to the current
// revision is never given out again. A higher ID is refused, since another user may get it before the
// command is applied. The state machine checks nothing, so replicas of all releases stay equal.

// SessionOwner returns to whom an exactly-once session belongs, or "" if it is not known. Use
// ConfirmedSessionOwner to check rights.
func (r *Replica) SessionOwner(id uint64) string {
	owner, _ := r.machine.SessionOwner(id)
	return owner
}

// ConfirmedSessionOwner returns to whom an exactly-once session belongs. The owner is "" if the session
// has ended, or belongs to nobody in particular. It returns SessionExpired if the session may still be
// opened, and NotLeader if only the leader can tell.
func (r *Replica) ConfirmedSessionOwner(ctx context.Context, id uint64) (string, error) {
	if owner, ok := r.machine.SessionOwner(id); ok {
		return owner, nil
	}
	if err := r.group.CheckLeader(ctx); err != nil { // the table of a follower is empty while it installs a snapshot
		return "", err
	}
	unborn := &store.Error{Code: store.SessionExpired, Msg: fmt.Sprintf("the group has no session %d", id)}
	err := r.withRevision(ctx, id, unborn, func(*kvstate.View) error { return nil })
	return r.SessionOwner(id), err
}

// LeaseOwner returns to whom a lease belongs, and the keys attached to it, which a Revoke would delete.
// The owner is "" if the lease has ended, or was granted to nobody in particular. It returns NotFound if
// the lease may still be granted.
func (r *Replica) LeaseOwner(ctx context.Context, id uint64) (owner string, keys []string, err error) {
	err = r.withRevision(ctx, id, kvstate.NoLease(id), func(v *kvstate.View) (err error) {
		owner, keys, err = v.Lease(id)
		return err
	})
	return owner, keys, err
}

// withRevision calls read with a view that includes the revision. It returns unborn if the group has
// not reached that revision.
func (r *Replica) withRevision(ctx context.Context, revision uint64, unborn error, read func(*kvstate.View) error) error {
	if err := r.machine.Enter(); err != nil {
		return err
	}
	defer r.machine.Leave()
	v, err := r.machine.Latest(ctx)
	if err != nil {
		return err
	}
	if v.Revision < revision && !mutant.AdmitUnbornIDs {
		v.Close()
		if err := r.group.CheckLeader(ctx); err != nil {
			return err
		}
		latest, err := r.acquireView(ctx, store.Query{Level: store.Strong}, time.Now()) // a new leader may lag
		if err != nil {
			return err
		}
		if v = latest.View; v.Revision < revision {
			v.Close()
			return unborn
		}
	}
	defer v.Close()
	return read(v)
}
