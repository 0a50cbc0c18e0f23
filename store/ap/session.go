package ap

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

// await waits until the published view covers the need. It returns SessionUnreachable when ctx ends
// first, and WritesLost as soon as it is known that a needed write is lost.
func (r *Replica) await(ctx context.Context, op string, n codec.Need) (waited time.Duration, err error) {
	began := time.Now()
	for {
		v, changed, err := r.views.Latest()
		if err != nil {
			return 0, r.annotate(op, err)
		}
		if v != nil {
			if len(v.Closures.Beyond(n.Vector)) > 0 {
				return 0, hint.SessionWritesLost.On(r.fault(store.WritesLost, op, "writes that the session has seen are lost: no member has them", ""))
			}
			if v.Closures.Replaced(n.Closed) {
				return 0, r.fault(store.WritesLost, op, lostText, "a new session")
			}
			if v.Covers(n) {
				return time.Since(began), nil
			}
		}
		gone, heard := r.gone(op, began, n.Vector)
		if gone {
			return 0, r.fault(store.WritesLost, op, lostText, "a new session")
		}
		select {
		case <-changed:
		case <-heard:
		case <-ctx.Done():
			return 0, r.unreachable(ctx, op, v, n)
		}
	}
}

const mostNamed = 4 // dots in a message

func (r *Replica) unreachable(ctx context.Context, op string, v *state.View, n codec.Need) *store.Error {
	e := hint.SessionWritesMissing.On(r.fault(store.SessionUnreachable, op, "this replica has not caught up with what the session has seen", ""))
	switch e.Cause = context.Cause(ctx); {
	case v == nil:
		e.Code, e.Msg, e.Try = store.Unavailable, "this replica has not started", "another replica"
	case !v.Closures.Knows(n.Closed):
		e.Cause = fmt.Errorf("it knows the closures of actors up to number %d, the session names %d: %w", v.Closures.Number(), n.Closed, e.Cause)
	default:
		missing := v.Vector.Missing(n.History(v.Closures))
		e.Msg = r.holdersOf(missing) + " writes of this session that this replica has not received"
		e.Cause = fmt.Errorf("up to %s: %w", missing[:min(mostNamed, len(missing))], e.Cause)
	}
	return e
}

// holdersOf returns the beginning of a sentence that names the members with these writes, such as "n1 has".
func (r *Replica) holdersOf(writes []causal.Dot) string {
	switch authors, silent := r.tracker.Fresh.Holders(writes, time.Now()); {
	case len(authors) == 1:
		return authors[0] + " has"
	case len(authors) > 1:
		return strings.Join(authors, " and ") + " have"
	case len(silent) > 0:
		return strings.Join(silent, " or ") + " may have"
	}
	return "another replica may have"
}

const lostText = "the session has seen writes that no member has any more: they were in memory only, and went with nodes that were started again"

// opResume is the operation of a watch that starts at a position.
const opResume = "resume watch"

// gone reports whether a write that a session has seen is lost. That is so if the actor of the
// write has ended, and if this replica has asked each member after the session began to wait and
// now holds all that they had, but not the write. The channel is closed at the next answer of a member.
//
// For reads and writes it applies only in memory, because a disk may be put back, and only to known actors, because
// a client can invent others. A watch retries forever, and a crash may leave no trace of an actor. So for opResume
// it applies to all actors, and to durability os too.
func (r *Replica) gone(op string, since time.Time, need causal.Vector) (yes bool, heard <-chan struct{}) {
	watch := op == opResume && r.cfg.Durability != store.Fsync && !mutant.WatchWaitsForLostWrites
	have, _, err := r.views.Peek()
	if r.cfg.Durability != store.Memory && !watch || err != nil || have == nil || !r.tracker.Current().Serves() {
		return false, nil
	}
	proved, heard := r.tracker.Fresh.ProvedSince(since, have)
	if !proved {
		if op == opResume { // it gives up before the next heartbeat
			r.tracker.Fresh.Request(since, 0)
		}
		return false, heard
	}
	have, _, err = r.views.Peek() // the proof may belong to a newer view
	if err != nil {
		return false, heard
	}
	return slices.ContainsFunc(have.Missing(need.History()), func(d causal.Dot) bool {
		return r.ended(d.Actor) && (watch || have.Get(d.Actor) > 0 || r.applier.OnceHeld(d.Actor))
	}), heard
}

// ended reports whether no member runs as the actor.
func (r *Replica) ended(a causal.Actor) bool {
	return a != r.tracker.Actors.Own() && !r.tracker.Fresh.IsRunning(a)
}

// Deps returns the known dependencies of this group's writes in other groups. They are empty before
// Run.
func (r *Replica) Deps() token.Deps {
	v, _, err := r.views.Latest()
	if err != nil || v == nil {
		return token.Deps{}
	}
	return v.Deps
}

// Holds reports whether this replica serves and has applied all writes in the entry.
func (r *Replica) Holds(e store.Entry) bool {
	components, err := token.DecodeEntry(e)
	if err != nil || !r.tracker.Current().Serves() {
		return false
	}
	v, _, err := r.views.Latest()
	if err != nil || v == nil {
		return false
	}
	for _, c := range components {
		if !v.Includes(c) {
			return false
		}
	}
	return true
}

