package cp

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// The state records on which entries of other groups the group's writes depend, and every answer
// contains these dependencies. They change only by log entries, so they are the same on all
// replicas, and Raft's snapshots include them. They are empty after a restore, because the saved
// snapshot may be from another cluster with other groups.

// setDeps sets the dependencies of the state's writes to d.
func (s *state) setDeps(d token.Deps) {
	s.deps, s.meta.Deps = d, d.Encode()
}

// joinDeps returns the state's dependencies with those of a command, or the answer to a command
// that must not be applied.
func (t *tx) joinDeps(c *logpb.Command) (token.Deps, *logpb.Answer) {
	d, err := token.DecodeDeps(c.Deps)
	if err != nil {
		t.err = fmt.Errorf("cp: the dependencies of a command: %w", err)
		return t.s.deps, &logpb.Answer{}
	}
	joined := t.s.deps.Join(d.Without(t.s.group))
	if err := joined.Check(); err != nil {
		e := store.AsError(err)
		return t.s.deps, &logpb.Answer{Code: string(e.Code), Msg: e.Msg, Revision: t.s.meta.Revision}
	}
	return joined, nil
}

// settle removes dependencies that no reader needs to wait for any more.
func (t *tx) settle(c *logpb.Command) *logpb.Answer {
	d, err := token.DecodeDeps(c.Deps)
	if err != nil {
		t.err = fmt.Errorf("cp: the dependencies that are settled: %w", err)
	}
	t.s.setDeps(t.s.deps.Beyond(d))
	return &logpb.Answer{Revision: t.s.meta.Revision}
}

// Deps returns the entries of other groups on which the group's writes depend, as far as this
// replica knows.
func (r *Replica) Deps() token.Deps {
	if v := r.machine.views.Load(); v != nil {
		return v.deps
	}
	return token.Deps{}
}

// Holds reports whether this replica's state includes what the entry names. It returns false for an
// entry from before a restore.
func (r *Replica) Holds(e store.Entry) bool {
	s, err := seenIn(e)
	v := r.machine.views.Load()
	return err == nil && v != nil && s.epoch == v.epoch && s.revision <= v.revision
}

// Await waits until this replica holds what the entry names, or the group was restored since. It
// returns SessionUnreachable if ctx ends first.
func (r *Replica) Await(ctx context.Context, e store.Entry) error {
	after, err := seenIn(e)
	if err != nil {
		return err
	}
	if _, err := r.awaitRaft(ctx); err != nil {
		return err
	}
	v, err := r.wait(ctx, after.reachedBy)
	if err != nil {
		return r.applyError(ctx, store.Query{}, time.Time{}, 0, after, err)
	}
	v.Close()
	return nil
}

// Holding compares the state with an entry. It returns false if the replica does not serve.
func (r *Replica) Holding(e store.Entry) (token.Holding, bool) {
	v := r.machine.views.Load()
	if v == nil || !r.caughtUp.happened() {
		return token.Holding{}, false
	}
	h := token.Holding{Current: v.entry}
	s, err := seenIn(e)
	if h.Lost = err != nil || s.check(v) != nil; h.Lost || !s.reachedBy(v) {
		h.Lacks = e
	}
	return h, true
}

