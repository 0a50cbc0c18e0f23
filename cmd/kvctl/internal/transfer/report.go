package transfer

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/store"
)

// Report says what an import has done with each row of its file. A row that a later row of its chunk
// replaces has the outcome of that one.
type Report struct {
	Written Lines
	// Unknown has the rows that may have been written, completely or in part. All rows that are in
	// neither list were not written.
	Unknown Lines

	rows int           // of the file
	last store.Outcome // of the last row that was added
}

// NotWritten returns the number of rows that were certainly not written.
func (r *Report) NotWritten() int { return max(0, r.rows-r.Written.Rows-r.Unknown.Rows) }

// add records the outcomes of the next chunk.
func (r *Report) add(c *chunk) {
	for i, at := range c.positions {
		outcome := c.writers[i].outcome
		switch outcome {
		case store.OK:
			r.Written.add(at, outcome == r.last)
		case store.Unclear:
			r.Unknown.add(at, outcome == r.last)
		}
		r.last = outcome
	}
}

// Lines is a set of rows of a file.
type Lines struct {
	Rows int `json:"rows"`
	// Ranges has the lines at which the first and the last row of each run of rows begin.
	Ranges [][2]int `json:"lines,omitempty"`
	// Objects has the numbers of the same rows, if the file is JSON that may have many rows on one line.
	Objects [][2]int `json:"objects,omitempty"`
}

// add adds a row. follows reports whether it comes directly after the last one.
func (l *Lines) add(at rowfile.Position, follows bool) {
	l.Rows++
	l.Ranges = extend(l.Ranges, at.Line, follows)
	if at.Object > 0 {
		l.Objects = extend(l.Objects, at.Object, follows)
	}
}

// extend adds n to the last range if follows is set, and otherwise as a new range.
func extend(ranges [][2]int, n int, follows bool) [][2]int {
	if !follows {
		return append(ranges, [2]int{n, n})
	}
	ranges[len(ranges)-1][1] = n
	return ranges
}

// String returns the ranges, such as "lines 2-40, 42" or "objects 1-39".
func (l Lines) String() string {
	unit, ranges := "line", l.Ranges
	if l.Objects != nil {
		unit, ranges = "object", l.Objects
	}
	list := make([]string, len(ranges))
	for i, r := range ranges {
		list[i] = fmt.Sprint(r[0])
		if r[1] > r[0] {
			list[i] = fmt.Sprintf("%d-%d", r[0], r[1])
		}
	}
	if l.Rows != 1 {
		unit += "s"
	}
	return unit + " " + strings.Join(list, ", ")
}
