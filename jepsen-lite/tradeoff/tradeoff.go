// Package tradeoff computes the table of kvctl check levels from histories: what each mode and level guarantees,
// and what it costs. Package scenario records the histories, and package report draws the table.
package tradeoff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Bound is the bound of the level bounded, and of its column.
const Bound = time.Second

// Claims has the guarantee of each level but eventual, whose column is that of the checker convergence.
var Claims = []guarantee.Claim{
	guarantee.Linearizable, guarantee.FreshReads, guarantee.Bounded(Bound), guarantee.Causal, guarantee.ReadYourWrites, guarantee.MonotonicReads,
}

// Table has a row for each mode and level.
type Table struct {
	Verdict   check.Verdict `json:"verdict"` // fail if a guarantee is broken, else invalid if one was not checked
	Seed      int64         `json:"seed"`
	Seconds   float64       `json:"seconds"`
	LatencyMS float64       `json:"link_latency_ms"` // one way
	Partition string        `json:"partition"`
	Warning   string        `json:"warning,omitempty"` // set if the machine was too busy
	Rows      []*Row        `json:"rows"`
	Path      string        `json:"report"`

	violations int
}

// Row has the results of one setting.
type Row struct {
	Name       string  `json:"name"`
	Mode       string  `json:"mode"`
	Level      string  `json:"level"`
	W          string  `json:"w,omitempty"`
	Operations int     `json:"operations"`
	Guarantees []*Cell `json:"guarantees"`
	// Others has the failures of checkers without a column, such as durability.
	Others []*Cell `json:"other_failures,omitempty"`
	Costs
	Path string `json:"history"`

	History *history.History `json:"-"`
}

// Cell is the result of one claim for one setting.
type Cell struct {
	Claim      string           `json:"claim"`
	Guaranteed bool             `json:"guaranteed"`
	Status     guarantee.Status `json:"status"`
	Sentence   string           `json:"sentence,omitempty"` // of the checker, unless the claim is violated

	// The counterexample of a violation.
	Number      int                `json:"-"` // from 1
	Link        string             `json:"counterexample,omitempty"`
	Explanation *check.Explanation `json:"explanation,omitempty"`
}

// Broken reports whether the store has violated one of its guarantees.
func (c *Cell) Broken() bool { return c.Guaranteed && c.Status == guarantee.Violated }

// Cells returns the Guarantees and the Others.
func (r *Row) Cells() []*Cell { return slices.Concat(r.Guarantees, r.Others) }

// Run is the checked history of one setting.
type Run struct {
	Setting  guarantee.Setting
	History  *history.History // with one partition, whose first side is the minority
	Report   check.Report
	Checkers map[guarantee.Claim]string // the result of the Report for each of Claims
	Stays    func(process int) bool     // whether a client always calls the same node
	Timeout  time.Duration              // of a call
}

// Add appends the row of a run.
func (t *Table) Add(run Run) {
	s := run.Setting
	row := &Row{Name: s.String(), Mode: s.Mode.String(), Level: s.LevelName(), Operations: len(run.History.Ops), Costs: costsOf(run), History: run.History}
	if s.W != store.WDefault {
		row.W = s.W.String()
	}
	t.Rows, t.Partition, t.Verdict = append(t.Rows, row), run.History.Faults[0].Detail, cmp.Or(t.Verdict, check.Pass)
	results, shown := map[string]check.Result{}, []string{"convergence"}
	for _, res := range run.Report.Checkers {
		results[res.Name] = res
	}
	for _, c := range Claims {
		row.Guarantees = append(row.Guarantees, t.cell(string(c), s.Guarantees(c), results[run.Checkers[c]]))
		shown = append(shown, run.Checkers[c])
	}
	row.Guarantees = append(row.Guarantees, t.cell("convergence", true, results["convergence"]))
	for _, res := range run.Report.Checkers {
		if res.Verdict == check.Fail && !slices.Contains(shown, res.Name) {
			row.Others = append(row.Others, t.cell(res.Name, true, res))
		}
	}
}

// cell converts a result, and updates the verdict of the table.
func (t *Table) cell(claim string, guaranteed bool, res check.Result) *Cell {
	// "Not seen" asserts nothing, so it needs no floor. A level that refuses all reads in a partition would miss it.
	checked := res.Verdict == check.Pass || !guaranteed && res.Verdict == check.Invalid && res.Compared.ReadsOfOthers > 0
	status := guarantee.StatusOf(guaranteed, checked, res.Verdict == check.Fail)
	c := &Cell{Claim: claim, Guaranteed: guaranteed, Status: status, Sentence: res.Sentence}
	if status == guarantee.Violated {
		t.violations++
		c.Number, c.Explanation, c.Sentence = t.violations, res.Explanation, ""
	}
	if c.Broken() {
		t.Verdict = check.Fail
	} else if guaranteed && status == guarantee.NotChecked && t.Verdict == check.Pass {
		t.Verdict = check.Invalid
	}
	return c
}

// Conclusion returns the verdict in words.
func (t *Table) Conclusion() string {
	switch {
	case t.Verdict == check.Pass:
		return "every guarantee held"
	case t.Verdict == check.Fail:
		return "a guarantee is broken"
	case t.Warning != "":
		return "no guarantee is broken, but the machine was too busy to check some; stop other programs, or use a lower --rate and a longer --time"
	}
	return "no guarantee is broken, but some need a longer --time or a higher --rate"
}

// Conditions describes the cluster and the load.
func (t *Table) Conditions() string {
	ops := 0
	for _, r := range t.Rows {
		ops += r.Operations
	}
	return fmt.Sprintf("%d operations in %g s, %g ms one way between nodes, partition %s, seed %d",
		ops, t.Seconds, t.LatencyMS, strings.ReplaceAll(t.Partition, "|", " | "), t.Seed)
}
