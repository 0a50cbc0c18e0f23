package ap

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// Adopt puts a newer placement in force, and returns when it is durable. It ignores a placement
// that is not newer.
func (r *Replica) Adopt(p Placement) error { return r.applier.Adopt(p) }

// CatchUp waits until a joining replica has everything that some serving member held when that
// member had confirmed the current placement. That includes the member's closures. Without them,
// the answers of this replica would name every actor that ever existed.
func (r *Replica) CatchUp(ctx context.Context) error {
	_, err := r.caughtUp(ctx, r.tracker.Current())
	return err
}

// caughtUp waits like CatchUp. It returns false if a newer placement came first.
func (r *Replica) caughtUp(ctx context.Context, p *tracker.Placed) (bool, error) {
	for {
		have, closures, changed, err := r.views.Seen()
		if err != nil {
			return false, r.annotate("join", err)
		}
		done, heard := r.tracker.Fresh.CaughtUp(p, have, closures.Number())
		if done || r.tracker.Emptied && slices.Contains(p.Counted, r.cfg.Node) && r.tracker.Fresh.IsLastState(p, have) {
			return true, nil
		}
		select {
		case <-heard:
		case <-changed:
		case <-p.Replaced:
			return false, nil
		case <-ctx.Done():
			return false, r.annotate("join", contract.Expired(ctx, "a member to catch up from"))
		}
	}
}

// adoptionTime is how long it usually takes until all members have adopted a new placement.
const adoptionTime = 50 * time.Millisecond

// awaitComplete makes this replica complete whenever it is a counting member that is not complete
// yet. For that, it must hold what another member held after confirming the placement in which this
// replica counts. From then on, a reader that uses an answer of that member as a proof of freshness
// also knows that it must ask this replica.
func (r *Replica) awaitComplete(ctx context.Context) {
	for {
		p := r.tracker.Current()
		if p.Complete || slices.Contains(p.Joining, r.cfg.Node) {
			select {
			case <-p.Replaced:
			case <-ctx.Done():
				return
			}
			continue
		}
		ask := time.AfterFunc(adoptionTime, func() { // the node is not ready until an answer has come
			for _, peer := range p.Others {
				r.tracker.Fresh.AskNow(peer)
			}
		})
		done, err := r.caughtUp(ctx, p)
		ask.Stop()
		if err != nil {
			return
		}
		if done && r.applier.Complete(p) != nil {
			return
		}
	}
}

// Leave returns when all members that stay serve and durably hold everything that this replica
// holds. This replica must be leaving. It applies no more writes of peers then, so that it cannot
// acknowledge a write that would be lost with it. If ctx ends first, it continues as before.
func (r *Replica) Leave(ctx context.Context) error {
	if mutant.M39 {
		return nil
	}
	p := r.tracker.Current()
	// A replica that a restart has emptied must first get back the writes that it has acknowledged.
	err := r.awaitUnder(ctx, p, "this replica to be filled again", func() (bool, <-chan struct{}) {
		return r.tracker.CountsInMajority() || !slices.Contains(p.Counted, r.cfg.Node), r.tracker.Whole()
	})
	var last *causal.History
	if err == nil {
		last, _, err = r.views.Peek()
	}
	if err == nil {
		// A new member needs the answer of a serving member to become complete, and this replica may be
		// the last one that serves.
		err = r.awaitUnder(ctx, p, "the members that stay to serve", func() (bool, <-chan struct{}) { return r.tracker.Fresh.Serving(p.Heirs) })
	}
	if err == nil {
		err = r.awaitInherited(ctx, p, last) // wait for most writes first, while this replica still applies new ones
	}
	if err == nil {
		p, last, err = r.applier.BeginLeave()
	}
	if err == nil {
		err = r.awaitInherited(ctx, p, last)
		err = cmp.Or(err, r.applier.EndLeave(p, err == nil))
	}
	return r.annotate("leave", err)
}

// awaitUnder waits until check is true, unless the placement changes first. It calls check again when the channel from
// check is closed. what names the condition in the error at the deadline.
func (r *Replica) awaitUnder(ctx context.Context, p *tracker.Placed, what string, check func() (bool, <-chan struct{})) error {
	for {
		done, changed := check()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-p.Replaced:
			return &store.Error{Code: store.Unavailable, Msg: "the group's members changed at the same moment", Try: "again"}
		case <-r.applier.Stopped():
			return state.ErrStopped
		case <-ctx.Done():
			return contract.Expired(ctx, what)
		}
	}
}

// awaitInherited waits until the members that stay hold all writes in the vector.
func (r *Replica) awaitInherited(ctx context.Context, p *tracker.Placed, last *causal.History) error {
	return r.awaitUnder(ctx, p, "the other members to hold all that this one holds", func() (bool, <-chan struct{}) {
		changed := r.tracker.Acks.NextChange()
		return r.tracker.Acks.IncludeAll(p.Heirs, last), changed
	})
}

// refill waits until this replica may count in majorities again. Only a replica in memory has to wait.
func (r *Replica) refill(ctx context.Context) {
	for !r.tracker.CountsInMajority() && ctx.Err() == nil {
		p := r.tracker.Current()
		have, changed, err := r.views.Peek()
		if err != nil {
			return
		}
		done, heard := r.tracker.Fresh.CoversEnough(p, have)
		if done && p.Serves() {
			r.tracker.SetWhole()
			return
		}
		select {
		case <-heard:
		case <-changed:
		case <-p.Replaced:
		case <-ctx.Done():
		}
	}
}
