// Package checkers lets a page judge its history with the checkers of jepsen-lite/check.
package checkers

import (
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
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
	for _, c := range report.Checkers {
		out.Checkers = append(out.Checkers, webui.CheckerResult{
			Name: c.Name, Claim: c.Claim, Verdict: webui.Verdict(c.Verdict), Sentence: c.Sentence, Witness: c.Witness,
		})
	}
	return out
}

// Levels implements webui.Judge.
func (Judge) Levels(h *history.History, mode store.Mode) []webui.LevelRow {
	report := check.Run(h, check.Options{Claims: []string{"outcomes"}})
	puts, reads := countByLevel(h)
	for _, l := range report.Latency {
		row := puts
		if l.Op == string(history.Get) {
			row = reads[l.Level]
		}
		if row != nil {
			row.P50, row.P99 = l.P50, l.P99
		}
	}
	for _, a := range report.Staleness {
		if row := reads[a.Level]; row != nil {
			row.Stale, row.OldP99 = a.Stale, a.P99
		}
	}
	rows := []webui.LevelRow{}
	for _, name := range store.LevelNames {
		if row := reads[name]; row != nil {
			level, _ := store.ParseLevel(name) // it is a name of the list
			row.PACELC = level.PACELC(mode)
			rows = append(rows, *row)
		}
	}
	return append(rows, *puts)
}

// countByLevel counts the writes, and the reads of each level, that were answered and that
// were not.
func countByLevel(h *history.History) (puts *webui.LevelRow, reads map[string]*webui.LevelRow) {
	puts, reads = &webui.LevelRow{Level: "put"}, make(map[string]*webui.LevelRow)
	for i := range h.Ops {
		op := &h.Ops[i]
		row := puts
		if !op.Write() {
			name, _, _ := strings.Cut(op.Level, ":")
			if reads[name] == nil {
				reads[name] = &webui.LevelRow{Level: name}
			}
			row = reads[name]
		}
		if op.OK() {
			row.Answered++
		} else {
			row.Failed++
		}
	}
	return puts, reads
}
