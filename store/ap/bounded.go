package ap

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// provedWithin calls bounded, and records the wait in the proof.
func (r *Replica) provedWithin(ctx context.Context, began time.Time, bound time.Duration, proof *store.Proof) error {
	defer r.cfg.Tap.AwaitProbes(ctx)()
	waited, err := r.bounded(ctx, began, bound)
	if waited > 0 {
		proof.Waited += waited
		proof.WaitedFor = "a proof of freshness"
		tracing.From(ctx).Note("proved to be fresh")
	}
	return err
}

// bounded waits until the published view is proved to hold every write that was acknowledged more
// than bound before began. It returns at once if the last proof is recent enough. Otherwise it asks
// all members in parallel, and waits for their answers and then for the writes that the answers
// include. It returns TooStale when ctx ends first.
//
// An unreachable member may accept writes that no other member knows. So once bound has passed
// since its last answer, no replica can serve bounded reads.
func (r *Replica) bounded(ctx context.Context, began time.Time, bound time.Duration) (waited time.Duration, err error) {
	asked := time.Now()
	for {
		vector, changed, err := r.views.peek()
		if err != nil {
			return 0, err
		}
		heard := r.tracker.fresh.request(began, bound)
		if age, ok := r.tracker.fresh.age(began, vector); ok && age <= bound {
			return waited, nil
		}
		select {
		case <-changed:
		case <-heard:
		case <-ctx.Done():
			return 0, r.tooStale(ctx, began, bound)
		}
		waited = time.Since(asked)
	}
}

// counted is mutant M33: it treats an acknowledgement of a member as proof of all writes that the
// member has accepted, but compares only the writes of its current actor. Writes that the member
// accepted before a restart are ignored.
func (e *endpoint) counted(peer string, actor causal.Actor, held causal.Vector) {
	have, _, err := e.views.peek()
	if err != nil {
		return
	}
	e.tracker.fresh.answered(peer, report{asked: time.Now(), held: causal.VectorOf(causal.Dot{Actor: actor, N: held[actor]})}, have)
}

// tooStale returns the error of a bounded read that could not be proved. It names the member that
// did not answer, and the age of the view when the read began.
func (r *Replica) tooStale(ctx context.Context, began time.Time, bound time.Duration) error {
	vector, _, err := r.views.peek()
	if err != nil {
		return err
	}
	e := &store.Error{
		Code: store.TooStale, Cause: context.Cause(ctx),
		Try: "a larger bound, or --level causal; while a member is away, no replica can prove more",
	}
	peer, age, ok := r.tracker.fresh.oldest(began, vector)
	if ok {
		e.Msg = fmt.Sprintf("member %s was last heard %v before the read began, the bound is %v", peer, age.Round(time.Millisecond), bound)
	} else {
		e.Msg = fmt.Sprintf("member %s was not heard since this replica started or this node's clock was set back, and the bound is %v", peer, bound)
	}
	return e
}
