package cp

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// Deps returns the entries of other groups on which the group's writes depend, as far as this
// replica knows.
func (r *Replica) Deps() token.Deps {
	if v := r.machine.Current(); v != nil {
		return v.Deps
	}
	return token.Deps{}
}

// Holds reports whether this replica's state includes what the entry names. It returns false for an
// entry from before a restore.
func (r *Replica) Holds(e store.Entry) bool {
	s, err := seenIn(e)
	v := r.machine.Current()
	return err == nil && v != nil && s.epoch == v.Epoch && s.revision <= v.Revision
}

// Await waits until this replica holds what the entry names, or the group was restored since. It
// returns SessionUnreachable if ctx ends first.
func (r *Replica) Await(ctx context.Context, e store.Entry) error {
	after, err := seenIn(e)
	if err != nil {
		return err
	}
	if err := r.group.AwaitStart(ctx); err != nil {
		return err
	}
	if _, err := r.machine.Await(ctx, after.reachedBy); err != nil {
		return r.applyError(ctx, store.Query{}, time.Time{}, 0, after, err)
	}
	return nil
}

// Holding compares the state with an entry. It returns false if the replica does not serve.
func (r *Replica) Holding(e store.Entry) (token.Holding, bool) {
	v := r.machine.Current()
	if v == nil || !r.fresh.ready() {
		return token.Holding{}, false
	}
	h := token.Holding{Current: v.Entry}
	s, err := seenIn(e)
	if h.Lost = err != nil || s.check(v) != nil; h.Lost || !s.reachedBy(v) {
		h.Lacks = e
	}
	return h, true
}

// Replace removes the dependencies in old and adds those in by, so that no reader sees a state that
// has neither. It returns TooLarge if the result might exceed the limits, and NotLeader on a follower.
func (r *Replica) Replace(ctx context.Context, old, by token.Deps) error {
	if err := r.group.CheckLeader(ctx); err != nil {
		return r.opError(err, "settle")
	}
	// Replicas apply an entry as a whole.
	p := newPending(ctx, &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{}, Deps: by.Encode()})
	p.before, p.ownEntry = &logpb.Command{Op: logpb.Command_OP_SETTLE, Deps: old.Encode()}, true
	err := r.reserve(ctx, p, old)
	if err == nil {
		_, err = r.proposer.await(ctx, p)
	}
	return r.opError(err, "settle")
}

// reservations holds the dependencies of commands that are not applied yet. With them the leader
// refuses a command that might exceed the limits before it is in the log. The state machine would keep
// its refusal as the answer to the request's number.
type reservations struct {
	mu     sync.Mutex
	list   []reservation
	joined token.Deps // covers list, and may cover more
}

type reservation struct {
	command *pending
	deps    token.Deps
}

func (r reservation) ended() bool { return r.command.stage.Load() >= abandoned }

// reserve reserves room for the dependencies of p, which removes those in freed. It returns TooLarge
// if there is none.
func (r *Replica) reserve(ctx context.Context, p *pending, freed token.Deps) error {
	d, err := token.DecodeDeps(p.command.Deps)
	if err != nil {
		return err
	}
	// Entries of earlier leaders have no reservations, so the state must include them.
	term := r.group.Term()
	if _, err := r.machine.Await(ctx, func(v *kvstate.View) bool { return v.Term >= term }); err != nil {
		return err
	}
	p.deps = d.Without(r.cfg.Group)
	p.command.ManyGroups = true
	return r.room.add(p, p.deps, func() token.Deps { return r.Deps().Beyond(freed) })
}

// joinDeps moves the dependencies of several commands into one empty transaction in front of them. Each replica
// then joins them once. The group also notes those of a command that fails.
func joinDeps(batch []*pending) {
	var all []token.Deps
	for _, c := range batch {
		if !c.deps.Empty() {
			all = append(all, c.deps)
		}
	}
	if len(all) < 2 {
		return
	}
	for _, c := range batch {
		if !c.deps.Empty() {
			c.command.Deps, c.command.ManyGroups = nil, false
		}
	}
	batch[0].before = &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{}, Deps: token.JoinAll(all).Encode(), ManyGroups: true}
}

// add reserves room for d until p has ended. inState returns the dependencies that the state will keep.
func (room *reservations) add(p *pending, d token.Deps, inState func() token.Deps) error {
	room.mu.Lock()
	defer room.mu.Unlock()
	for len(room.list) > 0 && room.list[0].ended() {
		room.list[0], room.list = reservation{}, room.list[1:]
	}
	// The state is read after the list, so that it includes the commands that have left the list.
	joined := room.joined.Join(d)
	if len(room.list) == 0 || inState().Join(joined).CheckLimits(true) != nil {
		room.list, room.joined = slices.DeleteFunc(room.list, reservation.ended), token.Deps{}
		for _, other := range room.list {
			room.joined = room.joined.Join(other.deps)
		}
		joined = room.joined.Join(d)
		if err := inState().Join(joined).CheckLimits(true); err != nil {
			return err
		}
	}
	room.list, room.joined = append(room.list, reservation{p, d}), joined
	return nil
}

// Settle removes dependencies of the group that need no waiting any more: all members of the other
// groups have the entries, or none has them any more. It does nothing if this replica is not the
// leader.
func (r *Replica) Settle(ctx context.Context, settled token.Deps) error {
	if !r.group.Leads() {
		return nil
	}
	_, err := r.proposer.submit(ctx, &logpb.Command{Op: logpb.Command_OP_SETTLE, Deps: settled.Encode()})
	return r.opError(err, "settle")
}

// Settled returns the entry up to which readers of the group need not wait for anything. Every
// member has it on disk, including members without a vote, so a read from any of them shows it from
// now on. Only a leader can determine this, and only if all members answer. If they do not, it
// returns the beginning of the current epoch, because no member shows data from before a restore
// any more.
//
// The leader may not know a member that a later leader has added. But each member that it knows has
// reported that it was at no later term when it had the entry on disk, so it had not voted for a
// later leader. A member that was added afterwards serves reads only once it has proved that its
// state is fresh, and such a state includes the entry.
func (r *Replica) Settled(ctx context.Context, _ store.Entry, _ time.Duration) (store.Entry, error) {
	entry, err := r.settled(ctx)
	if v := r.machine.Current(); err != nil && r.group.Leads() && v != nil && v.Epoch > 0 {
		return kvstate.EntryOf(v.Epoch, 1), nil
	}
	return entry, r.opError(err, "settled")
}

func (r *Replica) settled(ctx context.Context) (store.Entry, error) {
	if err := r.group.CheckLeader(ctx); err != nil {
		return nil, err
	}
	v := r.machine.Current()
	if v == nil {
		return nil, r.stopping()
	}
	if err := r.group.AwaitSynced(ctx, v.Index); err != nil {
		return nil, err
	}
	return kvstate.EntryOf(v.Epoch, v.Revision), nil
}
