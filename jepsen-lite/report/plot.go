package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/axis"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Layout of a plot.
const (
	plotWidth, plotHeight = 720.0, 220.0
	plotLeft, plotRight   = 60.0, 704.0
	plotTop, plotBottom   = 10.0, 196.0
	buckets               = 90 // parts of the time
)

// line is a series of a plot, with one value per bucket. NaN is a gap.
type line struct {
	class, name string
	values      []float64
}

// bucket counts the calls that began in one part of the time.
type bucket struct {
	outcomes check.Outcomes
	took     []time.Duration
}

// plots returns the plots of latency and rate over time, with the faults shaded.
func plots(h *history.History, faults []fault) []drawing {
	end := max(h.Length(), time.Microsecond)
	x := axis.Scale{To: end.Seconds(), Low: plotLeft, High: plotRight}
	all := countCalls(h, end)
	width := end.Seconds() / buckets
	per := func(of func(bucket) float64) []float64 {
		values := make([]float64, len(all))
		for i, b := range all {
			values[i] = of(b)
		}
		return values
	}
	rate := func(of func(check.Outcomes) int) []float64 {
		return per(func(b bucket) float64 { return float64(of(b.outcomes)) / width })
	}
	latency := func(p float64) []float64 {
		return per(func(b bucket) float64 {
			if len(b.took) == 0 {
				return math.NaN()
			}
			return float64(check.Percentile(b.took, p).Microseconds()+1) / 1000
		})
	}
	return []drawing{
		plot("Latency of served calls, ms", faults, x, logarithmic, []line{
			{"c0", "median", latency(50)}, {"c1", "99th percentile", latency(99)}, {"c2", "slowest", latency(100)},
		}),
		plot("Calls per second", faults, x, fromZero, []line{
			{"c0", "ok", rate(func(o check.Outcomes) int { return o.OK })},
			{"c1", "fail", rate(func(o check.Outcomes) int { return o.Fail })},
			{"c2", "unknown", rate(func(o check.Outcomes) int { return o.Unknown })},
		}),
	}
}

// countCalls counts every call in the bucket in which it began.
func countCalls(h *history.History, end time.Duration) []bucket {
	all := make([]bucket, buckets)
	for i := range h.Ops {
		op := &h.Ops[i]
		b := &all[min(int(float64(op.Start)/float64(end)*buckets), buckets-1)]
		switch {
		case op.OK():
			b.outcomes.OK++
		case op.Failed():
			b.outcomes.Fail++
		default:
			b.outcomes.Unknown++
		}
		if check.Served(op) && op.Kind != history.Watch && op.Kind != history.Hold {
			b.took = append(b.took, max(0, op.Stop-op.Start))
		}
	}
	for i := range all {
		slices.Sort(all[i].took)
	}
	return all
}

// Vertical scales of the plots.
func logarithmic(lines []line) axis.Scale {
	low, high := extent(lines)
	return axis.Scale{From: math.Pow(10, math.Floor(math.Log10(low))), To: math.Pow(10, math.Ceil(math.Log10(high*1.0001))), Log: true}
}

func fromZero(lines []line) axis.Scale {
	_, high := extent(lines)
	return axis.Scale{To: axis.RoundUp(high)}
}

// extent returns the smallest and the largest of the positive values, or 1 and 1 if there are none.
func extent(lines []line) (low, high float64) {
	for _, l := range lines {
		for _, v := range l.values {
			if v > 0 && (low == 0 || v < low) {
				low = v
			}
			if v > high {
				high = v
			}
		}
	}
	if low == 0 {
		return 1, 1
	}
	return low, high
}

// plot returns a drawing of lines over time.
func plot(name string, faults []fault, x axis.Scale, vertical func([]line) axis.Scale, lines []line) drawing {
	y := vertical(lines)
	y.Low, y.High = plotBottom, plotTop
	d := frame(name, x, y, "s")
	d.shade(faults, x, plotTop, plotBottom-plotTop)
	for _, l := range lines {
		d.Marks = append(d.Marks, mark{"line " + l.class, linePath(l.values, x, y), l.name})
		d.Legend = append(d.Legend, swatch{"line " + l.class, l.name})
	}
	return d
}

// frame returns a plot with its axes and without lines.
func frame(name string, x, y axis.Scale, unit string) drawing {
	d := drawing{Name: name, Class: "plot", Width: plotWidth, Height: plotHeight}
	for _, v := range x.Ticks(6) {
		d.Labels = append(d.Labels, label{X: x.At(v), Y: plotHeight - 6, Anchor: "middle", Text: number(v) + " " + unit})
	}
	for _, v := range y.Ticks(4) {
		d.Rules = append(d.Rules, rule{plotLeft, y.At(v), plotRight, y.At(v)})
		d.Labels = append(d.Labels, label{X: plotLeft - 8, Y: y.At(v) + 4, Anchor: "end", Text: number(v)})
	}
	return d
}

// linePath returns a path along the middles of the buckets, interrupted at gaps. A value between
// two gaps is a short line.
func linePath(values []float64, x, y axis.Scale) string {
	var path strings.Builder
	half := (x.High - x.Low) / float64(len(values)) / 2
	open := false
	for i, v := range values {
		if math.IsNaN(v) {
			open = false
			continue
		}
		at := x.Low + half*float64(2*i+1)
		if open {
			fmt.Fprintf(&path, "L%.1f %.1f", at, y.At(v))
		} else {
			fmt.Fprintf(&path, "M%.1f %.1fh%.1f", at-half/2, y.At(v), half)
		}
		open = true
	}
	return path.String()
}

// staleness returns a plot of the percentage of reads, per level, that were behind by at most a
// given time (t-visibility). It returns nil if there were no bounded or eventual reads.
func staleness(all []check.Ages) *drawing {
	weak := func(a check.Ages) bool { return a.Level == "bounded" || a.Level == "eventual" }
	if !slices.ContainsFunc(all, weak) {
		return nil
	}
	most := 10 * time.Millisecond
	for _, a := range all {
		most = max(most, a.Behind[len(a.Behind)-1])
	}
	x := axis.Scale{From: 0.1, To: math.Pow(10, math.Ceil(math.Log10(float64(most.Microseconds())/1000))), Low: plotLeft, High: plotRight, Log: true}
	y := axis.Scale{To: 100, Low: plotBottom, High: plotTop}
	d := frame("Reads that were behind by at most this time, %", x, y, "ms")
	for i, a := range all[:min(len(all), 12)] {
		class := fmt.Sprintf("line c%d", i%6)
		d.Marks = append(d.Marks, mark{class, distributionPath(a.Behind, x, y), a.Mode + " " + a.Level})
		d.Legend = append(d.Legend, swatch{class, a.Mode + " " + a.Level})
	}
	return &d
}

// distributionPath returns the path of a cumulative distribution, in 200 steps of the scale.
func distributionPath(behind []time.Duration, x, y axis.Scale) string {
	var path strings.Builder
	const n = 200
	for i := range n + 1 {
		v := x.From * math.Pow(x.To/x.From, float64(i)/n)
		count, _ := slices.BinarySearch(behind, time.Duration(v*float64(time.Millisecond))+1)
		verb := "L"
		if i == 0 {
			verb = "M"
		}
		fmt.Fprintf(&path, "%s%.1f %.1f", verb, x.At(v), y.At(100*float64(count)/float64(len(behind))))
	}
	return path.String()
}
