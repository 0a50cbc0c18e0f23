package check

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/explain"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
)

// Explanation describes a failure for people. If a history has several violations of a claim, it may describe a
// clearer one than the Sentence and the Witness of the checker.
type Explanation struct {
	Anomaly string   `json:"anomaly,omitempty"` // such as "stale read", if it has a name
	Lines   []string `json:"lines"`             // at most five, without control characters
	Wrong   int64    `json:"wrong,omitempty"`   // ID of the operation that is wrong, or 0 if no single one is
	Ops     []int64  `json:"ops"`               // IDs of the operations that show the failure, in call order

	// The short names in the Lines, by "keyspace/key" and by value.
	Keys   map[string]string `json:"-"`
	Values map[string]string `json:"-"`
}

// String returns the lines. It returns "" for nil.
func (e *Explanation) String() string {
	if e == nil {
		return ""
	}
	return strings.Join(e.Lines, "\n")
}

// explained returns the public form of a result, with an explanation if it is a failure. judged is the suite
// that the checker ran on.
func (s *suite) explained(c checker, res verdict.Result, judged *suite) (out Result) {
	out = publish(c.name, c.claim, res)
	if res.Verdict != verdict.Fail {
		return out
	}
	defer func() {
		if p := recover(); p != nil { // the verdict must survive
			out.Explanation = &Explanation{Lines: []string{printable(out.Sentence), printable(fmt.Sprint("The explanation crashed: ", p))}, Ops: out.Witness}
		}
	}()
	if c.name == "sequential" { // it implies causal, whose violations are easier to follow
		if simpler := judged.causal.Causal(); simpler.Miss != nil && len(judged.r.LWW) == 0 {
			res = simpler
		}
	}
	out.Explanation = (*Explanation)(explain.Failure(s.r, judged.r, c.name, res))
	out.Explanation.Lines[0] = printable(out.Explanation.Lines[0])
	return out
}
