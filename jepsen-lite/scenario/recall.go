package scenario

import (
	"path/filepath"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/report"
)

// Recall returns the Judgement of a history that was read from path. Earlier versions recorded none, so
// for their runs Recall derives it from the results.json beside the history. It returns nil if there are
// no results of a run with the same numbers of operations.
func Recall(h *history.History, path string) *history.Judgement {
	if h.Judgement != nil || filepath.Base(path) != historyFile {
		return h.Judgement
	}
	rep, err := report.Load(filepath.Dir(path))
	if err != nil || rep.Seed == 0 || rep.Operations != outcomesOf(h) { // only runs have a seed
		return nil
	}
	j := &history.Judgement{Seed: rep.Seed, Wiped: slices.ContainsFunc(h.Faults, func(w history.Window) bool { return nemesis.Wipes(w.Fault) })}
	for _, res := range rep.Checkers {
		isChecker := slices.Contains(check.Names(), res.Name)
		if isChecker && res.Name != "outcomes" && res.Name != "versions" { // these run without being claimed
			j.Claims = append(j.Claims, res.Name)
		}
		if !isChecker || res.Verdict == check.Unknown { // check.Replay decides which unknowns count
			j.Findings = append(j.Findings, history.Finding{Name: res.Name, Claim: res.Claim, Verdict: string(res.Verdict), Sentence: res.Sentence})
		}
	}
	return j
}

func outcomesOf(h *history.History) (o check.Outcomes) {
	for i := range h.Ops {
		switch op := &h.Ops[i]; {
		case op.OK():
			o.OK++
		case op.Failed():
			o.Fail++
		default:
			o.Unknown++
		}
	}
	return o
}
