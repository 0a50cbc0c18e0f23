package history

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
)

// Judgement records how a history was judged, so that a replay comes to the same verdict. It does not
// have the verdicts of the checkers, which a replay computes again.
//
// It is the field "judged" of the last line. That line has the form of the end of a fault that never
// began, because readers that know no Judgement ignore such a line.
type Judgement struct {
	Claims []string `json:"claims,omitempty"` // the checkers that were asked for
	Floor  *int     `json:"floor,omitempty"`
	Wiped  bool     `json:"wiped,omitempty"`
	Seed   int64    `json:"seed,omitempty"`
	// AllReads has the claims that all reads had to satisfy, whatever their level.
	AllReads []guarantee.Claim `json:"all_reads,omitempty"`
	// Findings has the results that do not follow from the history, such as a fault without effect.
	Findings []Finding `json:"findings,omitempty"`

	// The defaults of the history. WriteTo writes those with which the history was read. After reading,
	// those that the caller has replaced are empty.
	Mode  string `json:"mode,omitempty"`
	Init  string `json:"init,omitempty"`
	Order Order  `json:"order,omitempty"`
}

// Finding is a result of a run, as in its report.
type Finding struct {
	Name     string `json:"name"`
	Claim    string `json:"claim"`
	Verdict  string `json:"verdict"`
	Sentence string `json:"sentence"`
}

// judgementFault is the name of the fault in the line of a Judgement.
const judgementFault = "judged"

// trailer is the line of a Judgement.
type trailer struct {
	Seq  *int64 `json:"seq,omitempty"`
	T    int64  `json:"t_ns"`
	Type Type   `json:"type"`
	Fault
	Events int        `json:"events"` // the number of lines before it
	Judged *Judgement `json:"judged"`
}

// judgementLine returns the line of the history's Judgement, or nil if there is nothing to record.
func (h *History) judgementLine() []byte {
	if h.Judgement == nil || h.NumEvents() == 0 {
		return nil
	}
	j := *h.Judgement
	j.Mode, j.Init, j.Order = h.defaults.Mode, h.defaults.Init, h.defaults.Order
	if fields, _ := json.Marshal(j); string(fields) == "{}" {
		return nil
	}
	t := trailer{T: h.Length().Nanoseconds(), Type: FaultAt, Fault: Fault{Name: judgementFault, Phase: End}, Events: h.NumEvents(), Judged: &j}
	if h.lastSeq != noSeq {
		seq := max(h.lastSeq, h.Position(h.NumEvents()-1).Seq) + 1
		t.Seq = &seq
	}
	line, _ := json.Marshal(t) // cannot fail for strings and integers
	return line
}

// takeJudgement removes the last line if it has the Judgement of this history. The Judgement of a history
// from which lines were removed, or to which lines were added, remains as a line that is skipped.
func (s *source) takeJudgement() {
	line := s.text.tail[s.text.last:]
	if s.torn > 0 || !bytes.Contains(line, []byte(`"judged"`)) {
		return
	}
	var t trailer
	if json.Unmarshal(line, &t) != nil || t.Type != FaultAt || t.Name != judgementFault || t.Phase != End {
		return
	}
	if j := t.Judged; j != nil && t.Events == s.events-1 && j.valid() {
		s.judgement, s.events, s.text.tail = j, t.Events, s.text.tail[:s.text.last]
	}
}

func (j *Judgement) valid() bool {
	return (j.Order == "" || j.Order == RealTime || j.Order == SessionOrder) && (j.Floor == nil || *j.Floor >= 0)
}

// fill returns d with the recorded defaults in place of empty ones, and clears the recorded ones that d
// replaces. j may be nil.
func (j *Judgement) fill(d Defaults) Defaults {
	if j == nil {
		return d
	}
	return Defaults{Mode: override(&j.Mode, d.Mode), Init: override(&j.Init, d.Init), Order: override(&j.Order, d.Order)}
}

// override returns the given value and clears the recorded one, or returns the recorded one if none is
// given.
func override[S ~string](recorded *S, given S) S {
	if given != "" {
		*recorded = ""
	}
	return cmp.Or(given, *recorded)
}