// Await waits until this replica has applied all writes in the entry. It returns SessionUnreachable if
// ctx ends first, and WritesLost if one of them is known to be lost.
func (r *Replica) Await(ctx context.Context, e store.Entry) error {
	n, err := codec.DecodeNeed(e)
	if err == nil {
		_, err = r.await(ctx, "", n)
	}
	return err
}

// AwaitRemaining is Await for an entry that a member has held, and whose lost writes the caller does not
// miss. It waits for all others.
func (r *Replica) AwaitRemaining(ctx context.Context, e store.Entry) error {
	n, err := codec.DecodeNeed(e)
	if err != nil {
		return err
	}
	began := time.Now()
	for {
		v, changed, err := r.views.Latest()
		if err != nil {
			return r.annotate("", err)
		}
		var heard <-chan struct{}
		if v != nil {
			for _, lost := range v.Closures.Beyond(n.Vector) {
				n.Vector[lost.Actor], _ = v.Closures.End(lost.Actor)
			}
			if v.Closures.Replaced(n.Closed) {
				n.Closed = 0
			}
			var holdsAll bool // that any member had when the wait began
			holdsAll, heard = r.tracker.Fresh.ProvedSince(began, v.Vector)
			if v.Covers(n) || holdsAll && r.tracker.Current().Serves() {
				return nil
			}
		}
		select {
		case <-changed:
		case <-heard:
		case <-ctx.Done():
			return r.unreachable(ctx, "", v, n)
		}
	}
}

// Holding compares the state with an entry. It returns false if the replica does not serve.
func (r *Replica) Holding(e store.Entry) (token.Holding, bool) {
	v, _, err := r.views.Latest()
	components, invalid := token.DecodeEntry(e)
	if err != nil || invalid != nil || v == nil || !r.tracker.Current().Serves() {
		return token.Holding{}, false
	}
	h := token.Holding{Current: v.Entry()}
	lacks := slices.DeleteFunc(components, v.Includes)
	for _, c := range lacks {
		end, closed := v.Closures.End(causal.Actor(c.ID))
		h.Lost = h.Lost || closed && c.N > end || c.ID == token.ClosedID && v.Closures.Replaced(c.N)
	}
	h.Lacks = token.EncodeEntry(lacks)
	return h, true
}

// Settle drops the dependencies on writes that are settled in their own groups: all members hold
// them, or no member ever will.
func (r *Replica) Settle(ctx context.Context, settled token.Deps) error {
	return r.Replace(ctx, settled, token.Deps{})
}

// Settled returns the part of this group's writes for which nobody needs to wait. It has two parts.
//
// The first is what every member has on disk, including members that join or leave. So each of them
// shows these writes to any later reader. All members must have confirmed exactly this replica's
// placement. A member that joins later shows nothing before it has caught up with one of them. On a
// keyspace without fsync this part has only the writes of noted in final closures, because a member may lose other writes that
// it has acknowledged, and then show less than another one. That cannot happen to the only member of a group.
//
// The second is the lost part of noted. Some member held all of noted at least ago before now. If
// the view is proved to be fresher than that, it has everything that the members held then. So the
// missing writes were lost with a removed member or with the data of a node.
func (r *Replica) Settled(_ context.Context, noted store.Entry, ago time.Duration) (store.Entry, error) {
	now := time.Now()
	here, known, _, err := r.views.Seen()
	if err != nil {
		return nil, r.annotate("settled", err)
	}
	named, err := codec.DecodeDots(noted)
	if err != nil {
		return nil, r.annotate("settled", err)
	}
	var all *causal.History
	p := r.tracker.Current()
	if r.cfg.Durability == store.Fsync || len(p.Peers) == 0 {
		all = here.Clone()
		for _, peer := range p.Peers {
			all.Meet(r.tracker.Acks.Latest(peer, p.Epoch, p.Epoch))
		}
		all.Rebase(known)
	}
	age, fresh := r.tracker.Fresh.Age(now, here)
	fresh = fresh && age < ago && p.Serves()
	closed := all.Base() // the closures that every member shows
	if r.cfg.Durability != store.Fsync && !closed.Includes(known.Final()) {
		closed = known.Final()
	}
	dots := codec.Shortened(all, known).EntryDots(known)
	for _, d := range named {
		end, ended := known.End(d.Actor)
		switch {
		case d.Actor == token.ClosedID:
			d.N = min(d.N, closed.Number())
		case d.Actor == token.ClosedSum: // no replica waits for it
		case ended && d.N > end, fresh && !here.Has(d): // lost
		default:
			d.N = max(all.Get(d.Actor), closed.Get(d.Actor))
		}
		dots = append(dots, d)
	}
	return codec.EncodeDots(dots), nil
}

// Replace removes the dependencies in old and adds the mark that stands for them, at this replica only.
func (r *Replica) Replace(_ context.Context, old, mark token.Deps) error {
	return r.annotate("settle", r.applier.Replace(old, mark))
}
