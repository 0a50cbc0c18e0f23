package timing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/partition"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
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

// Availability checks the availability during partitions and after heals. Calls that need no majority
// must be served on every side of a partition. Calls that need a majority must be served on the
// side that has one, and on no other. After the last heal, every kind of call that was ever served
// must be served again. A client without a session must serve unrelated keys, and must keep the order
// across keys while there is no fault. A new session, and one that has given up writes, must be served.
func Availability(r *record.Record) verdict.Result {
	var c verdict.Compared
	splits, healed, owed := splits(r), healed(r), 0
	all, duties := map[callKind]*callStats{}, []callKind{}
	for _, op := range r.Ops {
		if !common[op.Kind] || !record.Served(op) && !unserved(op) {
			continue
		}
		where := ""
		if i := slices.IndexFunc(splits, func(s split) bool { return s.inForce.Contains(op) }); i >= 0 {
			if v := splits[i].servedWithoutMajority(op); v != nil {
				return v.Result("cuts").With(c)
			}
			where = splits[i].requiredPlace(op)
		} else if op.Begin > healed {
			where = "after the last heal"
		}
		if where != "" {
			owed++
		}
		if where != "" || op.Client != "" || op.Via != "" {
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
			v := verdict.Violationf([]*history.Op{t.first, t.last}, "%s none of %d calls was served, from %s to %s: %s on %s%s, which succeeded elsewhere in the run",
				d.where, t.calls, show.Time(t.first.Start), show.Time(t.last.Start), d.op, show.Text(d.keyspace), d.asks)
			return v.Result("calls").With(c)
		}
	}
	if v := cmp.Or(blockedClient(r), needlesslyUnordered(r), outgrownSession(r)); v != nil {
		return v.Result("clients").With(c)
	}
	if v := cmp.Or(refusedSession(r), stuckWatch(r)); v != nil {
		return v.Result("sessions").With(c)
	}
	sentence := fmt.Sprintf("there was no unexpected outage (%s during partitions and after the last heal)", show.Count(owed, "call"))
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "calls", Sentence: sentence + clientSummary(r)}
}

// common has the kinds of calls that wait only for nodes, and not for other clients.
var common = map[history.Kind]bool{
	history.Get: true, history.Scan: true, history.Put: true, history.Delete: true, history.CAS: true,
	history.Incr: true, history.Txn: true, history.Add: true, history.Remove: true, history.Count: true, history.DeletePrefix: true,
}

// describeLevel describes the level of a read or the w of a write.
func describeLevel(op *history.Op) string {
	switch {
	case !op.Write():
		return " at " + record.Asked(op)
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
	t.served = t.served || record.Served(op)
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
		return record.Strong(op)
	}
	return op.W == "majority" || op.W == "all" || !op.Write() && record.Level(op) == "quorum"
}

// healed returns the end of the last fault, or history.Open if there was none.
func healed(r *record.Record) int64 {
	if len(r.History.Faults) == 0 {
		return history.Open
	}
	return slices.MaxFunc(r.History.Faults, func(a, b history.Window) int { return cmp.Compare(a.End, b.End) }).End
}

// split is a fault that divides the nodes into sides without contact, while no other fault is in
// force. A call that overlaps its injection or its heal proves nothing about a side.
type split struct {
	history.Window
	partition.Partition
	inForce history.Period
	placed  map[string]bool // keyspaces with a replica of every group on every node
}

func splits(r *record.Record) (splits []split) {
	cluster := partition.ClusterOf(r.History)
	for _, w := range r.History.Faults {
		if !slices.Contains([]string{"partition", "reset", "isolate-leader", "away"}, w.Fault) || !alone(r, w) {
			continue
		}
		if p, ok := cluster.Partition(w); ok && strings.Contains(w.Detail, "|") {
			splits = append(splits, split{w, p, r.History.InForce(w), placed(r, p.Nodes)})
		}
	}
	return splits
}

// alone reports whether no other fault overlaps w.
func alone(r *record.Record, w history.Window) bool {
	return !slices.ContainsFunc(r.History.Faults, w.Overlaps)
}

