package link

import (
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// This file has the rules for which process acts as a node, without any I/O. DESIGN.md gives the reasons.
//
// A process writes a date to its directory when it starts and stops, and at regular intervals, and then
// tells its peers. The state of a peer is one Run for each node: the incumbent. Only its messages count.
//
//	the peer meets                                       verdict     new state
//	the incumbent                                        incumbent   its last date
//	a process that lacks the incumbent's last date       stale       unchanged
//	any other process, while the incumbent responds      duplicate   unchanged; the incumbent writes a date
//	any other process                                    successor   that process
//
// A replaced process lacks the start of its successor, so it is stale from then on.

// Run describes the incumbent of a node: the last process that an endpoint has admitted.
type Run struct {
	Incarnation
	Follows uint64 // the date that the process found in its directory
	Written uint64 // the last date that it is known to have written there, Start at least
	Addr    string // where the process listened
}

// Gap is a period in which no process ran on a directory: from its last date to that of the next start. Both
// ends are excluded. Without gaps, an old copy would look recent as soon as a start has dated it.
type Gap struct {
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
}

// MaxGaps is how many gaps a process may report.
const MaxGaps = 64

// AppendGap returns a copy of the gaps with one more, and without the oldest if there are too many.
func AppendGap(gaps []Gap, g Gap) []Gap {
	return append(slices.Clone(gaps[max(len(gaps)+1-MaxGaps, 0):]), g)
}

// history describes the dates that a directory has had before a process started on it.
type history struct {
	follows uint64 // the last one; 0 if unknown
	gaps    []Gap
}

// includes reports whether a process has run on this directory up to its last known date. It also returns
// true if the history does not go back that far.
func (h history) includes(r Run) bool {
	end := h.follows // of the process that started after the gap
	for _, g := range slices.Backward(h.gaps) {
		if g.After < r.Start {
			return g.Before == r.Start && r.Written <= end
		}
		end = g.After
	}
	return h.follows == 0 || r.Written <= end
}

// verdict is the decision of a peer about a process.
type verdict int

const (
	incumbent verdict = iota
	stale
	duplicate
	successor
)

// decide returns the verdict of a peer whose state is r. responds reports whether the incumbent is known to run.
func (r Run) decide(who presence, responds bool) verdict {
	earlier := who.Start != 0 && who.Start <= r.Written // needs no history
	switch {
	case r.Run == who.Run:
		return incumbent
	case r.Run == 0, earlier && mutant.AdmitPredecessor:
		return successor
	case earlier, !who.includes(r) && !mutant.M50 && !mutant.AdmitPredecessor:
		return stale
	case responds:
		return duplicate
	}
	return successor
}

// asRun returns the state of a peer that has admitted the process.
func (p presence) asRun() Run {
	return Run{Incarnation: p.Incarnation, Follows: p.follows, Written: p.Start, Addr: p.addr}
}

// Rejection records in a directory that a peer has found it stale. The zero value means that none has.
type Rejection struct {
	Lacks uint64 `json:"lacks,omitempty"`       // a date that the peer knows
	By    string `json:"rejected_by,omitempty"` // the peer; older data directories lack it
}

// Witnesses returns the nodes that must accept a rejected directory before it runs again: the one that has
// rejected it or, if that is not among the nodes that were met, all of them.
func (r Rejection) Witnesses(met map[string]Run) []string {
	if _, ok := met[r.By]; ok {
		return []string{r.By}
	}
	return slices.Sorted(maps.Keys(met))
}
