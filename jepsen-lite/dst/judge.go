package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/report"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

// skipped is the verdict of a seed whose draw does not fit the given flags.
const skipped check.Verdict = "skipped"

// result is the result of a seed.
type result struct {
	title   string
	verdict check.Verdict
	reasons []string // why it did not pass
	hash    string   // of the history, if there is one
}

// failure matches the lines of a log that say why the simulation has failed.
var failure = regexp.MustCompile(`(?m)^ *(panic|fatal error): .*`)

// problemsOf returns why a program has failed, or nil if exit is empty.
func problemsOf(log, exit string) (problems []string) {
	if exit == "" {
		return nil
	}
	for _, line := range failure.FindAllString(log, 5) {
		problems = append(problems, strings.TrimSpace(line))
	}
	return append(problems, exit)
}

// judge judges the files that the simulation has written into recorded, and writes the report into dir. problems are
// those of the simulation, and fail the run.
func judge(recorded, dir string, began time.Time, problems []string) (result, error) {
	if reason, err := os.ReadFile(filepath.Join(recorded, "refused.txt")); err == nil && len(problems) == 0 {
		return result{title: string(reason), verdict: skipped}, nil
	}
	lines, err := os.ReadFile(filepath.Join(recorded, historyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result{}, err
	}
	var rep check.Report
	run, h, err := load(recorded, lines)
	switch {
	case err == nil:
		rep = check.Replay(h, check.Options{})
	case len(problems) == 0:
		return result{}, err
	default: // its claims are not known, so the history is only kept
		run = report.Run{Title: "a run that did not finish", Status: report.Failed, History: filepath.Join(dir, historyFile)}
		if err := os.WriteFile(run.History, lines, 0o644); err != nil {
			return result{}, err
		}
	}
	if run.Status == report.Failed && len(problems) == 0 { // no busy machine excuses that in virtual time
		problems = []string{"the run was not completed"}
	}
	if len(problems) > 0 {
		rep.Verdict = check.Fail
		rep.Checkers = append(rep.Checkers, check.Result{
			Name: "process", Claim: "the cluster ran and stopped without an error", Verdict: check.Fail,
			Sentence: strings.Join(problems, "; "), Witness: []int64{},
		})
	}
	run.Began = began
	_, err = report.Write(dir, h, rep, run)
	return result{title: run.Title, verdict: rep.Verdict, reasons: reasonsOf(rep)}, err
}

// load returns the description of a run that has ended, and its history with the options that judge it.
func load(recorded string, lines []byte) (report.Run, *history.History, error) {
	var u scenario.Unjudged
	data, err := os.ReadFile(filepath.Join(recorded, "unjudged.json"))
	if err != nil {
		return u.Run, nil, err
	}
	if err := json.Unmarshal(data, &u); err != nil {
		return u.Run, nil, err
	}
	h, err := history.Read(bytes.NewReader(lines))
	if err != nil {
		return u.Run, nil, err
	}
	h.Judgement, u.Run.History = &u.Judgement, "" // the report writes the history with its judgement
	return u.Run, h, nil
}

// reasonsOf describes the checkers that did not pass.
func reasonsOf(rep check.Report) (reasons []string) {
	for _, c := range rep.Checkers {
		if c.Verdict == check.Pass {
			continue
		}
		reason := fmt.Sprintf("%s %s: %s", c.Name, c.Verdict.Label(), c.Sentence)
		if len(c.Witness) > 0 {
			reason += fmt.Sprint("; operations ", c.Witness)
		}
		reasons = append(reasons, reason)
	}
	return reasons
}
