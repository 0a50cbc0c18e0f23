package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// This file judges calls that name a client and no session: see history.Call.Client.

// caller returns the session of an operation, or its client if it has no session.
func caller(op *history.Op) string { return cmp.Or(op.Session, op.Client) }

// orderedByKey reports whether a call of a client is ordered only with calls on its own key. The history
// must be a result of withClientSessions.
func orderedByKey(op *history.Op) bool { return op.Client != "" && op.Session == "" }

// withClientSessions returns the history with a session for each call of a client that is ordered across
// keys. A call without a successful answer gets none, because it may have been unordered. A client
// begins a new session after a TokenMismatch.
func withClientSessions(h *history.History) *history.History {
	if !slices.ContainsFunc(h.Ops, func(op history.Op) bool { return op.Client != "" }) {
		return h
	}
	named := *h
	named.Ops = slices.Clone(h.Ops)
	resets := tokenMismatches(h)
	for i := range named.Ops {
		switch op := &named.Ops[i]; {
		case op.Client == "":
		case op.Unordered || op.Volatile || !op.OK():
			op.Session = ""
		case h.Order != history.SessionOrder: // otherwise only the calls of one process are in order
			op.Session = sessionBetween(resets[op.Client], op)
		}
	}
	return &named
}

// tokenMismatches returns, by client, the calls that failed with TokenMismatch.
func tokenMismatches(h *history.History) map[string][]*history.Op {
	calls := map[string][]*history.Op{}
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Client != "" && op.Code == store.TokenMismatch {
			calls[op.Client] = append(calls[op.Client], op)
		}
	}
	return calls
}

// sessionBetween names the session of a call whose client forgets what it has seen during each of the
// resets. It returns "" if the call overlaps with one of them.
func sessionBetween(resets []*history.Op, op *history.Op) string {
	earlier := 0
	for _, reset := range resets {
		switch {
		case reset.End < op.Begin:
			earlier++
		case reset.Begin < op.End:
			return ""
		}
	}
	if earlier == 0 {
		return op.Client
	}
	return fmt.Sprintf("%s.%d", op.Client, earlier)
}

// ordersOfKeys returns the causal order of each key that has a call which is ordered only by key. In the
// order of one key, all calls of a client are a session. A new one begins after the client has reported
// that writes of the key are lost.
func (r *record) ordersOfKeys() (orders []*order) {
	if !r.realTime() {
		return nil
	}
	mismatches := tokenMismatches(r.h)
	for _, k := range r.sortedKeys {
		if !slices.ContainsFunc(r.keys[k], orderedByKey) || !r.inCausalOrder(r.keys[k][0]) {
			continue
		}
		h := &history.History{Faults: r.h.Faults, Order: r.h.Order}
		for _, op := range r.keys[k] {
			call := *op
			if op.Client != "" {
				call.Client, call.Session = "", sessionBetween(slices.Concat(mismatches[op.Client], r.lossesOf(op)), op)
			}
			h.Ops = append(h.Ops, call)
		}
		ofKey := newRecord(h, Options{})
		if r.holdsAPRegisters(k.keyspace) {
			ofKey.lww[k.keyspace] = r.lww[k.keyspace] // the calls on one key may not show the policy
		}
		if o, err := ofKey.causalOrder(); err == nil { // the order of all keys reports an ambiguous value
			orders = append(orders, o)
		}
	}
	return orders
}

// lossesOf returns the calls with the client and the key of op that failed with WritesLost.
func (r *record) lossesOf(op *history.Op) (losses []*history.Op) {
	for _, other := range r.keys[key(op)] {
		if other.Client == op.Client && other.Code == store.WritesLost {
			losses = append(losses, other)
		}
	}
	return losses
}

// A client is blocked if at least blockedCalls calls on unrelated keys fail between the beginnings of two
// faults, and the last begins at least blockedTime after the first. A client may wait for a second before
// it gives up the order across keys.
const (
	blockedCalls = 3
	blockedTime  = 2 * time.Second
)

// blockedClient looks for a client whose calls fail because of what it has seen of other keys.
func (r *record) blockedClient() *violation {
	type period struct {
		client string
		fault  int
	}
	failed := map[period][]*history.Op{}
	for _, op := range r.ops {
		if op.Client == "" || op.OK() {
			continue
		}
		p := period{op.Client, r.lastFault(op.Begin)}
		if !r.failedForOtherKeys(op, p.fault) {
			continue
		}
		calls := append(failed[p], op)
		failed[p] = calls
		if len(calls) >= blockedCalls && op.Start-calls[0].Start >= blockedTime {
			return violationf([]*history.Op{calls[0], op}, "%d calls of client %s failed from %s to %s although their keys needed nothing that was unreachable; the last is a %s of %s (%s)",
				len(calls), show(op.Client), at(calls[0].Start), at(op.Start), op.Kind, key(op), code(op))
		}
	}
	return nil
}

