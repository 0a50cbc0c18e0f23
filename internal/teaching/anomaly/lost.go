package anomaly

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// findLostWrite looks for an acknowledged write after seq that a read proves to be gone, although no other
// write knew of it. It reports only losses that the history proves.
func findLostWrite(h *history.History, ops []history.Op, seq int64) Finding {
	byKey := map[string][]history.Op{}
	for _, op := range ops {
		byKey[keyOf(op)] = append(byKey[keyOf(op)], op)
	}
	for _, w := range ops {
		if isRead(w) || w.Kind == history.Delete || !w.OK() || w.Begin <= seq {
			continue
		}
		k := keyHistory{h, byKey[keyOf(w)]}
		replaced := k.knowinglyReplaced(w)
		for _, r := range k.ops {
			if isRead(r) && r.End < replaced && k.provesGone(r, w) {
				return k.explainLoss(w, r)
			}
		}
	}
	return satisfied(NoLostWrites, ops)
}

// keyHistory has the operations on one key, and the history with the faults.
type keyHistory struct {
	h   *history.History
	ops []history.Op
}

// knowinglyReplaced returns the beginning of the first write that may have known of w, or history.Open.
func (k keyHistory) knowinglyReplaced(w history.Op) int64 {
	for _, other := range k.ops {
		if !isRead(other) && other.ID != w.ID && other.End > w.Begin && k.mayKnow(other, w) {
			return other.Begin
		}
	}
	return history.Open
}

// mayKnow reports whether the write other may have been made with knowledge of w.
func (k keyHistory) mayKnow(other, w history.Op) bool {
	if slices.Contains(other.Covers, w.Call.Value) || other.Kind == history.CAS && other.Expect == w.Call.Value {
		return true
	}
	if other.Session == w.Session && w.Begin < other.Begin {
		return true
	}
	var last history.Op // of the same client
	for _, op := range k.ops {
		if op.Session == other.Session && op.End < other.Begin {
			if last = op; returns(op, w) {
				return true
			}
		}
	}
	if isRead(last) {
		return false // the client acted on a value that it had read, and it had never seen w
	}
	// A write without a read overwrites whatever its replica holds.
	return isCP(w) || hadReached(w, other) || w.End < other.Begin && !k.separated(w, other)
}

// separated reports whether faults stood between the nodes of two writes all the time from the beginning of
// the first write to that of the second.
func (k keyHistory) separated(first, second history.Op) bool {
	for seq := first.Begin; seq <= second.Begin; {
		i := slices.IndexFunc(k.h.Faults, func(f history.Window) bool {
			return f.Begin < seq && seq < f.End && maySeparate(f, first.Node, second.Node)
		})
		if i < 0 {
			return false
		}
		seq = k.h.Faults[i].End
	}
	return true
}

// maySeparate reports whether a fault can keep the writes of one node from another. A wrong clock cannot,
// nor can a partition, such as n1|n2,n3, that has both nodes on one side.
func maySeparate(f history.Window, a, b string) bool {
	sides := strings.Split(f.Detail, "|")
	hasBoth := func(side string) bool {
		nodes := strings.Split(strings.ReplaceAll(side, " ", ""), ",")
		return slices.Contains(nodes, a) && slices.Contains(nodes, b)
	}
	return !isClockFault(f) && (len(sides) == 1 || !slices.ContainsFunc(sides, hasBoth))
}

func isClockFault(w history.Window) bool { return w.Fault == "skew" || w.Fault == "strobe" }

// provesGone reports whether the read r shows that w was replaced, and is not merely on its way.
func (k keyHistory) provesGone(r, w history.Op) bool {
	switch {
	case r.Begin < w.End || returns(r, w):
		return false
	case isCP(r):
		return r.Served == store.Strong.String() || r.Served == "" && r.Level == store.Strong.String()
	case hadReached(w, r):
		return true
	case slices.ContainsFunc(k.ops, func(seen history.Op) bool {
		return seen.End < r.Begin && returns(seen, w) && sameNode(seen, r) && k.onlySource(seen).ID == w.ID
	}):
		return true
	}
	// The network is whole, and last-writer-wins will prefer the later put everywhere.
	winner := k.onlySource(r)
	return !hasSiblings(r) && !k.h.InFault(r.Begin) && winner.Kind == history.Put && w.End < winner.Begin && !slices.ContainsFunc(k.h.Faults, isClockFault)
}

// onlySource returns the write that r has read. It returns the zero Op if there are several or none.
func (k keyHistory) onlySource(r history.Op) (source history.Op) {
	for _, w := range k.ops {
		if returns(r, w) {
			if source.Kind != "" {
				return history.Op{}
			}
			source = w
		}
	}
	return source
}

func (k keyHistory) explainLoss(w, r history.Op) Finding {
	lost := fmt.Sprintf("%s's write of %s was acknowledged", w.Session, Quote(w.Call.Value))
	switch winner := k.onlySource(r); {
	case winner.Kind == "":
		return violation(NoLostWrites, fmt.Sprintf("%s, but it is gone: %s got %s.", lost, r.Session, result(r)), w, r)
	case winner.Kind == history.Delete:
		return violation(NoLostWrites, fmt.Sprintf("%s, but %s deleted the key without seeing it.", lost, winner.Session), w, winner, r)
	case winner.End < w.Begin:
		return violation(NoLostWrites, fmt.Sprintf("%s, but %s's earlier write of %s won.", lost, winner.Session, Quote(winner.Call.Value)), w, winner, r)
	default:
		return violation(NoLostWrites, fmt.Sprintf("%s, but %s replaced it with %s without seeing it.", lost, winner.Session, Quote(winner.Call.Value)), w, winner, r)
	}
}
