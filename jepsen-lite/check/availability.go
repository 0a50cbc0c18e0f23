package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/timing"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Row counts the calls of one kind at one node in one phase of the faults. A call counts as OK only
// if it succeeded at the level that was asked for. A refusal is safe, but does not count as
// available.
type Row struct {
	Node     string `json:"node"`
	Side     string `json:"side"` // the nodes on its side of the cut; empty if there was none
	Keyspace string `json:"keyspace"`
	Op       string `json:"op"`
	Level    string `json:"level"` // asked for; empty for writes
	Phase    string `json:"phase"` // before, during or after the faults
	Ops      int    `json:"ops"`
	OK       int    `json:"ok"`
}

// Table has the availability of each kind of call, and the time of the recovery.
type Table struct {
	Rows []Row
	// Recovery is the time from the end of the last fault until every kind of call that had failed
	// during a fault succeeded again. Recovered is false if there was no fault or none of the calls
	// failed, if a fault never ended, or if some kind of call never succeeded again.
	Recovery  time.Duration
	Recovered bool
}

func (t Table) recoveryMS() *int64 {
	if !t.Recovered {
		return nil
	}
	return new(t.Recovery.Milliseconds())
}

// Availability counts the served calls per node, kind, level and phase. A call belongs to the phase
// in which it began.
func Availability(h *history.History) Table {
	rows, rowOf := map[Row]*Row{}, rowsOf(h)
	for i := range h.Ops {
		op := &h.Ops[i]
		id := rowOf(op)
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
	t := Table{Rows: make([]Row, 0, len(rows))}
	for _, row := range rows {
		t.Rows = append(t.Rows, *row)
	}
	phases := []string{"before", "during", "after"}
	slices.SortFunc(t.Rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Op, b.Op), cmp.Compare(a.Level, b.Level), cmp.Compare(a.Node, b.Node),
			cmp.Compare(slices.Index(phases, a.Phase), slices.Index(phases, b.Phase)))
	})
	t.Recovery, t.Recovered = recovery(h)
	return t
}

// rowsOf returns a function that returns the row of an operation, without its numbers.
func rowsOf(h *history.History) func(*history.Op) Row {
	sides := map[string]string{} // by node
	return func(op *history.Op) Row {
		if _, known := sides[op.Node]; !known {
			sides[op.Node] = side(h, op.Node)
		}
		row := Row{Node: op.Node, Side: sides[op.Node], Keyspace: op.Keyspace, Op: string(op.Kind), Phase: phase(h, op.Begin)}
		if !op.Write() {
			row.Level = record.Asked(op)
		}
		return row
	}
}

func phase(h *history.History, seq int64) string {
	switch {
	case h.InFault(seq):
		return "during"
	case slices.ContainsFunc(h.Faults, func(w history.Window) bool { return w.Begin < seq }):
		return "after"
	}
	return "before"
}

// side returns the side of the last partition that the node was on. The detail of a partition lists
// the nodes of each side, separated by commas, with a bar between the sides.
func side(h *history.History, node string) string {
	for _, w := range slices.Backward(h.Faults) {
		if part := timing.SideIn(w, node); part != "" {
			return part
		}
	}
	return ""
}

// recovery returns the longest time from the last heal to the first success, over all kinds of
// calls that failed during a fault. It returns false if there is no such time.
func recovery(h *history.History) (time.Duration, bool) {
	if len(h.Faults) == 0 {
		return 0, false
	}
	var healed history.Window
	for _, w := range h.Faults {
		if w.End == history.Open {
			return 0, false
		}
		if w.End > healed.End {
			healed = w
		}
	}
	stopped, again, rowOf := map[Row]bool{}, map[Row]time.Duration{}, rowsOf(h)
	for i := range h.Ops {
		op := &h.Ops[i]
		id := rowOf(op)
		id.Phase = ""
		switch {
		case h.InFault(op.Begin) && !record.Served(op):
			stopped[id] = true
		case op.Begin > healed.End && record.Served(op):
			if took, ok := again[id]; !ok || op.Stop-healed.Stop < took {
				again[id] = op.Stop - healed.Stop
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
