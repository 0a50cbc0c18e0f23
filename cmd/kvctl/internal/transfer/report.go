package transfer

import (
	"fmt"
	"strings"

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
	for i, line := range c.lines {
		outcome := c.writers[i].outcome
		switch outcome {
		case store.OK:
			r.Written.add(line, outcome == r.last)
		case store.Unclear:
			r.Unknown.add(line, outcome == r.last)
		}
		r.last = outcome
	}
}

// Lines is a set of rows of a file.
type Lines struct {
	Rows int `json:"rows"`
	// Ranges has the lines at which the first and the last row of each run of rows begin.
	Ranges [][2]int `json:"lines,omitempty"`
}

// add adds the row that begins at a line. If it follows the last one, it extends the last range.
func (l *Lines) add(line int, follows bool) {
	if l.Rows++; follows {
		l.Ranges[len(l.Ranges)-1][1] = line
	} else {
		l.Ranges = append(l.Ranges, [2]int{line, line})
	}
}

// String returns the ranges, such as "lines 2-40, 42".
func (l Lines) String() string {
	list := make([]string, len(l.Ranges))
	for i, r := range l.Ranges {
		if list[i] = fmt.Sprint(r[0]); r[1] > r[0] {
			list[i] = fmt.Sprintf("%d-%d", r[0], r[1])
		}
	}
	if l.Rows == 1 {
		return "line " + list[0]
	}
	return "lines " + strings.Join(list, ", ")
}
