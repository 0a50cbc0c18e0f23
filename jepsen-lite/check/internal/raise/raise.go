// Package raise rewrites a history as if every read had asked for the level that guarantees a claim. The ordinary
// checker of the claim can then judge weaker reads.
package raise

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// levels has the level that makes a checker judge a read. For all other claims it is causal.
var levels = map[guarantee.Claim]store.Level{
	guarantee.Linearizable: store.Strong, guarantee.ReadYourWrites: store.ReadYourWrites, guarantee.MonotonicReads: store.Monotonic,
}

// Limits of the search in Check, in operations.
const (
	maxSearched = 200     // of the history
	maxWork     = 200_000 // of all its copies together
)

// Check applies a checker to rewritten copies of the history. If values repeat, each copy
// has another choice of the writes that were read, and the result is a failure only if every choice fails.
func Check(r *record.Record, claim guarantee.Claim, check func(*history.History) verdict.Result) verdict.Result {
	work := 0
	var search func(picks []int) verdict.Result
	search = func(picks []int) verdict.Result {
		c := &choices{picks: picks, searched: len(r.Ops) <= maxSearched}
		res := check(rewrite(r, claim, c))
		if work += len(r.Ops); res.Verdict == verdict.Fail || res.Verdict == verdict.Unknown || !c.searched || work > maxWork {
			return res
		}
		for i := range c.open {
			switch next := search(append(picks, i)); {
			case next.Verdict != verdict.Fail && next.Verdict != verdict.Unknown:
				return next
			case res.Verdict != verdict.Fail: // Unknown means that the choice makes a cycle of causes
				res = next
			}
		}
		return res
	}
	return search(nil)
}

// rewrite returns a rewritten copy of the history, without the operations that the checker of the claim cannot
// judge. Operations keep their IDs. A call without a session gets that of its client or process.
func rewrite(r *record.Record, claim guarantee.Claim, c *choices) *history.History {
	h := *r.History
	h.Ops, h.Restores, h.Losses, h.Networks = make([]history.Op, 0, len(r.Ops)), nil, nil, nil
	singleCopy := claim == guarantee.Linearizable || claim == guarantee.Sequential
	isPlain := plainOps(r)
	for i, original := range r.Ops {
		if !isPlain(original) && (!singleCopy || original.Mode != "cp") {
			continue
		}
		op := *original
		if !record.Initial(&op) {
			op.Session = cmp.Or(record.Caller(&op), fmt.Sprint("p", op.Process))
		}
		op.Client, op.Request, op.Served = "", "", ""
		if !op.Write() {
			op.Level = cmp.Or(levels[claim], store.Causal).String()
		}
		if op.Kind == history.Delete && op.Call.Value == "" {
			op.Call.Value = fmt.Sprint("#", i)
		}
		if singleCopy && op.Mode == "ap" {
			asCP(&op)
		}
		h.Ops = append(h.Ops, op)
	}
	switch {
	case claim == guarantee.Sequential:
		joinGroups(r, h.Ops)
	case !singleCopy:
		makeValuesUnique(&h, claim, c)
	}
	return &h
}

// plainOps returns a function that reports whether an operation is a get, put, delete or cas of a key that nothing
// else changes.
func plainOps(r *record.Record) func(*history.Op) bool {
	simple := func(op *history.Op) bool {
		return slices.Contains([]history.Kind{history.Get, history.Put, history.Delete, history.CAS}, op.Kind) &&
			!record.IsTyped(op) && op.TTL == 0 && op.Call.Lease == 0 && op.Lock == ""
	}
	changed, prefixes := map[record.Ref]bool{}, map[record.Ref]bool{}
	for _, op := range r.Ops {
		switch {
		case simple(op) || !op.Write() || op.Failed():
		case op.Kind == history.DeletePrefix:
			prefixes[record.Ref{Keyspace: op.Keyspace, Key: op.Prefix}] = true
		default:
			changed[record.KeyOf(op)] = true
			for _, s := range slices.Concat(op.Then, op.Else) {
				if s.Kind != history.Get {
					changed[record.Ref{Keyspace: op.Keyspace, Key: s.Key}] = true
				}
			}
		}
	}
	return func(op *history.Op) bool {
		for i := 0; len(prefixes) > 0 && i <= len(op.Key); i++ {
			if prefixes[record.Ref{Keyspace: op.Keyspace, Key: op.Key[:i]}] {
				return false
			}
		}
		return simple(op) && !changed[record.KeyOf(op)]
	}
}

// asCP turns an ap operation into one on a single copy of the data. A delete keeps its context: see record.Act.Spares.
func asCP(op *history.Op) {
	if len(op.Values) > 1 { // different siblings become a value that nobody wrote
		op.Values = []string{strings.Join(slices.Compact(slices.Clone(op.Values)), "\x00")}
	}
	op.Mode, op.Conflict, op.Revision = "cp", "", nil
}

// joinGroups makes each keyspace one group. It removes the revisions that then no longer form one order.
func joinGroups(r *record.Record, ops []history.Op) {
	groups := map[string]int{}
	for i := range ops {
		op := &ops[i]
		if _, known := groups[op.Keyspace]; !known {
			groups[op.Keyspace] = len(r.GroupsOf(op.Keyspace))
		}
		if groups[op.Keyspace] > 1 {
			op.Group, op.Revision, op.Replaced = "", nil, nil
		}
	}
}
