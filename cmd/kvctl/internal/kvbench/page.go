package kvbench

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/axis"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("bench").Parse(pageText))

// pageView is the data of the page.
type pageView struct {
	Keyspace string
	Made     string
	Length   string
	Rate     string
	Runs     []pageRow
	Charts   []chart
}

// pageRow is a run with its colour.
type pageRow struct {
	Run
	Name   string
	Colour int
}

// chart is a line chart with a line for each run.
type chart struct {
	Title, About string
	X, Y         []tick
	Lines        []chartLine
}

// tick is a label of an axis and its position.
type tick struct {
	At   float64
	Text string
}

// chartLine is an SVG polyline.
type chartLine struct {
	Name   string
	Colour int
	Points string
}

// The plot's rectangle within a view of 720 by 280.
const (
	plotLeft, plotRight = 64.0, 696.0
	plotTop, plotBottom = 12.0, 240.0
	colours             = 6
)

// WritePage writes an HTML page with the runs in pictures, side by side.
func WritePage(w io.Writer, c Config, runs []Run) error {
	v := pageView{
		Keyspace: c.Keyspace, Made: time.Now().UTC().Format("2006-01-02 15:04 UTC"), Length: c.Time.String(),
		Rate: strings.TrimPrefix(c.paced(), ", "),
	}
	for i, r := range runs {
		v.Runs = append(v.Runs, pageRow{r, r.Level + " " + r.Mix, i % colours})
	}
	v.Charts = []chart{
		v.latencyChart(),
		v.overTime("Operations a second", "Operations that succeeded in each second.", func(s Second) (float64, bool) { return s.Ops, true }),
		v.overTime("99th percentile over time, ms", "Latency of the operations that succeeded in each second. The line has a gap where none did.", func(s Second) (float64, bool) { return s.P99, s.Ops > 0 }),
	}
	return pageTemplate.Execute(w, v)
}

// latencyChart returns the chart of latency by percentile. Both axes are logarithmic: 90, 99 and
// 99.9 are equally far apart.
func (v *pageView) latencyChart() chart {
	c := chart{Title: "Latency by percentile, ms", About: "Both axes are logarithmic: each step to the right shows the slowest tenth of the previous one."}
	nines, least, most := 1.0, math.Inf(1), 0.0
	for _, r := range v.Runs {
		for _, q := range r.Curve {
			nines = max(nines, ninesOf(q.Percentile))
			least, most = min(least, q.MS), max(most, q.MS)
		}
	}
	low, high := math.Floor(math.Log10(max(min(least, most), 0.001))), math.Ceil(math.Log10(max(most, 0.01)))
	x := axis.Scale{To: math.Ceil(nines), Low: plotLeft, High: plotRight}
	y := axis.Scale{From: low, To: max(high, low+1), Low: plotBottom, High: plotTop}
	for n := 0.0; n <= x.To; n++ {
		c.X = append(c.X, tick{x.At(n), percentileName(int(n))})
	}
	for n := low; n <= y.To; n++ {
		c.Y = append(c.Y, tick{y.At(n), number(math.Pow(10, n))})
	}
	for _, r := range v.Runs {
		var points []string
		for _, q := range r.Curve {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x.At(ninesOf(q.Percentile)), y.At(math.Log10(max(q.MS, 0.001)))))
		}
		c.Lines = append(c.Lines, chartLine{r.Name, r.Colour, strings.Join(points, " ")})
	}
	return c
}

// ninesOf returns the nines of a percentile: 1 for 90, 2 for 99.
func ninesOf(percentile float64) float64 {
	return -math.Log10(max(1-percentile/100, 1e-8))
}

func percentileName(nines int) string {
	if nines == 0 {
		return "0"
	}
	return strconv.FormatFloat(100-math.Pow(10, 2-float64(nines)), 'f', max(nines-2, 0), 64)
}

// overTime returns a chart of the seconds. The lines leave out those for which value returns false.
func (v *pageView) overTime(title, about string, value func(Second) (float64, bool)) chart {
	c := chart{Title: title, About: about}
	end, most := 1.0, 0.0
	for _, r := range v.Runs {
		for _, s := range r.Seconds {
			at, _ := value(s)
			end, most = max(end, s.At), max(most, at)
		}
	}
	step := axis.RoundUp(cmp.Or(most/6, 1))
	x := axis.Scale{To: end, Low: plotLeft, High: plotRight}
	y := axis.Scale{To: step * max(math.Ceil(most/step), 1), Low: plotBottom, High: plotTop}
	for at, by := 0.0, math.Max(1, math.Ceil(end/10)); at <= end; at += by {
		c.X = append(c.X, tick{x.At(at), number(at) + " s"})
	}
	for at := 0.0; at <= y.To+step/2; at += step {
		c.Y = append(c.Y, tick{y.At(at), number(at)})
	}
	for _, r := range v.Runs {
		parts := [][]string{nil} // the points between gaps
		for _, s := range r.Seconds {
			last := len(parts) - 1
			if at, known := value(s); known {
				parts[last] = append(parts[last], fmt.Sprintf("%.1f,%.1f", x.At(s.At), y.At(at)))
			} else if len(parts[last]) > 0 {
				parts = append(parts, nil)
			}
		}
		for _, points := range parts {
			c.Lines = append(c.Lines, chartLine{r.Name, r.Colour, strings.Join(points, " ")})
		}
	}
	return c
}

func number(v float64) string { return strconv.FormatFloat(v, 'g', 6, 64) }