// placed returns the keyspaces for which, according to the dumps, all of these nodes have a replica
// of every group. For other keyspaces it is not known which side has a replica or a majority.
func placed(r *record.Record, nodes []string) map[string]bool {
	holders := map[record.GroupID][]string{}
	for _, rep := range r.History.Replicas {
		id := record.GroupID{Keyspace: rep.Keyspace, Group: rep.Group}
		holders[id] = append(holders[id], rep.Node)
	}
	placed := map[string]bool{}
	for id, have := range holders {
		lacks := slices.ContainsFunc(nodes, func(node string) bool { return !slices.Contains(have, node) })
		before, known := placed[id.Keyspace]
		placed[id.Keyspace] = !lacks && (before || !known)
	}
	return placed
}

// onMajority reports whether a node is on a side with a majority of the nodes. known is false if it is on no side.
func (s split) onMajority(node string) (majority, known bool) {
	i := s.SideOf(node)
	return i >= 0 && s.Majority(s.Sides[i]), i >= 0
}

// requiredPlace returns the place of a call if the side at which it was made must serve it, and
// otherwise "". It excludes calls that need a majority in the first seconds, until there is a
// leader. It also excludes reads of a session on cp, because the session may have seen more than
// the side has.
func (s split) requiredPlace(op *history.Op) string {
	most, known := s.onMajority(op.Node)
	level := record.Asked(op)
	switch {
	case !known || !s.placed[op.Keyspace] || op.W == "all" || level == "bounded":
		return ""
	case byMajority(op) && (!most || op.Start < s.inForce.Since.T+refusedSeconds*time.Second):
		return ""
	case op.Mode == "cp" && !byMajority(op) && level != "eventual":
		return ""
	case most:
		return "on the majority side of a partition"
	}
	return "on a minority side of a partition"
}

// servedWithoutMajority returns a violation if a call that needs a majority was served by a node on
// a side without one. That needs the record of when the partition was certainly in force.
func (s split) servedWithoutMajority(op *history.Op) *verdict.Violation {
	most, known := s.onMajority(op.ServedBy)
	if !known || most || s.Until == 0 || !s.placed[op.Keyspace] || !op.OK() || !byMajority(op) {
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "%s on %s%s at %s requires a majority, but was served by %s, on the minority side of the partition %s",
		op.Kind, show.Text(op.Keyspace), describeLevel(op), show.Time(op.Start), show.Text(op.ServedBy), s.Detail)
}

// The rest of this file checks calls that name a client and no session: see history.Call.Client.

// A client is blocked if at least blockedCalls calls on unrelated keys fail between the beginnings of two
// faults, and the last begins at least blockedTime after the first. A client may wait for a second before
// it gives up the order across keys.
const (
	blockedCalls = 3
	blockedTime  = 2 * time.Second
)

// blockedClient looks for a client whose calls fail because of what it has seen of other keys.
func blockedClient(r *record.Record) *verdict.Violation {
	type period struct {
		client string
		fault  int
	}
	failed := map[period][]*history.Op{}
	for _, op := range r.Ops {
		if op.Client == "" || op.OK() {
			continue
		}
		p := period{op.Client, lastFault(r, op.Begin)}
		if !failedForOtherKeys(r, op, p.fault) {
			continue
		}
		calls := append(failed[p], op)
		failed[p] = calls
		if len(calls) >= blockedCalls && op.Start-calls[0].Start >= blockedTime {
			return verdict.Violationf([]*history.Op{calls[0], op}, "%d calls of client %s failed from %s to %s although their keys needed nothing that was unreachable; the last is a %s of %s (%s)",
				len(calls), show.Text(op.Client), show.Time(calls[0].Start), show.Time(op.Start), op.Kind, record.KeyOf(op), show.Code(op))
		}
	}
	return nil
}

// lastFault returns the index of the last fault that began before seq, or -1.
func lastFault(r *record.Record, seq int64) int {
	for i, w := range slices.Backward(r.History.Faults) {
		if w.Begin < seq {
			return i
		}
	}
	return -1
}

// unreplicated reports whether the dumps show that the groups of an ap keyspace have one replica each.
func unreplicated(r *record.Record, keyspace string) bool {
	holder := map[string]string{} // by group
	for _, rep := range r.History.Replicas {
		if rep.Keyspace != keyspace || rep.ServedOnly || rep.Backup {
			continue
		}
		if node, ok := holder[rep.Group]; ok && node != rep.Node {
			return false
		}
		holder[rep.Group] = rep.Node
	}
	return len(holder) > 0
}

