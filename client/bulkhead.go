package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// compartment returns which bulkhead of a node the call enters. By default each class of calls has its own, so that
// large reads, or writes that wait for a disk or a majority, hold up no other calls.
func (k *call) compartment() route.Compartment {
	c := route.Compartment{Keyspace: k.group.Keyspace}
	if k.c.admitter.defaultBulkhead {
		c.Class = k.work.Class
	}
	return c
}

// takeSlot chooses the node of the next attempt, and takes a slot in its bulkhead. A call that gets none in time moves
// on. If ok is set, the caller must release the slot.
func (k *call) takeSlot(ctx context.Context) (slot admission.Ticket, failed failure, ok bool) {
	k.route.allFull = false
	for {
		failed, ok = k.choose(ctx)
		if !ok || k.bulkhead == nil || k.work.Class.Urgent() {
			return slot, failed, ok
		}
		var err error
		slot, err = k.bulkhead.EnterWhile(ctx, 0, func(waited time.Duration) time.Duration { return k.patience(ctx, waited) })
		if err == nil {
			return slot, failure{}, true
		}
		k.permit.Done(health.None)
		if errors.Is(err, admission.ErrGaveUp) {
			if k.leaveFullNode(ctx) {
				continue
			}
			err = k.bulkheadFull()
		}
		k.rejected(ctx, RejectedByBulkhead, err)
		return slot, failure{stage: notAdmitted}, false
	}
}

// patience returns how much longer the call waits at a full bulkhead before it asks again.
func (k *call) patience(ctx context.Context, waited time.Duration) time.Duration {
	wait := k.c.cfg.Resilience.Bulkhead.Wait
	switch {
	case waited < wait:
		k.c.discovery.RenewSoon(ctx) // a migration may have begun since the last refresh
		return wait - waited
	case wait > 0 && k.c.mayBePaused(k.keyspace):
		return max(wait, health.MinWait)
	case !k.c.admitter.defaultBulkhead || !k.responds(k.Node):
		return 0
	case !k.route.allFull && k.nextForSlot() != k.Node:
		return 0
	}
	since := time.Now().Add(-health.MinWait)
	if node := k.permit.Node; !node.AnsweredSince(since) && !node.PresentSince(since) {
		k.c.discovery.Ping(k.Node)
	}
	return wait
}

// responds reports whether a node has not missed a request since its last response.
func (k *call) responds(node string) bool {
	return k.c.isLocal(node) || k.c.router.Rank(node) != health.Silent
}

// nextForSlot returns the node at which a call should wait after a full bulkhead, or "". That is the next one of the
// route. After the last, it is the best one that responds, unless the program has configured the bulkhead.
func (k *call) nextForSlot() string {
	all, untried := k.route.nodes, k.route.nodes[k.route.tried:]
	if k.needsLeader || k.progress.onlySameNode(&k.operation) {
		all, untried = []string{k.Node}, nil
	}
	if i := slices.IndexFunc(untried, k.responds); i >= 0 {
		return untried[i]
	}
	if i := slices.IndexFunc(all, k.responds); i >= 0 && k.c.admitter.defaultBulkhead {
		return all[i]
	}
	if len(untried) > 0 {
		return untried[0]
	}
	return ""
}

// leaveFullNode makes nextForSlot the next node, and reports whether there is one.
func (k *call) leaveFullNode(ctx context.Context) bool {
	if told := k.c.cfg.Observe.Rejected; told != nil {
		told(k.Node, k.keyspace.Name)
	}
	k.c.note(ctx, "bulkhead full", tracing.Node.String(k.Node))
	next := k.nextForSlot()
	if next == "" {
		return false
	}
	k.route.allFull = slices.Contains(k.route.nodes[:k.route.tried], next)
	k.route.goTo(next)
	return true
}

// bulkheadFull returns the error of a call that has left its last bulkhead.
func (k *call) bulkheadFull() error {
	limit := k.c.cfg.Resilience.Bulkhead
	e := &store.Error{
		Code: store.Overloaded, Node: k.Node, RetryAfter: max(limit.Wait, leastBackoff),
		Msg: fmt.Sprintf("%s rejected the call, because it has too many calls in progress at %s; it allows %d per keyspace", k.c.admitter.owner, k.Node, limit.Calls),
		Try: "fewer calls at a time, or a higher Resilience.Bulkhead.Calls in the Go client's Config",
	}
	if k.c.admitter.defaultBulkhead {
		e.Msg = fmt.Sprintf("%s rejected the call, because %s has not responded to %d earlier calls", k.c.admitter.owner, k.Node, limit.Calls)
		e.Try = "again in a moment, or check the nodes with kvctl cluster status"
	}
	return e
}
