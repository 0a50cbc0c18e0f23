package report

import (
	"fmt"
	"math"

	"github.com/dialkv/dialkv/internal/axis"
)

// drawing is a picture in its own coordinates. drawing.html converts it to SVG and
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

// number formats a value with at most six digits.
func number(v float64) string { return fmt.Sprintf("%.6g", v+0) } // + 0: no "-0"

// shade shades the time in which each fault was in force.
func (d *drawing) shade(faults []fault, x axis.Scale, top, height float64) {
	for _, f := range faults {
		left := x.Time(f.From)
		d.Bands = append(d.Bands, band{X: left, Y: top, W: max(1, x.Time(f.To)-left), H: height, Title: f.Title()})
	}
}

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
