package epoch

import (
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ExcuseLosses returns a result of Timelines with no outcome for the ap writes that may be lost with a node. It
// marks them as Volatile. It returns timelines itself if there are none.
func (x *Index) ExcuseLosses(timelines *history.History) *history.History {
	losses := make([]loss, len(x.h.Losses))
	for i, l := range x.h.Losses {
		losses[i] = newLoss(l)
		losses[i].findLastHeld(x.h.Ops)
	}
	lost := map[int64]bool{}
	for i := range x.h.Ops {
		if op := &x.h.Ops[i]; op.Mode == "ap" && op.Write() && op.OK() && x.mayBeLost(op, losses) {
			lost[op.ID] = true
		}
	}
	if len(lost) == 0 {
		return timelines
	}
	h := *timelines
	h.Ops = slices.Clone(h.Ops)
	for i := range h.Ops {
		if op := &h.Ops[i]; lost[op.ID] && !record.Initial(op) {
			*op = withoutOutcome(*op)
			op.Volatile = true
		}
	}
	return &h
}

// mayBeLost reports whether one of the losses may have taken the last copy of a write.
func (x *Index) mayBeLost(op *history.Op, losses []loss) bool {
	var cuts group
	if k := x.keyspaces[op.Keyspace]; k != nil {
		cuts, _ = k.groupOf(op)
	}
	shard, _ := parseShard(op.Group)
	first := true
	for _, l := range losses {
		if op.Begin > l.Seq && !slices.Contains(l.Nodes, op.ServedBy) {
			continue
		}
		if slices.ContainsFunc(cuts, func(c cut) bool { return op.End <= c.Since && c.Seq < l.Seq }) {
			return false // the replicas are those of a later epoch
		}
		r := l.remaining[groupID{op.Keyspace, shard}]
		if !r.holds(op) {
			// The loss of a minority is no excuse for a write that a majority has acknowledged.
			return !(first && (op.W == "majority" || op.W == "all") && 2*len(r.nodes) > r.members)
		}
		first = false
	}
	return false
}

type groupID struct {
	keyspace string
	shard    uint32
}

// loss is a history.Loss with its replicas by group.
type loss struct {
	history.Loss
	remaining map[groupID]remaining
}

// remaining describes the replicas of a group that outlast a loss.
type remaining struct {
	nodes    []string
	members  int
	vector   map[string]uint64 // the writes that one of them holds
	lastHeld map[string]int64  // by node: the Begin of its last write that is in vector
}

func newLoss(l history.Loss) loss {
	byGroup := map[groupID]remaining{}
	for _, rep := range l.Remaining {
		id := groupID{rep.Keyspace, rep.Shard}
		r := byGroup[id]
		if r.vector == nil {
			r.vector, r.lastHeld = map[string]uint64{}, map[string]int64{}
		}
		r.nodes, r.members = append(r.nodes, rep.Node), max(r.members, rep.Members)
		for dot := range strings.SplitSeq(rep.Vector, ",") {
			r.vector[actorOf(dot)] = max(r.vector[actorOf(dot)], numberOf(dot))
		}
		byGroup[id] = r
	}
	return loss{l, byGroup}
}

// numberOf returns the number in a dot, or 0.
func numberOf(dot string) uint64 {
	_, number, _ := strings.Cut(dot, ":")
	n, _ := strconv.ParseUint(number, 10, 64)
	return n
}

// findLastHeld fills in lastHeld of each group. ops must be in the order of their calls.
func (l loss) findLastHeld(ops []history.Op) {
	for i := range ops {
		op := &ops[i]
		shard, _ := parseShard(op.Group)
		if r := l.remaining[groupID{op.Keyspace, shard}]; op.ServedBy != "" && r.includes(op.Dot) {
			r.lastHeld[op.ServedBy] = op.Begin
		}
	}
}

func (r remaining) includes(dot string) bool {
	n := numberOf(dot)
	return n > 0 && n <= r.vector[actorOf(dot)]
}

// holds reports whether one of the replicas certainly holds a write. A vector may omit closed actors, and a write may
// have no dot. But a replica that holds a write also holds those that the same node had accepted before.
func (r remaining) holds(op *history.Op) bool {
	return r.includes(op.Dot) || op.End < r.lastHeld[op.ServedBy] || slices.Contains(r.nodes, op.ServedBy) || op.W == "all" && len(r.nodes) > 0
}
