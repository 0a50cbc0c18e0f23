package ap

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// A replica records the dependencies of its applied writes in other groups, and returns them with
// every answer. A write carries those dependencies that its coordinator had not recorded before. A
// replica that applies the write has applied the coordinator's earlier writes, and so knows the
// others already. Snapshots include the dependencies. Each replica drops settled ones by itself.

// newDependencies returns the dependencies that a write adds to the recorded ones, or an error if
// they would exceed the limits of a token. The limits do not apply to writes of peers: together
// they may bring more dependencies than one coordinator would accept.
//
// A mark is always accepted, because it takes the place of other dependencies. It is also always
// sent, because Replace may have recorded it at this replica only.
func (a *applier) newDependencies(w *localWrite) (token.Deps, error) {
	mark := w.deps.Mark()
	news := w.deps.Without(a.cfg.Group).Without(store.CatalogGroup).Beyond(a.state.deps)
	if news.Empty() {
		return mark, nil
	}
	news = news.Join(mark)
	return news, a.state.deps.Join(news).Check()
}

// sign adds to an answer from the view what the session must remember, about this group and others.
func (v *view) sign(page *store.Page, found bool) {
	page.Entry, page.Context, page.Deps = v.entry(), v.context(), v.others()
	if mutant.M37 && !found {
		page.Deps = nil // as if each value kept its own dependencies
	}
}

// Deps returns the known dependencies of this group's writes in other groups. They are empty before
// Run.
func (r *Replica) Deps() token.Deps {
	v, _, err := r.views.latest()
	if err != nil || v == nil {
		return token.Deps{}
	}
	return v.deps
}

// Holds reports whether this replica serves and has applied all writes in the entry.
func (r *Replica) Holds(e store.Entry) bool {
	components, err := token.DecodeEntry(e)
	if err != nil || !r.tracker.current().serves() {
		return false
	}
	v, _, err := r.views.latest()
	if err != nil || v == nil {
		return false
	}
	for _, c := range components {
		if !v.includes(c) {
			return false
		}
	}
	return true
}

// includes reports whether the view covers one component of an entry.
func (v *view) includes(c token.Component) bool {
	switch c.ID {
	case token.ClosedID:
		return c.N <= v.covered && v.closures.Knows(c.N)
	case token.ClosedSum:
		return c.N <= v.closures.Sum(v.covered)
	}
	return c.N <= v.vector[causal.Actor(c.ID)]
}

// Await waits until this replica has applied all writes in the entry. It returns SessionUnreachable if
// ctx ends first, and WritesLost if one of them is known to be lost.
func (r *Replica) Await(ctx context.Context, e store.Entry) error {
	n, err := decodeNeed(e)
	if err == nil {
		_, err = r.await(ctx, "", n)
	}
	return err
}

// Holding compares the state with an entry. It returns false if the replica does not serve.
func (r *Replica) Holding(e store.Entry) (token.Holding, bool) {
	v, _, err := r.views.latest()
	components, invalid := token.DecodeEntry(e)
	if err != nil || invalid != nil || v == nil || !r.tracker.current().serves() {
		return token.Holding{}, false
	}
	h := token.Holding{Current: v.entry()}
	lacks := slices.DeleteFunc(components, v.includes)
	for _, c := range lacks {
		end, closed := v.closures.End(causal.Actor(c.ID))
		h.Lost = h.Lost || closed && c.N > end
	}
	h.Lacks = token.EncodeEntry(lacks)
	return h, true
}

// Settle drops the dependencies on writes that are settled in their own groups: all members hold
// them, or no member ever will.
func (r *Replica) Settle(ctx context.Context, settled token.Deps) error {
	return r.Replace(ctx, settled, token.Deps{})
}

// Replace removes the dependencies in old and adds the mark that stands for them, at this replica only.
func (a *applier) Replace(old, mark token.Deps) error {
	return a.run(func() error {
		rest := a.state.deps.Beyond(old).Join(mark)
		if bytes.Equal(rest.Encode(), a.state.deps.Encode()) {
			return nil
		}
		a.state.begin()
		a.state.deps = rest
		if err := a.state.commit(false); err != nil {
			return storageError{err}
		}
		a.publish()
		return nil
	})
}

// Settled returns the part of this group's writes for which nobody needs to wait. It has two parts.
//
// The first is what every member has on disk, including members that join or leave. So each of them
// shows these writes to any later reader. All members must have confirmed exactly this replica's
// placement. A member that joins later shows nothing before it has caught up with one of them. On a
// keyspace without fsync this part is empty, because a member may lose writes that it has
// acknowledged.
//
// The second is the lost part of noted. Some member held all of noted at least ago before now. If
// the view is proved to be fresher than that, it has everything that the members held then. So the
// missing writes were lost with a removed member or with the data of a node.
func (r *Replica) Settled(_ context.Context, noted store.Entry, ago time.Duration) (store.Entry, error) {
	now := time.Now()
	here, known, _, err := r.views.seen()
	if err != nil {
		return nil, r.annotate("settled", err)
	}
	n, err := decodeNeed(noted)
	if err != nil {
		return nil, r.annotate("settled", err)
	}
	all := causal.Vector{}
	if r.cfg.Durability == store.Fsync {
		all = here.Clone()
		p := r.tracker.current()
		for _, peer := range p.peers {
			all.Meet(r.tracker.acks.latestAt(peer, p.Epoch))
		}
	}
	settled := shortened(all, known, known.Covered(all, 0))
	for a := range n.Vector { // noted may name an actor that was closed since
		if all[a] > 0 {
			settled.Vector[a] = all[a]
		}
	}
	lost := known.Beyond(n.Vector)
	if age, fresh := r.tracker.fresh.age(now, here); fresh && age < ago && r.tracker.current().serves() {
		lost = here.Missing(n.Vector)
	}
	for _, d := range lost {
		settled.Vector[d.Actor] = d.N
	}
	return encodeDots(settled.dots(known)), nil
}

// Replace removes the dependencies in old and adds the mark that stands for them, at this replica only.
func (r *Replica) Replace(_ context.Context, old, mark token.Deps) error {
	return r.annotate("settle", r.applier.Replace(old, mark))
}
