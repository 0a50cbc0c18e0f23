package top

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Line is a line for a terminal. Colour is an SGR code for the whole line, or "".
type Line struct{ Text, Colour string }

const (
	plain  = ""
	bold   = "1"
	red    = "31"
	yellow = "33"
)

// Lines returns the frame as text.
func (f Frame) Lines() []Line {
	out := []Line{{f.heading(), bold}}
	out = append(out, f.nodeLines()...)
	if len(f.Groups) > 0 {
		out = append(out, Line{})
		out = append(out, f.groupLines()...)
	}
	if len(f.rules) > 0 {
		out = append(out, Line{})
		out = append(out, f.linkLines()...)
	}
	if len(f.Findings) > 0 || len(f.Unseen) > 0 {
		out = append(out, Line{})
	}
	for _, x := range (doctor.Diagnosis{Findings: f.Findings}).Problems() {
		if x.Severity == doctor.Fault {
			out = append(out, Line{"✗ " + x.What, red})
		} else {
			out = append(out, Line{"! " + x.What, yellow})
		}
	}
	if len(f.Unseen) > 0 {
		out = append(out, Line{"the metrics of " + format.List(f.Unseen) + " could not be read", plain})
	}
	for i := range out {
		out[i].Text = printable(out[i].Text)
	}
	return out
}

func (f Frame) heading() string {
	d := doctor.Diagnosis{Findings: f.Findings}
	s := fmt.Sprintf("cluster %s  %s  %s, %s", f.Name, f.At.Local().Format(time.TimeOnly), format.Count(len(f.Nodes), "node"), format.Count(len(f.Groups), "group"))
	if n := d.Count(doctor.Fault); n > 0 {
		s += ", " + format.Count(n, "fault")
	}
	if n := d.Count(doctor.Warning); n > 0 {
		s += ", " + format.Count(n, "warning")
	}
	return s
}

func (f Frame) nodeLines() []Line {
	rows := [][]string{{"NODE", "STATE", "READ/S", "P99", "WRITE/S", "P99", "SHED/S", "FAILED/S", "IN FLIGHT", "CPU", "LEADS", "GROUPS"}}
	colours := []string{bold}
	for _, n := range f.Nodes {
		state, colour := n.State, plain
		if n.Drained {
			state, colour = state+" (drained)", yellow
		}
		if n.State != "ready" {
			colour = red
		}
		row := append([]string{n.ID, state}, n.Work.cells()...)
		leads, groups := "?", "?"
		if n.knowsGroups {
			leads, groups = strconv.Itoa(n.Leads), strconv.Itoa(n.Groups)
		}
		rows = append(rows, append(row, leads, groups))
		colours = append(colours, colour)
	}
	return paint(rows, colours)
}

// cells returns the rates of a node, or dashes if it has no metrics.
func (w *work) cells() []string {
	if w == nil {
		return []string{"-", "-", "-", "-", "-", "-", "-", "-"}
	}
	return []string{
		rateText(w.ReadsPerS), latencyText(w.ReadP99MS), rateText(w.WritesPerS), latencyText(w.WriteP99MS),
		rateText(w.ShedPerS), rateText(w.FailedPerS), strconv.Itoa(w.InFlight), fmt.Sprintf("%.0f%%", w.CPUPercent),
	}
}

func rateText(n float64) string {
	if n < 10 && n > 0 {
		return strconv.FormatFloat(n, 'f', 1, 64)
	}
	return strconv.FormatFloat(n, 'f', 0, 64)
}

// latencyText returns a latency, or a dash if there was no request.
func latencyText(ms float64) string {
	if ms == 0 {
		return "-"
	}
	return format.Duration(time.Duration(ms * float64(time.Millisecond)))
}

func (f Frame) groupLines() []Line {
	rows := [][]string{{"KEYSPACE", "GROUP", "MODE", "LEADER", "TERM", "COMMIT", "CHANGES/S", "LAG"}}
	colours := []string{bold}
	for _, g := range f.Groups {
		colour := plain
		var lags []string
		for _, r := range g.Replicas {
			lags = append(lags, r.describe())
			if r.Lags {
				colour = yellow
			}
		}
		if g.Mode == store.CP.String() && g.Leader == "" {
			colour = red
		}
		rows = append(rows, []string{
			g.Keyspace, g.ID, g.Mode, format.Dash(g.Leader), format.NumberOrDash(g.Term), format.NumberOrDash(g.Commit),
			rateText(g.ChangesPerS), format.Dash(strings.Join(lags, ", ")),
		})
		colours = append(colours, colour)
	}
	return paint(rows, colours)
}

// describe returns the lag of a replica, and its state if it is unhealthy.
func (r replicaLoad) describe() string {
	s := r.Node + " "
	if r.Lag != nil {
		s += strconv.FormatUint(*r.Lag, 10)
	} else {
		s += "?"
	}
	switch {
	case r.Role == clusterstate.Unreachable:
		return s + " (" + clusterstate.Unreachable + ")"
	case !r.Ready:
		return s + " (starting)"
	case r.HeardMS != nil && *r.HeardMS > format.Milliseconds(contactLimit):
		return s + " (heard " + latencyText(*r.HeardMS) + " ago)"
	}
	return s
}

func (f Frame) linkLines() []Line {
	rows := [][]string{{"FROM", "TO", "LINK"}}
	colours := []string{bold}
	for _, r := range f.rules {
		rows, colours = append(rows, []string{r.From, r.To, r.Describe()}), append(colours, yellow)
	}
	return paint(rows, colours)
}

// paint aligns the rows in columns and gives each its colour.
func paint(rows [][]string, colours []string) (out []Line) {
	for i, row := range rows {
		for j, cell := range row {
			rows[i][j] = printable(cell) // a tab or a new line would end the cell
		}
	}
	var b strings.Builder
	format.Table(&b, rows)
	for line := range strings.Lines(b.String()) {
		out = append(out, Line{strings.TrimRight(line, " \n"), colours[len(out)]})
	}
	return out
}

// printable replaces control characters, which a terminal would obey. Names and reasons come
// from the nodes.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}
