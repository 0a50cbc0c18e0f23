package scenario

import (
	"path/filepath"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/report"
)

// Replay checks a history that was read from path, as check.Replay does.
//
// Histories of early releases have no Judgement, and are checked with the default claims. If that gives
// another verdict than the run had, Replay derives h.Judgement from the results.json beside the history, and
// checks again.
func Replay(h *history.History, path string, o check.Options) check.Report {
	rep := check.Replay(h, o)
	if h.Judgement != nil || len(o.Claims) > 0 || o.Floor != nil || filepath.Base(path) != historyFile {
		return rep
	}
	run, err := report.Load(filepath.Dir(path))
	if err != nil || run.Seed == 0 || run.Operations != rep.Operations || run.Verdict == rep.Verdict { // only runs have a seed
		return rep
	}
	h.Judgement = judgementOf(run, h)
	return check.Replay(h, o)
}

// judgementOf derives the Judgement of a run from its results and its history.
func judgementOf(rep check.Report, h *history.History) *history.Judgement {
	j := &history.Judgement{Seed: rep.Seed, Wiped: slices.ContainsFunc(h.Faults, func(w history.Window) bool { return nemesis.Wipes(w.Fault) })}
	for _, res := range rep.Checkers {
		isChecker := slices.Contains(check.Names(), res.Name)
		if isChecker && !check.AlwaysRuns(res.Name) {
			j.Claims = append(j.Claims, res.Name)
		}
		if !isChecker || res.Verdict == check.Unknown { // check.Replay decides which unknowns count
			j.Findings = append(j.Findings, res.Finding())
		}
	}
	return j
}
