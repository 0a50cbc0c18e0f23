// Package axis computes the axes of plots.
package axis

import (
	"math"
	"time"
)

// Scale maps values to coordinates.
type Scale struct {
	From, To  float64 // values
	Low, High float64 // coordinates
	Log       bool
}

// At returns the coordinate of a value, or of the nearest end of the scale.
func (s Scale) At(v float64) float64 {
	v = min(max(v, s.From), s.To)
	from, to := s.From, s.To
	if s.Log {
		v, from, to = math.Log(v), math.Log(from), math.Log(to)
	}
	if to <= from {
		return s.Low
	}
	return s.Low + (s.High-s.Low)*(v-from)/(to-from)
}

// Time is At for a scale of seconds.
func (s Scale) Time(t time.Duration) float64 { return s.At(t.Seconds()) }

// Ticks returns about n round values on the scale. On a logarithmic scale it returns the powers of
// ten.
func (s Scale) Ticks(n int) (at []float64) {
	if s.Log {
		for p := math.Ceil(math.Log10(s.From) - 1e-9); p <= math.Log10(s.To)+1e-9; p++ {
			at = append(at, math.Pow(10, p))
		}
		return at
	}
	if s.To <= s.From {
		return []float64{s.From}
	}
	step := RoundUp((s.To - s.From) / float64(n))
	// Count from 0: in a float64 far from 0, adding a small step would change nothing.
	first := math.Ceil(s.From/step - 1e-9)
	for i := 0; i <= n && (first+float64(i))*step <= s.To+step*1e-9; i++ {
		at = append(at, (first+float64(i))*step)
	}
	return at
}

// RoundUp returns the next of the numbers 1, 2, 5, 10, 20 and so on.
func RoundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, m := range []float64{1, 2, 5} {
		if m*unit >= v {
			return m * unit
		}
	}
	return 10 * unit
}
