package history

import (
	"cmp"
	"time"
)

// Moment is a time between two lines. Seq is that of the line before it.
type Moment struct {
	Seq int64
	T   time.Duration
}

// Period is the part of a history between two moments.
type Period struct{ Since, Until Moment }

// Length returns how long the period lasted.
func (p Period) Length() time.Duration { return p.Until.T - p.Since.T }

// Contains reports whether the operation began and completed within the period.
func (p Period) Contains(op *Op) bool {
	return p.Since.Seq < op.Begin && op.End <= p.Until.Seq && op.End != Open
}

// InForce returns the period in which the whole fault was in force: from the end of its injection to the
// beginning of its heal. If the history has only the lines of that period, their times stand in. If it has
// neither, the period is the whole window.
func (h *History) InForce(w Window) Period {
	p := Period{Since: Moment{w.Begin, w.Start}, Until: Moment{w.End, w.Stop}}
	if w.Since < w.Begin || w.Until < w.Since || w.Until == 0 || w.Until > w.End {
		return p
	}
	since := Moment{w.Since, cmp.Or(w.SinceTime, h.PositionOf(w.Since).T)}
	until := Moment{w.Until, cmp.Or(w.UntilTime, h.PositionOf(w.Until).T)}
	return Period{since, until}
}

// Overlaps reports whether o is the window of another fault, and shares a part of the history with w.
func (w Window) Overlaps(o Window) bool { return o != w && o.Begin <= w.End && w.Begin <= o.End }
