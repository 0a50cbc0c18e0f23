package jepsen

import (
	"fmt"
	"math"
	"strconv"
)

// clockNames has the entries of an event that grow with real time.
var clockNames = [...]string{":index", ":time"}

// stamp has the value of each of clockNames. An absent value is NaN, so every comparison with it is false.
type stamp [len(clockNames)]float64

var noStamp = stamp{math.NaN(), math.NaN()}

// parseClock returns the value of :index or :time. Jepsen writes -1 for a value that it has not set.
func parseClock(text []byte) float64 {
	if len(text) > 0 {
		if value, err := strconv.ParseFloat(string(text), 64); err == nil && value >= 0 {
			return value
		}
	}
	return math.NaN()
}

// behind returns the name of a clock whose value is less in s than in other, or "".
func (s stamp) behind(other stamp) string {
	for i, name := range clockNames {
		if s[i] < other[i] {
			return name
		}
	}
	return ""
}

// advance raises each value of s to that of other.
func (s *stamp) advance(other stamp) {
	for i, value := range other {
		s[i] = max(s[i], value)
	}
}

// fileOrder looks for signs that the events of a file are not in the order of real time.
//
// A stamp that goes back is no such sign by itself, because a recorder may read its clock and append the
// event later. But an operation cannot have ended before an event that was appended before its request.
type fileOrder struct {
	latest     stamp // of all events so far
	open       int   // requests without an answer
	concurrent bool  // two requests were open at once

	reversed string // describes the first answer that is older than an event before its request
	overlap  string // describes the first request that is older than an event before it
}

// request notes a request. The caller passes the result to answer.
func (o *fileOrder) request(e *event) (before stamp) {
	o.open++
	o.concurrent = o.concurrent || o.open > 1
	if name := e.stamp.behind(o.latest); name != "" && o.overlap == "" {
		o.overlap = goesBack(name, e)
	}
	before = o.latest
	o.latest.advance(e.stamp)
	return before
}

// answer notes an answer.
func (o *fileOrder) answer(e *event, beforeRequest stamp) {
	o.open--
	if name := e.stamp.behind(beforeRequest); name != "" && o.reversed == "" {
		o.reversed = goesBack(name, e)
	}
	o.latest.advance(e.stamp)
}

func goesBack(clock string, e *event) string {
	return fmt.Sprintf("%s goes back at line %d", clock, e.line)
}

// disorder describes the sign that the order of the file is not that of real time, or returns "". If only
// the stamps show concurrency, the recorder has written each request together with its answer.
func (o *fileOrder) disorder() string {
	if o.reversed == "" && !o.concurrent {
		return o.overlap
	}
	return o.reversed
}