// failedForOtherKeys reports whether a call failed although its client had seen nothing of its key that
// may be unreachable. fault is the index of the last fault that began before the call.
//
// While exactly one node is down, the others hold all that was seen since it died, and they must serve
// ap calls. So then earlier calls count only if they began before that, and any unserved ap call counts,
// unless that node may have the only replica.
func failedForOtherKeys(r *record.Record, op *history.Op, fault int) bool {
	refused, horizon := op.Code == store.SessionUnreachable || op.Code == store.WritesLost, op.End
	if fault >= 0 {
		if w := r.History.Faults[fault]; w.Fault == "down" && w.Since < op.Begin && op.End <= w.Until && alone(r, w) {
			refused, horizon = refused || op.Mode == "ap" && !byMajority(op) && unserved(op) && !unreplicated(r, op.Keyspace), w.Since
		}
	}
	if !refused {
		return false
	}
	// A client forgets a key when it reports the loss. But the context of a write may still name it.
	var forgotten int64
	for _, loss := range r.LossesOf(op) {
		if loss.End < op.Begin && op.Covers == nil {
			forgotten = max(forgotten, loss.Begin)
		}
	}
	return !slices.ContainsFunc(r.ByKey[record.KeyOf(op)], func(seen *history.Op) bool {
		return seen != op && seen.Client == op.Client && (record.Served(seen) || seen.Write() && seen.Unclear()) && seen.Begin < horizon && seen.End > forgotten
	})
}

// How long after a heal a client may still give up the order across keys.
const (
	// Replicas must catch up, and the client must notice that.
	reorderTime = 5 * time.Second
	// A write is known to be lost only when its actor is closed. That takes up to two rounds of ten seconds.
	reorderTimeAfterLoss = 30 * time.Second
)

// needlesslyUnordered looks for a call that gave up the order across keys without a recent fault or session limit.
func needlesslyUnordered(r *record.Record) *verdict.Violation {
	limit := reorderTime
	if r.Any(func(op *history.Op) bool { return op.Volatile }) {
		limit = reorderTimeAfterLoss
	}
	excusedUntil := make(map[string]time.Duration) // by client
	for _, op := range r.Ops {
		if op.NoFloor {
			excusedUntil[op.Client] = op.Start + reorderTime
		}
		recent := func(w history.Window) bool { return w.Begin < op.End && op.Start <= w.Stop+limit }
		if op.Unordered && op.Start >= excusedUntil[op.Client] && !slices.ContainsFunc(r.History.Faults, recent) {
			return verdict.Violationf([]*history.Op{op}, "%s of %s at %s gave up the order across keys, although there was no fault in the %v before",
				op.Kind, record.KeyOf(op), show.Time(op.Start), limit)
		}
	}
	return nil
}

// SmallValue is the size up to which no keyspace is expected to refuse a value.
const SmallValue = 64 << 10

// outgrownSession looks for a small call on one key that failed with TooLarge, which leaves only its
// session or its dependencies as the cause. Histories without a client or a via in any call are not judged,
// because the releases that wrote them limited a session to 32 groups.
func outgrownSession(r *record.Record) *verdict.Violation {
	if !r.Any(func(op *history.Op) bool { return op.Client != "" || op.Via != "" }) {
		return nil
	}
	for _, k := range r.Keys {
		for _, op := range r.ByKey[k] {
			if op.Code == store.TooLarge && len(op.Call.Value) <= SmallValue {
				return verdict.Violationf([]*history.Op{op}, "%s of %s at %s failed with TooLarge, although the request is small", op.Kind, k, show.Time(op.Start))
			}
		}
	}
	return nil
}

// clientSummary returns the part of the sentence of availability about calls of clients, or "" if there
// are none.
func clientSummary(r *record.Record) string {
	calls, unordered := 0, 0
	for _, op := range r.Ops {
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
	return fmt.Sprintf("; default sessions gave up the order across keys in %d of %s", unordered, show.Count(calls, "call"))
}
