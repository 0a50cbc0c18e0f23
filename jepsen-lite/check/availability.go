package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Row counts the calls of one kind at one node in one phase of the faults. A call counts as OK only
// if it succeeded at the level that was asked for. A refusal is safe, but does not count as
// available.
type Row struct {
	Node     string `json:"node"`
	Side     string `json:"side"` // the nodes on its side of the partition; empty outside of partitions
	Keyspace string `json:"keyspace"`
	Op       string `json:"op"`
	Level    string `json:"level"` // asked for; empty for writes
	Phase    string `json:"phase"` // before, during, changing or after; see availabilityOf
	Ops      int    `json:"ops"`
	OK       int    `json:"ok"`
}

// availabilityTable has the availability of each kind of call, and the time of the recovery.
type availabilityTable struct {
	Rows []Row
	// Recovery is the time from the beginning of the last heal until every kind of call that had failed
	// during a fault succeeded again. Recovered is false if there was no fault or none of the calls
	// failed, if a fault never ended, or if some kind of call never succeeded again.
	Recovery  time.Duration
	Recovered bool
}

func (t availabilityTable) recoveryMS() *int64 {
	if !t.Recovered {
		return nil
	}
	return new(t.Recovery.Milliseconds())
}

// availabilityOf counts the served calls per node, side, kind, level and phase. The phase of a call is during if it
// began and completed while one fault was in force, and changing if it overlaps an injection or a heal. The other
// calls are before or after the first fault.
func availabilityOf(h *history.History) availabilityTable {
	rows, faults := map[Row]*Row{}, placeFaults(h)
	for i := range h.Ops {
		op := &h.Ops[i]
		id := rowOf(op)
		id.Phase, id.Side = phaseOf(h, faults, op)
		row := rows[id]
		if row == nil {
			row = new(id)
			rows[id] = row
		}
		row.Ops++
		if record.Served(op) {
			row.OK++
		}
	}
	t := availabilityTable{Rows: make([]Row, 0, len(rows))}
	for _, row := range rows {
		t.Rows = append(t.Rows, *row)
	}
	phases := []string{"before", "during", "changing", "after"}
	slices.SortFunc(t.Rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Op, b.Op), cmp.Compare(a.Level, b.Level), cmp.Compare(a.Node, b.Node),
			cmp.Compare(slices.Index(phases, a.Phase), slices.Index(phases, b.Phase)), cmp.Compare(a.Side, b.Side))
	})
	t.Recovery, t.Recovered = recovery(h)
	return t
}

// rowOf returns the row of an operation, without its side, its phase and its numbers.
func rowOf(op *history.Op) Row {
	row := Row{Node: op.Node, Keyspace: op.Keyspace, Op: string(op.Kind)}
	if !op.Write() {
		row.Level = record.Asked(op)
	}
	return row
}

// phaseOf returns the phase of a call and, during a partition, the side of its node. A partition takes
// precedence over other faults.
func phaseOf(h *history.History, faults []placedFault, op *history.Op) (phase, side string) {
	for i := range faults {
		f := &faults[i]
		if !f.inForce.Contains(op) {
			continue
		}
		phase = "during"
		if p := f.partition; p != nil && p.SideOf(op.Node) >= 0 {
			return phase, strings.Join(p.Sides[p.SideOf(op.Node)].Nodes, ",")
		}
	}
	switch {
	case phase != "":
		return phase, ""
	case !withoutFault(h, op):
		return "changing", ""
	case len(faults) > 0 && faults[0].Begin < op.Begin:
		return "after", ""
	}
	return "before", ""
}

// recovery returns the longest time from the beginning of the last heal to the first success, over all kinds of
// calls that failed during a fault. It returns false if there is no such time.
func recovery(h *history.History) (time.Duration, bool) {
	var healed history.Moment
	for _, w := range h.Faults {
		if w.End == history.Open {
			return 0, false
		}
		if until := h.InForce(w).Until; until.Seq > healed.Seq {
			healed = until
		}
	}
	stopped, again := map[Row]bool{}, map[Row]time.Duration{}
	for i := range h.Ops {
		op := &h.Ops[i]
		id := rowOf(op)
		switch {
		case h.InFault(op.Begin) && !record.Served(op):
			stopped[id] = true
		case op.Begin > healed.Seq && record.Served(op):
			if took, ok := again[id]; !ok || op.Stop-healed.T < took {
				again[id] = op.Stop - healed.T
			}
		}
	}
	var longest time.Duration
	for id := range stopped {
		took, ok := again[id]
		if !ok {
			return 0, false
		}
		longest = max(longest, took)
	}
	return longest, len(stopped) > 0
}
