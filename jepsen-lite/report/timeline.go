package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/axis"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

const (
	maxDrawn = 1500 // operations; with more, a browser takes seconds to draw the page
	maxLanes = 60
	left     = 110.0 // x coordinate at which the lanes begin
	top      = 24.0
	lane     = 22.0
	thick    = 12.0
)

// timeline shows a history to scale, with one lane per client and one bar per operation.
type timeline struct {
	drawing
	Drawn, All int
	Lost       int // number of lanes that are not drawn
}

// newTimeline draws all operations or, if there are too many, those around the witness. For the key
// of order it also draws the points at which the operations may have taken effect.
func newTimeline(h *history.History, around []int64, order *check.Order) timeline {
	ops := selectOps(h, around)
	t := timeline{drawing: drawing{Name: "timeline of the operations, to scale", Width: 1600}, Drawn: len(ops), All: len(h.Ops)}
	if len(ops) == 0 {
		return t
	}
	x := axis.Scale{From: ops[0].Start.Seconds(), Low: left, High: t.Width - 20}
	for _, op := range ops {
		x.From, x.To = min(x.From, op.Start.Seconds()), max(x.To, op.Stop.Seconds())
	}
	x.To = max(x.To, x.From+1e-6)
	rows := t.lanes(ops)
	t.Height = top + lane*float64(len(t.Labels)) + 20
	t.shade(h, x, 0, t.Height-20)
	for _, at := range x.Ticks(8) {
		t.Rules = append(t.Rules, rule{x.At(at), top - 6, x.At(at), t.Height - 18})
		t.Labels = append(t.Labels, label{X: x.At(at), Y: t.Height - 4, Anchor: "middle", Text: number(at) + " s"})
	}
	for _, op := range ops {
		if y, ok := rows[client(op)]; ok {
			t.bar(op, x, y, slices.Contains(around, op.ID), order)
		}
	}
	return t
}

// bar draws an operation and, if order has it, the point at which it may have taken effect.
func (t *timeline) bar(op *history.Op, x axis.Scale, y float64, witness bool, order *check.Order) {
	from := x.Time(op.Start)
	t.Marks = append(t.Marks, opMark(op, from, y, max(2, x.Time(op.Stop)-from), witness))
	if order == nil {
		return
	}
	if point, known := order.Points[op.ID]; known {
		t.Marks = append(t.Marks, mark{"point", dot(x.Time(point), y+thick/2, 3), fmt.Sprintf("op %d can have taken effect at %s", op.ID, at(point))})
	} else if _, lost := slices.BinarySearch(order.Lost, op.ID); lost {
		t.Marks = append(t.Marks, mark{"lost", dot(from, y+thick/2, 6), fmt.Sprintf("op %d does not fit into the longest order found", op.ID)})
	}
}

// selectOps returns the operations to draw: all of them or, if there are too many, those around the
// witness.
func selectOps(h *history.History, around []int64) (ops []*history.Op) {
	from := 0
	if len(h.Ops) > maxDrawn {
		at := slices.IndexFunc(h.Ops, func(op history.Op) bool { return slices.Contains(around, op.ID) })
		from = max(0, min(at-maxDrawn/4, len(h.Ops)-maxDrawn))
	}
	for i := from; i < len(h.Ops) && len(ops) < maxDrawn; i++ {
		ops = append(ops, &h.Ops[i])
	}
	return ops
}

// clientRow identifies a lane: a client and the node that it called.
type clientRow struct {
	process int
	node    string
}

func client(op *history.Op) clientRow { return clientRow{op.Process, op.Node} }

func (w clientRow) String() string {
	name := fmt.Sprintf("client %d", w.process)
	if w.node != "" {
		name += " → " + w.node
	}
	return name
}

// clients returns the lanes of the operations, sorted.
func clients(ops []*history.Op) (all []clientRow) {
	for _, op := range ops {
		all = append(all, client(op))
	}
	slices.SortFunc(all, func(a, b clientRow) int {
		return cmp.Or(cmp.Compare(a.process, b.process), cmp.Compare(a.node, b.node))
	})
	return slices.Compact(all)
}

func (t *timeline) lanes(ops []*history.Op) map[clientRow]float64 {
	all := clients(ops)
	t.Lost = max(0, len(all)-maxLanes)
	rows := map[clientRow]float64{}
	for i, w := range all[:len(all)-t.Lost] {
		y := top + float64(i)*lane
		rows[w] = y
		t.Labels = append(t.Labels, label{X: left - 6, Y: y + thick - 2, Anchor: "end", Text: shorten(w.String(), 17)})
	}
	return rows
}

// opMark returns the bar of an operation: a box if it succeeded, a box with a cross if it failed,
// and an arrow if its outcome is unknown.
func opMark(op *history.Op, x, y, w float64, witness bool) mark {
	m := mark{Class: "ok", Title: title(op)}
	switch {
	case op.Failed():
		m.Class = "fail"
		m.Path = fmt.Sprintf("M%.1f %.1fh%.1fv%.0fh-%.1fzM%.1f %.1fl8 8m0 -8l-8 8", x, y, w, thick, w, x+w/2-4, y+2)
	case op.Unclear():
		m.Class = "unknown"
		m.Path = fmt.Sprintf("M%.1f %.1fh%.1fl8 6l-8 6h-%.1fz", x, y, w, w)
	default:
		m.Path = fmt.Sprintf("M%.1f %.1fh%.1fv%.0fh-%.1fz", x, y, w, thick, w)
	}
	if op.Write() && op.OK() {
		m.Class += " write"
	}
	if witness {
		m.Class += " witness"
	}
	return m
}

// opsByID returns the operations with these ids, in the order in which they were called.
func opsByID(h *history.History, ids []int64) (ops []*history.Op) {
	for i := range h.Ops {
		if slices.Contains(ids, h.Ops[i].ID) {
			ops = append(ops, &h.Ops[i])
		}
	}
	return ops
}

// describeTimes describes when an operation was called and answered.
func describeTimes(op *history.Op) string {
	if op.End == history.Open {
		return at(op.Start) + " and got no response"
	}
	return fmt.Sprintf("%s to %s", at(op.Start), at(op.Stop))
}

func shorten(s string, most int) string {
	if cut := fmt.Sprintf("%.*s", most, s); cut != s {
		return cut + "…"
	}
	return s
}
