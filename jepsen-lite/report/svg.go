package report

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// drawing is a picture in its own coordinates. The template "drawing" converts it to SVG and
// escapes every text.
type drawing struct {
	Name          string // for screen readers
	Class         string
	Width, Height float64
	Bands         []band
	Rules         []rule
	Labels        []label
	Marks         []mark
	Legend        []swatch
}

type label struct {
	X, Y   float64
	Anchor string // start, middle or end
	Class  string
	Text   string
}

// band shades the time of a fault.
type band struct {
	X, Y, W, H float64
	Title      string
}

type rule struct{ X1, Y1, X2, Y2 float64 }

// mark is a shape. Class determines its colour, and Title is its tooltip.
type mark struct{ Class, Path, Title string }

// swatch is an entry of the legend.
type swatch struct{ Class, Text string }

// scale maps values to coordinates.
type scale struct {
	from, to  float64 // values
	low, high float64 // coordinates
	log       bool
}

func (s scale) at(v float64) float64 {
	v = min(max(v, s.from), s.to)
	from, to := s.from, s.to
	if s.log {
		v, from, to = math.Log(v), math.Log(from), math.Log(to)
	}
	if to <= from {
		return s.low
	}
	return s.low + (s.high-s.low)*(v-from)/(to-from)
}

func (s scale) time(t time.Duration) float64 { return s.at(t.Seconds()) }

// ticks returns about n round values on the scale. On a logarithmic scale it returns the powers of
// ten.
func (s scale) ticks(n int) (at []float64) {
	if s.log {
		for p := math.Ceil(math.Log10(s.from) - 1e-9); p <= math.Log10(s.to)+1e-9; p++ {
			at = append(at, math.Pow(10, p))
		}
		return at
	}
	if s.to <= s.from {
		return []float64{s.from}
	}
	step := roundUp((s.to - s.from) / float64(n))
	// Count from 0: in a float64 far from 0, adding a small step would change nothing.
	first := math.Ceil(s.from/step - 1e-9)
	for i := 0; i <= n && (first+float64(i))*step <= s.to+step*1e-9; i++ {
		at = append(at, (first+float64(i))*step)
	}
	return at
}

// roundUp returns the next of the numbers 1, 2, 5, 10, 20 and so on.
func roundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, m := range []float64{1, 2, 5} {
		if m*unit >= v {
			return m * unit
		}
	}
	return 10 * unit
}

// number formats a value with at most six digits.
func number(v float64) string { return fmt.Sprintf("%.6g", v+0) } // + 0: no "-0"

// maxBands is the maximum number of faults shaded in a drawing.
const maxBands = 300

// shade shades the time of every fault that overlaps the scale.
func (d *drawing) shade(h *history.History, x scale, top, height float64) {
	for _, w := range h.Faults {
		if w.Stop.Seconds() < x.from || w.Start.Seconds() > x.to {
			continue
		}
		if len(d.Bands) == maxBands {
			return
		}
		at := x.time(w.Start)
		d.Bands = append(d.Bands, band{X: at, Y: top, W: max(1, x.time(w.Stop)-at), H: height, Title: window(w)})
	}
}

// window returns the name and the time of a fault.
func window(w history.Window) string {
	name := strings.TrimSpace(w.Fault + " " + shorten(w.Detail, 120))
	if w.End == history.Open {
		return fmt.Sprintf("%s, from %s and never healed", name, at(w.Start))
	}
	return fmt.Sprintf("%s, %s to %s", name, at(w.Start), at(w.Stop))
}

// at formats a time of the run.
func at(t time.Duration) string { return fmt.Sprintf("%.3f s", t.Seconds()) }

// arrow returns the path of an arrow from one point to another.
func arrow(x1, y1, x2, y2 float64) string {
	angle := math.Atan2(y2-y1, x2-x1)
	head := func(turn float64) (x, y float64) {
		return x2 - 8*math.Cos(angle+turn), y2 - 8*math.Sin(angle+turn)
	}
	ax, ay := head(0.45)
	bx, by := head(-0.45)
	return fmt.Sprintf("M%.1f %.1fL%.1f %.1fM%.1f %.1fL%.1f %.1fL%.1f %.1f", x1, y1, x2, y2, ax, ay, x2, y2, bx, by)
}

// rounded returns the path of a rectangle with corners of radius r.
func rounded(x, y, w, h, r float64) string {
	corner := func(dx, dy float64) string { return fmt.Sprintf("a%g %g 0 0 1 %g %g", r, r, dx, dy) }
	w, h = w-2*r, h-2*r
	return fmt.Sprintf("M%.1f %.1fh%.1f%sv%.1f%sh%.1f%sv%.1f%sz", x+r, y, w, corner(r, r), h, corner(-r, r), -w, corner(-r, -r), -h, corner(r, -r))
}

// dot returns the path of a small disc.
func dot(x, y, r float64) string {
	return fmt.Sprintf("M%.1f %.1fa%.1f %.1f 0 1 0 %.1f 0a%.1f %.1f 0 1 0 %.1f 0", x-r, y, r, r, 2*r, r, r, -2*r)
}
