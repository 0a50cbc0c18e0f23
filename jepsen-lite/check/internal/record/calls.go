package record

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// splitForbidden returns the history without its forbidden operations, and those operations. A forbidden
// operation must have no effect even if its outcome is unknown, so it must not explain what another
// operation has seen.
func splitForbidden(h *history.History) (allowed *history.History, forbidden []*history.Op) {
	for i := range h.Ops {
		if h.Ops[i].Forbidden {
			forbidden = append(forbidden, &h.Ops[i])
		}
	}
	if len(forbidden) == 0 {
		return h, nil
	}
	rest := *h
	rest.Ops = slices.DeleteFunc(slices.Clone(h.Ops), func(op history.Op) bool { return op.Forbidden })
	return &rest, forbidden
}

// richSpaces returns the cp keyspaces with more than reads and writes of single keys. Any part of a
// linearizable history is linearizable. So each of their keys is also checked separately, by the
// acts of all operations on it.
func richSpaces(h *history.History) map[string]bool {
	rich := map[string]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		switch op.Kind {
		case history.Get, history.Put, history.Delete, history.CAS:
			if op.TTL == 0 && op.Call.Lease == 0 && op.Lock == "" && op.Request == "" {
				continue
			}
		case history.Add:
			continue
		}
		if op.Mode == "cp" {
			rich[op.Keyspace] = true
		}
	}
	for space := range listSpaces(h) {
		delete(rich, space) // its txns are checked together, for an isolation level
	}
	return rich
}

// listSpaces returns the keyspaces that hold lists.
func listSpaces(h *history.History) map[string]bool {
	lists := map[string]bool{}
	for i := range h.Ops {
		if appends(&h.Ops[i]) {
			lists[h.Ops[i].Keyspace] = true
		}
	}
	return lists
}

// RequestID identifies a request to the store, which may be sent several times.
type RequestID struct{ Keyspace, Request string }

// repeats returns the operations that repeat an earlier one with the same request name.
func repeats(h *history.History) map[*history.Op]bool {
	first, out := map[RequestID]bool{}, map[*history.Op]bool{}
	for i := range h.Ops {
		op := &h.Ops[i]
		name := RequestID{op.Keyspace, op.Request}
		if op.Request == "" || op.Mode != "cp" {
			continue
		}
		if first[name] {
			out[op] = true
		}
		first[name] = true
	}
	return out
}

// calls returns the operations, with all repetitions of a request merged into its first operation.
// The merged operation begins with the first attempt and has the first successful answer.
func (r *Record) calls() []*history.Op {
	named := map[RequestID]*history.Op{}
	ops := make([]*history.Op, 0, len(r.History.Ops))
	for i := range r.History.Ops {
		op := &r.History.Ops[i]
		name := RequestID{op.Keyspace, op.Request}
		first := named[name]
		if !r.Repeated[op] {
			if op.Request != "" && op.Mode == "cp" {
				joined := *op
				op = &joined
				named[name] = op
			}
			ops = append(ops, op)
			continue
		}
		if answered := op.OK() || op.Code == store.Conflict; answered && !first.OK() {
			first.Answer, first.End, first.Stop = op.Answer, op.End, op.Stop
		} else if first.Failed() && !op.Failed() {
			first.Outcome, first.End = store.Unclear, history.Open
		}
	}
	return ops
}

// TypedOps has the operations on one counter, set or map of an ap keyspace.
type TypedOps struct {
	Effects  []*history.Op // incrs and adds that did not fail
	Removals []*history.Op // removes and deletes that did not fail
	Reads    []*history.Op // reads, and writes whose answers contain a value
}

func (r *Record) addTyped(op *history.Op) {
	if op.Key == "" {
		return
	}
	k := KeyOf(op)
	t := r.Typed[k]
	if t == nil {
		t = &TypedOps{}
		r.Typed[k] = t
	}
	switch op.Kind {
	case history.Get:
		if _, answered := op.Seen(); answered {
			t.Reads = append(t.Reads, op)
		}
		return
	case history.Incr, history.Add, history.Put:
		if !op.Failed() {
			t.Effects = append(t.Effects, op)
		}
		if op.Kind == history.Incr && op.OK() && op.Answer.Value != "" {
			t.Reads = append(t.Reads, op)
		}
	case history.Delete, history.Remove:
		if !op.Failed() {
			t.Removals = append(t.Removals, op)
		}
	}
}

// KeysOfPolicy returns the sorted keys of all keyspaces with a conflict policy.
func (r *Record) KeysOfPolicy(policy string) []Ref {
	spaces := map[string]bool{}
	for i := range r.History.Ops {
		if op := &r.History.Ops[i]; op.Conflict == policy {
			spaces[op.Keyspace] = true
		}
	}
	return slices.DeleteFunc(SortedKeys(r.Typed), func(k Ref) bool { return !spaces[k.Keyspace] })
}

// The rest of this file assigns sessions to calls that name a client and no session: see
// history.Call.Client.

// Caller returns the session of an operation, or its client if it has no session.
func Caller(op *history.Op) string { return cmp.Or(op.Session, op.Client) }

// OrderedByKey reports whether a call of a client is ordered only with calls on its own key. The
// operation must be from a Record.
func OrderedByKey(op *history.Op) bool { return op.Client != "" && op.Session == "" }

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

// KeyRecords returns a record of its own for each key that has a call which is ordered only by key. In
// such a record, all calls of a client are a session. A new one begins after the client has reported
// that writes of the key are lost.
func (r *Record) KeyRecords() (records []*Record) {
	if !r.RealTime() {
		return nil
	}
	mismatches := tokenMismatches(r.History)
	for _, k := range r.Keys {
		if !slices.ContainsFunc(r.ByKey[k], OrderedByKey) || !r.InCausalOrder(r.ByKey[k][0]) {
			continue
		}
		h := &history.History{Faults: r.History.Faults, Order: r.History.Order}
		for _, op := range r.ByKey[k] {
			call := *op
			if op.Client != "" {
				call.Client, call.Session = "", sessionBetween(slices.Concat(mismatches[op.Client], r.LossesOf(op)), op)
			}
			h.Ops = append(h.Ops, call)
		}
		ofKey := New(h)
		if r.HoldsAPRegisters(k.Keyspace) {
			ofKey.LWW[k.Keyspace] = r.LWW[k.Keyspace] // the calls on one key may not show the policy
		}
		records = append(records, ofKey)
	}
	return records
}

// LossesOf returns the calls with the client and the key of op that failed with WritesLost.
func (r *Record) LossesOf(op *history.Op) (losses []*history.Op) {
	for _, other := range r.ByKey[KeyOf(op)] {
		if other.Client == op.Client && other.Code == store.WritesLost {
			losses = append(losses, other)
		}
	}
	return losses
}