// lastFault returns the index of the last fault that began before seq, or -1.
func (r *record) lastFault(seq int64) int {
	for i, w := range slices.Backward(r.h.Faults) {
		if w.Begin < seq {
			return i
		}
	}
	return -1
}

// failedForOtherKeys reports whether a call failed although its client had seen nothing of its key that
// may be unreachable. fault is the index of the last fault that began before the call.
//
// While exactly one node is down, the others hold all that was seen since it died, and they must serve
// ap calls. So then earlier calls count only if they began before that, and any unserved ap call counts.
func (r *record) failedForOtherKeys(op *history.Op, fault int) bool {
	refused, horizon := op.Code == store.SessionUnreachable || op.Code == store.WritesLost, op.End
	if fault >= 0 {
		if w := r.h.Faults[fault]; w.Fault == "down" && w.Since < op.Begin && op.End <= w.Until {
			refused, horizon = refused || op.Mode == "ap" && !byMajority(op) && unserved(op), w.Since
		}
	}
	if !refused {
		return false
	}
	// A client forgets a key when it reports the loss. But the context of a write may still name it.
	var forgotten int64
	for _, loss := range r.lossesOf(op) {
		if loss.End < op.Begin && op.Covers == nil {
			forgotten = max(forgotten, loss.Begin)
		}
	}
	return !slices.ContainsFunc(r.keys[key(op)], func(seen *history.Op) bool {
		return seen != op && seen.Client == op.Client && (served(seen) || seen.Write() && seen.Unclear()) && seen.Begin < horizon && seen.End > forgotten
	})
}

// How long after a heal a client may still give up the order across keys.
const (
	// Replicas must catch up, and the client must notice that.
	reorderTime = 5 * time.Second
	// A write is known to be lost only when its actor is closed. That takes up to two rounds of ten seconds.
	reorderTimeAfterLoss = 30 * time.Second
)

// needlesslyUnordered looks for a call that gave up the order across keys without a recent fault.
func (r *record) needlesslyUnordered() *violation {
	limit := reorderTime
	if r.any(func(op *history.Op) bool { return op.Volatile }) {
		limit = reorderTimeAfterLoss
	}
	for _, op := range r.ops {
		recent := func(w history.Window) bool { return w.Begin < op.End && op.Start <= w.Stop+limit }
		if op.Unordered && !slices.ContainsFunc(r.h.Faults, recent) {
			return violationf([]*history.Op{op}, "%s of %s at %s gave up the order across keys, although there was no fault in the %v before",
				op.Kind, key(op), at(op.Start), limit)
		}
	}
	return nil
}

// smallValue is the size up to which no keyspace is expected to refuse a value.
const smallValue = 64 << 10

// outgrownSession looks for a small call on one key that failed with TooLarge, which leaves only its
// session or its dependencies as the cause. Histories without calls of clients are not judged, because
// older releases limit a session to 32 groups.
func (r *record) outgrownSession() *violation {
	if !r.hasClients() {
		return nil
	}
	for _, k := range r.sortedKeys {
		for _, op := range r.keys[k] {
			if op.Code == store.TooLarge && len(op.Call.Value) <= smallValue {
				return violationf([]*history.Op{op}, "%s of %s at %s failed with TooLarge, although the request is small", op.Kind, k, at(op.Start))
			}
		}
	}
	return nil
}

// clientSummary returns the part of the sentence of availability about calls of clients, or "" if there
// are none.
func (r *record) clientSummary() string {
	calls, unordered := 0, 0
	for _, op := range r.ops {
		if op.Client != "" {
			calls++
		}
		if op.Unordered {
			unordered++
		}
	}
	if calls == 0 {
		return ""
	}
	return fmt.Sprintf("; of %d calls without a session, %d gave up the order across keys", calls, unordered)
}

// owesAvailability reports whether the history has faults, or calls that must keep their order without them.
func (r *record) owesAvailability() bool { return len(r.h.Faults) > 0 || r.hasClients() }

func (r *record) hasClients() bool {
	return r.any(func(op *history.Op) bool { return op.Client != "" })
}
