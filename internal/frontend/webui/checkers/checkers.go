// Package checkers lets a page judge its history with the checkers of jepsen-lite/check.
package checkers

import (
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// searchTime limits the search for the order of the operations on one key.
const searchTime = 500 * time.Millisecond

// Judge is a webui.Judge that runs every checker whose claim the history makes.
type Judge struct{}

var _ webui.Judge = Judge{}

// Judge implements webui.Judge.
func (Judge) Judge(h *history.History) webui.Judgement {
	report := check.Run(h, check.Options{PorcupineTimeout: searchTime})
	out := webui.Judgement{
		Verdict: webui.Verdict(report.Verdict),
		OK:      report.Operations.OK, Failed: report.Operations.Fail, Unknown: report.Operations.Unknown,
		Checkers: []webui.CheckerResult{},
	}
	for _, c := range report.Relevant() {
		out.Checkers = append(out.Checkers, webui.CheckerResult{
			Name: c.Name, Claim: c.Claim, Verdict: webui.Verdict(c.Verdict), Sentence: c.Sentence, Witness: c.Witness,
		})
	}
	return out
}