// Replace removes the dependencies in old and adds those in by, so that no reader sees a state that
// has neither. It returns TooLarge if the result might exceed the limits, and NotLeader on a follower.
func (r *Replica) Replace(ctx context.Context, old, by token.Deps) error {
	ra, err := r.leading(ctx)
	if err != nil {
		return r.opError(err, "settle")
	}
	// Replicas of every release know these two commands, and apply an entry as a whole.
	p := newPending(ctx, &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{}, Deps: by.Encode()})
	p.before, p.ownEntry = &logpb.Command{Op: logpb.Command_OP_SETTLE, Deps: old.Encode()}, true
	if err = r.reserve(ctx, ra, p, old); err == nil {
		_, err = r.await(ctx, p)
	}
	if err != nil {
		return r.opError(err, "settle")
	}
	return nil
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
func (r *Replica) reserve(ctx context.Context, ra *raft.Raft, p *pending, freed token.Deps) error {
	d, err := token.DecodeDeps(p.command.Deps)
	if err != nil {
		return err
	}
	d = d.Without(r.cfg.Group)
	// Entries of earlier leaders have no reservations, so the state must include them.
	term := ra.CurrentTerm()
	v, err := r.wait(ctx, func(v *view) bool { return v.term >= term })
	if err != nil {
		return err
	}
	v.Close()
	room := &r.room
	room.mu.Lock()
	defer room.mu.Unlock()
	for len(room.list) > 0 && room.list[0].ended() {
		room.list[0], room.list = reservation{}, room.list[1:]
	}
	// The state is read after the list, so that it includes the commands that have left the list.
	joined := room.joined.Join(d)
	if len(room.list) == 0 || r.Deps().Beyond(freed).Join(joined).Check() != nil {
		room.list, room.joined = slices.DeleteFunc(room.list, reservation.ended), token.Deps{}
		for _, other := range room.list {
			room.joined = room.joined.Join(other.deps)
		}
		joined = room.joined.Join(d)
		if err := r.Deps().Beyond(freed).Join(joined).Check(); err != nil {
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
	ra := r.raft.Load()
	if ra == nil || ra.State() != raft.Leader {
		return nil
	}
	_, err := r.submit(ctx, &logpb.Command{Op: logpb.Command_OP_SETTLE, Deps: settled.Encode()})
	if err != nil {
		return r.opError(err, "settle")
	}
	return nil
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
	if ra, v := r.raft.Load(), r.machine.views.Load(); err != nil && ra != nil && ra.State() == raft.Leader && v != nil && v.epoch > 0 {
		return entryOf(v.epoch, 1), nil
	}
	if err != nil {
		return nil, r.opError(err, "settled")
	}
	return entry, nil
}

func (r *Replica) settled(ctx context.Context) (store.Entry, error) {
	ra, err := r.leading(ctx)
	if err != nil {
		return nil, err
	}
	term, conf := ra.CurrentTerm(), r.confs.latest()
	v := r.machine.views.Load()
	if v == nil {
		return nil, r.stopping()
	}
	held := make(chan error, len(conf.servers))
	for _, s := range conf.servers {
		go func() { held <- r.hasSynced(ctx, string(s.ID), v.index, term) }()
	}
	for range conf.servers {
		if failed := <-held; err == nil {
			err = failed
		}
	}
	if err != nil {
		return nil, err
	}
	if ra.State() != raft.Leader || ra.CurrentTerm() != term || !slices.Equal(r.confs.latest().servers, conf.servers) {
		return nil, &store.Error{Code: store.Unavailable, Msg: "leadership or membership changed meanwhile"}
	}
	return entryOf(v.epoch, v.revision), nil
}

// hasSynced waits until a member has the log up to an index on disk. It returns nil if the member
// was at no later term then.
func (r *Replica) hasSynced(ctx context.Context, node string, index, term uint64) error {
	if node == r.cfg.Node {
		return r.cfg.Engine.Sync()
	}
	resp, err := r.call(ctx, node, &logpb.CPRequest{Kind: &logpb.CPRequest_Applied{Applied: &logpb.AppliedRequest{Index: index, Synced: true}}})
	switch a := resp.GetApplied(); {
	case err != nil:
		return err
	case a == nil || a.Index < index || a.Term == 0:
		return fmt.Errorf("cp: %s answered a question for what it has on disk with something else", node)
	case a.Term > term:
		return &store.Error{Code: store.NotLeader, Msg: fmt.Sprintf("%s is at term %d, this leader at %d", node, a.Term, term)}
	}
	return nil
}
