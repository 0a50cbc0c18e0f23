package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// slotCount is about the number of slots. Each beginning and end of a fault may add one.
const slotCount = 120

// slots divides the time of a run. No slot crosses the beginning or the end of a fault.
type slots struct {
	edges []history.Moment // ascending
	// earliest has, for each slot, the first slot of the latest fault that is in force during it, or else 0.
	earliest []int
}

// cell counts the calls of one node and kind in one slot.
type cell struct {
	span
	// The calls that returned in the slot. During a fault, they omit the calls from before it: a node may have
	// served those before it was cut off.
	Served, Unserved int
	// The other calls that were in progress, and those of them that were never served.
	Waiting, InVain int
}

// Class returns the look of the cell.
func (c cell) Class() string {
	switch {
	case c.Served > 0 && c.Unserved > 0:
		return "mixed"
	case c.Served > 0:
		return "served"
	case c.Unserved > 0:
		return "unserved"
	case c.InVain > 0:
		return "in-vain"
	}
	return "waiting"
}

// Title describes the cell for a tooltip.
func (c cell) Title() string {
	return fmt.Sprintf("%s to %s: %d served, %d not served, %d in progress", at(c.From), at(c.To), c.Served, c.Unserved, c.Waiting)
}

func compareMoments(a, b history.Moment) int {
	return cmp.Or(cmp.Compare(a.T, b.T), cmp.Compare(a.Seq, b.Seq))
}

// newSlots divides the time between from and to. faults are the first faults of h.
func newSlots(h *history.History, faults []fault, from, to time.Duration) slots {
	periods := make([]history.Period, len(faults))
	fixed := []history.Moment{{T: from, Seq: math.MinInt64}, {T: to, Seq: history.Open}}
	for i, f := range faults {
		// In virtual time, lines before and after a change can have its time. The seq tells them apart.
		periods[i] = h.InForce(h.Faults[i])
		periods[i].Since.T, periods[i].Until.T = f.From, f.To
		fixed = append(fixed, periods[i].Since, periods[i].Until)
	}
	slices.SortFunc(fixed, compareMoments)
	s := slots{edges: []history.Moment{fixed[0]}}
	for i, next := range fixed[1:] {
		length := float64(next.T - fixed[i].T)
		n := math.Round(slotCount * length / float64(to-from))
		for j := 1.0; j < n; j++ {
			s.edges = append(s.edges, history.Moment{T: fixed[i].T + time.Duration(length*j/n), Seq: fixed[i].Seq})
		}
		s.edges = append(s.edges, next)
	}
	s.earliest = make([]int, len(s.edges)-1)
	for _, p := range periods {
		first, end := slices.Index(s.edges, p.Since), slices.Index(s.edges, p.Until)
		for i := first; i < end; i++ {
			s.earliest[i] = max(s.earliest[i], first)
		}
	}
	return s
}

// of returns the index of the slot with a line of the history.
func (s slots) of(t time.Duration, seq int64) int {
	line := history.Moment{T: t, Seq: seq}
	after := sort.Search(len(s.edges), func(i int) bool { return compareMoments(s.edges[i], line) >= 0 })
	return min(max(after-1, 0), len(s.edges)-2)
}

// count returns a cell for each slot in which one of the calls returned or was in progress. place locates a slot.
func (s slots) count(calls []*history.Op, place func(from, to time.Duration) span) []cell {
	cells := make([]cell, len(s.edges)-1)
	for _, op := range calls {
		first, last, served := s.of(op.Start, op.Begin), s.of(op.Stop, op.End), check.Served(op)
		for i := first; i <= last; i++ {
			c := &cells[i]
			returned := i == last && op.End != history.Open && first >= s.earliest[i]
			switch {
			case returned && served:
				c.Served++
			case returned:
				c.Unserved++
			case served:
				c.Waiting++
			default:
				c.Waiting++
				c.InVain++
			}
		}
	}
	for i := range cells {
		cells[i].span = place(s.edges[i].T, s.edges[i+1].T)
	}
	return slices.DeleteFunc(cells, func(c cell) bool { return c.Served+c.Unserved+c.Waiting == 0 })
}
