package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// A kind of call counts as refused only if none of at least refusedCalls calls, in at least
// refusedSeconds different seconds, was served. That is long enough for an election or a short
// overload of the machine.
const (
	refusedCalls   = 20
	refusedSeconds = 5
)

// callKind is a kind of call, with the place where it must be served; "" means anywhere.
type callKind struct{ where, keyspace, op, asks string }

// callStats counts the calls of a callKind.
type callStats struct {
	calls, seconds int
	served         bool
	first, last    *history.Op
}

// available checks the availability during partitions and after heals. Calls that need no majority
// must be served on every side of a partition. Calls that need a majority must be served on the
// side that has one, and on no other. After the last heal, every kind of call that was ever served
// must be served again. A client without a session must serve unrelated keys, and must keep the order
// across keys while there is no fault.
func available(r *record) Result {
	var c Compared
	splits, healed, owed := r.splits(), r.healed(), 0
	all, duties := map[callKind]*callStats{}, []callKind{}
	for _, op := range r.ops {
		if !common[op.Kind] || !served(op) && !unserved(op) {
			continue
		}
		where := ""
		if i := slices.IndexFunc(splits, func(s split) bool { return s.Begin < op.Begin && op.Begin < s.End }); i >= 0 {
			if v := splits[i].servedWithoutMajority(op); v != nil {
				return withCompared(v.result("cuts"), c)
			}
			where = splits[i].requiredPlace(op)
		} else if op.Begin > healed {
			where = "after the last heal"
		}
		if where != "" {
			owed++
		}
		if where != "" || op.Client != "" {
			c.Ops++
		}
		for _, place := range slices.Compact([]string{"", where}) {
			d := callKind{place, op.Keyspace, string(op.Kind), describeLevel(op)}
			if all[d] == nil {
				all[d], duties = &callStats{first: op, last: op}, append(duties, d)
			}
			all[d].add(op)
		}
	}
	for _, d := range duties {
		if t := all[d]; t.refused() && all[callKind{"", d.keyspace, d.op, d.asks}].served {
			v := violationf([]*history.Op{t.first, t.last}, "%s none of %d calls was served, from %s to %s: %s on %s%s, which is served otherwise",
				d.where, t.calls, at(t.first.Start), at(t.last.Start), d.op, show(d.keyspace), d.asks)
			return withCompared(v.result("calls"), c)
		}
	}
	if v := cmp.Or(r.blockedClient(), r.needlesslyUnordered(), r.outgrownSession()); v != nil {
		return withCompared(v.result("clients"), c)
	}
	sentence := fmt.Sprintf("%d calls on sides of cuts and after the last heal, and no kind of them was refused for long", owed)
	return Result{Verdict: Pass, Compared: c, Stage: "calls", Sentence: sentence + r.clientSummary()}
}

// common has the kinds of calls that wait only for nodes, and not for other clients.
var common = map[history.Kind]bool{
	history.Get: true, history.Scan: true, history.Put: true, history.Delete: true, history.CAS: true,
	history.Incr: true, history.Txn: true, history.Add: true, history.Remove: true,
}

// describeLevel describes the level of a read or the w of a write.
func describeLevel(op *history.Op) string {
	switch {
	case !op.Write():
		return " at " + asked(op)
	case op.W != "":
		return " with w=" + op.W
	}
	return ""
}

func (t *callStats) add(op *history.Op) {
	if t.calls == 0 || op.Start/time.Second != t.last.Start/time.Second {
		t.seconds++
	}
	t.calls++
	t.served = t.served || served(op)
	t.last = op
}

func (t *callStats) refused() bool {
	return !t.served && t.calls >= refusedCalls && t.seconds >= refusedSeconds
}

// unserved reports whether a call failed because no node could serve it. Other failures are caused
// by the request itself, by the state of its session, or by overload.
func unserved(op *history.Op) bool {
	switch op.Code {
	case store.Unavailable, store.NotLeader, store.CircuitOpen, store.TooStale, store.Unknown, "":
		return !op.OK()
	case store.NotReplicated:
		return byMajority(op)
	}
	return false
}

// byMajority reports whether a call needs a majority.
func byMajority(op *history.Op) bool {
	if op.Mode == "cp" {
		return strong(op)
	}
	return op.W == "majority" || op.W == "all" || !op.Write() && level(op) == "quorum"
}

// healed returns the end of the last fault, or history.Open if there was none.
func (r *record) healed() int64 {
	if len(r.h.Faults) == 0 {
		return history.Open
	}
	return slices.MaxFunc(r.h.Faults, func(a, b history.Window) int { return cmp.Compare(a.End, b.End) }).End
}

// split is a fault that divides the nodes into sides without contact, while no other fault is in
// force.
type split struct {
	history.Window
	placed map[string]bool // keyspaces with a replica of every group on every node
}

func (r *record) splits() (splits []split) {
	for i, w := range r.h.Faults {
		alone := true
		for j, o := range r.h.Faults {
			alone = alone && (i == j || w.End < o.Begin || o.End < w.Begin)
		}
		if alone && slices.Contains([]string{"partition", "reset", "isolate-leader", "away"}, w.Fault) {
			splits = append(splits, split{w, r.placed(nodesIn(w.Detail))})
		}
	}
	return splits
}

// placed returns the keyspaces for which, according to the dumps, all of these nodes have a replica
// of every group. For other keyspaces it is not known which side has a replica or a majority.
func (r *record) placed(nodes []string) map[string]bool {
	holders := map[groupID][]string{}
	for _, rep := range r.h.Replicas {
		id := groupID{rep.Keyspace, rep.Group}
		holders[id] = append(holders[id], rep.Node)
	}
	placed := map[string]bool{}
	for id, have := range holders {
		lacks := slices.ContainsFunc(nodes, func(node string) bool { return !slices.Contains(have, node) })
		before, known := placed[id.keyspace]
		placed[id.keyspace] = !lacks && (before || !known)
	}
	return placed
}

// majority reports whether a side has a majority of the nodes.
func (s split) majority(side string) bool { return 2*len(nodesIn(side)) > len(nodesIn(s.Detail)) }

// requiredPlace returns the place of a call if the side at which it was made must serve it, and
// otherwise "". It excludes calls that need a majority in the first seconds, until there is a
// leader. It also excludes reads of a session on cp, because the session may have seen more than
// the side has.
func (s split) requiredPlace(op *history.Op) string {
	side := sideIn(s.Window, op.Node)
	level, most := asked(op), s.majority(side)
	switch {
	case side == "" || !s.placed[op.Keyspace] || op.W == "all" || level == "bounded":
		return ""
	case byMajority(op) && (!most || op.Start < s.Start+refusedSeconds*time.Second):
		return ""
	case op.Mode == "cp" && !byMajority(op) && level != "eventual":
		return ""
	case most:
		return "on the side of a cut that has a majority"
	}
	return "on a side of a cut without a majority"
}

// servedWithoutMajority returns a violation if a call that needs a majority was served by a node on
// a side without one, entirely during the partition.
func (s split) servedWithoutMajority(op *history.Op) *violation {
	side := sideIn(s.Window, op.ServedBy)
	if side == "" || s.majority(side) || !s.placed[op.Keyspace] || !op.OK() || !byMajority(op) || op.Begin <= s.Since || op.End > s.Until {
		return nil
	}
	return violationf([]*history.Op{op}, "%s on %s%s at %s takes a majority, and was served by %s, on the smaller side of the cut %s",
		op.Kind, show(op.Keyspace), describeLevel(op), at(op.Start), show(op.ServedBy), s.Detail)
}
