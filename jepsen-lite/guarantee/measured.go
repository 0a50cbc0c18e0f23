package guarantee

import (
	"math"
	"slices"
)

// This file has the results that kvctl check levels and the web UI both report for a setting.

// Status compares a guarantee with a measurement.
type Status string

// The statuses.
const (
	Held       Status = "guaranteed and held"
	Violated   Status = "violated"
	NotSeen    Status = "not guaranteed, not seen"
	NotChecked Status = "not checked" // too few reads were answered
)

// StatusOf returns the status of a claim. checked means that the measurement was large enough to count.
func StatusOf(guaranteed, checked, violated bool) Status {
	switch {
	case violated:
		return Violated
	case !checked:
		return NotChecked
	case guaranteed:
		return Held
	}
	return NotSeen
}

// Latency summarizes durations, in milliseconds. All fields are 0 if there are none.
type Latency struct {
	Timed int     `json:"timed"` // number of durations
	P50   float64 `json:"p50_ms"`
	P99   float64 `json:"p99_ms"`
	Max   float64 `json:"max_ms"`
}

// LatencyOf summarizes durations in milliseconds.
func LatencyOf(ms []float64) Latency {
	if len(ms) == 0 {
		return Latency{}
	}
	sorted := slices.Sorted(slices.Values(ms))
	quantile := func(q float64) float64 { return sorted[int(math.Ceil(q*float64(len(ms))))-1] }
	return Latency{Timed: len(ms), P50: quantile(0.5), P99: quantile(0.99), Max: quantile(1)}
}
