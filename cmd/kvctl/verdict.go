package main

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
)

// judged prints the report of the checkers. It returns errFailed unless the verdict is pass.
func (a *app) judged(rep check.Report) error {
	if a.output == "json" {
		if rep.Checkers == nil {
			rep.Checkers = []check.Result{}
		}
		if rep.Availability == nil {
			rep.Availability = []check.Row{}
		}
		a.json(rep)
	} else {
		a.verdictTable(rep)
	}
	if rep.Verdict != check.Pass {
		return errFailed
	}
	return nil
}

func (a *app) verdictTable(rep check.Report) {
	width := len(check.Unknown)
	for _, r := range rep.Checkers {
		width = max(width, len(r.Verdict.Label()))
	}
	for _, r := range rep.Checkers {
		if len(rep.Checkers) == 1 && r.Verdict == check.Invalid {
			break // the last line says it all
		}
		line := fmt.Sprintf("%s %-20s %-*s", a.verdictMark(r.Verdict), r.Name, width, r.Verdict.Label())
		if r.Compared.Ops > 0 {
			line += fmt.Sprintf("  %d operations", r.Compared.Ops)
		}
		if r.Sentence != "" {
			line += "  " + a.finding(r)
		}
		fmt.Fprintln(a.out, line)
	}
	for _, s := range rep.Skipped {
		fmt.Fprintf(a.out, "  %s not used, the first is line %d: %s\n", format.Count(s.Lines, "line"), s.First, a.oneLine(s.Reason))
	}
	if rep.RecoveryMS != nil {
		fmt.Fprintf(a.out, "  served again %d ms after the last heal\n", *rep.RecoveryMS)
	}
	fmt.Fprint(a.out, a.conclusion(rep))
	if rep.Seed != 0 {
		fmt.Fprintf(a.out, "   seed %d", rep.Seed)
	}
	if rep.Path != "" {
		fmt.Fprintf(a.out, "   report: %s", rep.Path)
	}
	fmt.Fprintln(a.out)
}

// conclusion returns the verdict on the whole history or, if there is none, the first reason.
func (a *app) conclusion(rep check.Report) string {
	if rep.Verdict != check.Invalid {
		return "verdict: " + rep.Verdict.Label()
	}
	for _, r := range rep.Checkers {
		if r.Verdict == check.Invalid {
			return rep.Verdict.Label() + ": " + a.finding(r)
		}
	}
	return rep.Verdict.Label() + ": no checker applies to the history"
}

// finding returns the sentence of a result, with the operations that show it.
func (a *app) finding(r check.Result) string {
	if len(r.Witness) == 0 || r.Verdict == check.Pass {
		return a.oneLine(r.Sentence)
	}
	return a.oneLine(r.Sentence) + "  (operations " + strings.Trim(fmt.Sprint(r.Witness), "[]") + ")"
}

// oneLine escapes text that quotes a history, so that it cannot imitate a line of the verdict.
func (a *app) oneLine(text string) string {
	return onScreen(a.out, strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace(text))
}

// verdictMark returns a mark for a verdict. One mark stands for both invalid and unknown.
func (a *app) verdictMark(v check.Verdict) string {
	if v == check.Invalid || v == check.Unknown {
		return a.yellow("?")
	}
	return a.mark(v == check.Pass)
}

func (a *app) mark(good bool) string {
	if good {
		return a.green("✓")
	}
	return a.red("✗")
}
