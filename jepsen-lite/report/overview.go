package report

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/axis"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Limits of an overview.
const (
	maxLanes = 12
	maxRows  = 4 // of faults or leaders that overlap
)

// overview is the picture of a run, to scale. It has no fixed width: overview.html places its parts by percentages.
type overview struct {
	Faults  [][]faultBar // by row
	Leaders [][]reign    // by row
	Group   string       // of the Leaders, if there are several groups
	Lanes   []lane
	Ticks   []tick
	Blamed  string // the anomaly of the operation that a lane marks

	HiddenLanes int

	x axis.Scale
}

// span is a part of the time, and its place in the picture.
type span struct {
	From, To    time.Duration
	Left, Width float64 // in percent
}

func (s span) period() span { return s }

type tick struct {
	Left float64
	Text string
}

// faultBar is a fault while it is in force.
type faultBar struct {
	span
	Fault fault
}

// lane shows the calls that were sent to one node.
type lane struct {
	Node   string // empty for the calls whose client chose the node
	Bands  []sideBand
	Tracks [2]track // reads and writes
}

// sideBand is the place of a node in a partition, or the time of another fault.
type sideBand struct {
	span
	Role check.Role // empty for other faults
	Text string
}

type track struct {
	Name   string
	Cells  []cell
	Blamed *span // the response that a counterexample blames
}

// newOverview returns nil if the history has no calls or no times. wrong is the explanation of a failure, or nil.
func newOverview(h *history.History, faults []fault, wrong *check.Explanation) *overview {
	var calls []*history.Op
	from, to := time.Duration(math.MaxInt64), time.Duration(0)
	for i := range h.Ops {
		if op := &h.Ops[i]; isDrawn(op) {
			calls = append(calls, op)
			from, to = min(from, op.Start), max(to, op.Stop)
		}
	}
	for _, f := range faults {
		from, to = min(from, f.From), max(to, f.To)
	}
	if len(calls) == 0 || to <= from {
		return nil
	}
	if from < to/20 { // the axis begins with a round number
		from = min(from, 0)
	}
	o := &overview{x: axis.Scale{From: from.Seconds(), To: to.Seconds(), High: 100}}
	for _, t := range o.x.Ticks(10) {
		o.Ticks = append(o.Ticks, tick{o.x.At(t), number(t) + " s"})
	}
	var bars []faultBar
	for _, f := range faults {
		bars = append(bars, faultBar{o.span(f.From, f.To), f})
	}
	o.Faults = stack(bars)
	o.addLeaders(calls)
	o.addLanes(calls, faults, newSlots(h, faults, from, to), wrong)
	return o
}

// isDrawn reports whether an operation is a read or a write. Watches and locks wait for other clients, and
// the initial values of a history were not written by a call.
func isDrawn(op *history.Op) bool {
	return op.Kind != history.Watch && op.Kind != history.Hold && op.Kind != history.Lock && op.Begin >= 0
}

func (o *overview) span(from, to time.Duration) span {
	round := func(percent float64) float64 { return math.Round(percent*100) / 100 }
	left, right := round(o.x.Time(from)), round(o.x.Time(to))
	return span{From: from, To: to, Left: left, Width: round(right - left)}
}

// stack puts each bar into the first row in which it overlaps no other. The last of maxRows takes all that remain.
func stack[Bar interface{ period() span }](bars []Bar) (rows [][]Bar) {
	slices.SortStableFunc(bars, func(a, b Bar) int { return cmp.Compare(a.period().From, b.period().From) })
	for _, bar := range bars {
		i := slices.IndexFunc(rows, func(row []Bar) bool { return row[len(row)-1].period().To <= bar.period().From })
		if i < 0 && len(rows) < maxRows {
			rows = append(rows, nil)
		}
		if i < 0 {
			i = len(rows) - 1
		}
		rows[i] = append(rows[i], bar)
	}
	return rows
}

// addLanes adds a lane for each node that was called or partitioned.
func (o *overview) addLanes(calls []*history.Op, faults []fault, slots slots, wrong *check.Explanation) {
	byNode := map[string][]*history.Op{}
	for _, f := range faults {
		for _, side := range f.Sides {
			for _, node := range side.Nodes {
				byNode[node] = nil
			}
		}
	}
	for _, op := range calls {
		byNode[op.Node] = append(byNode[op.Node], op)
	}
	nodes := slices.SortedFunc(maps.Keys(byNode), func(a, b string) int { // n2 before n10
		return cmp.Or(len(a)-len(b), strings.Compare(a, b))
	})
	o.HiddenLanes = max(0, len(nodes)-maxLanes)
	for _, node := range nodes[:len(nodes)-o.HiddenLanes] {
		l := lane{Node: shorten(node, 40)}
		for _, f := range faults {
			l.Bands = append(l.Bands, o.band(f, node))
		}
		for i, name := range []string{"reads", "writes"} {
			own := slices.DeleteFunc(slices.Clone(byNode[node]), func(op *history.Op) bool { return op.Write() != (name == "writes") })
			l.Tracks[i] = track{Name: name, Cells: slots.count(own, o.span)}
			o.markBlamed(&l.Tracks[i], own, wrong)
		}
		o.Lanes = append(o.Lanes, l)
	}
}

// HasMinority reports whether some node was in a minority.
func (o *overview) HasMinority() bool {
	return slices.ContainsFunc(o.Lanes, func(l lane) bool {
		return slices.ContainsFunc(l.Bands, func(b sideBand) bool { return b.Role == check.Minority })
	})
}

// band returns the place of a node in a fault.
func (o *overview) band(f fault, node string) sideBand {
	b := sideBand{span: o.span(f.From, f.To)}
	for _, side := range f.Sides {
		if !slices.Contains(side.Nodes, node) {
			continue
		}
		b.Role, b.Text = side.Role, string(side.Role)
		if side.Role != check.Majority && side.Role != check.Minority {
			b.Text = shorten(side.Label(), 60)
		}
	}
	return b
}

// markBlamed marks the wrong operation, if it is one of the calls of the track.
func (o *overview) markBlamed(t *track, calls []*history.Op, wrong *check.Explanation) {
	if wrong == nil || wrong.Wrong == 0 {
		return
	}
	for _, op := range calls {
		if op.ID == wrong.Wrong {
			t.Blamed, o.Blamed = new(o.span(op.Stop, op.Stop)), cmp.Or(wrong.Anomaly, "wrong response")
		}
	}
}
