package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/teaching/anomaly"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// An experiment with say or predict is told as a story: its text, its questions, and what the clients did.
// Checks appear only if they fail.

// beginsScene reports whether a step begins a scene of the story.
func beginsScene(s lab.Step) bool { return s.Say != "" || s.Predict != nil }

// silentFunctions only check that the experiment goes as planned.
var silentFunctions = []string{"ready", "converged", "status", "elapsed", "check"}

// story prints a run as a story.
type story struct {
	*labRun
	inMethod bool
	inList   bool            // the last line was about an activity
	told     map[string]bool // activities in the background whose result was printed, by name
}

func (r *labRun) storyWatcher() lab.Watcher {
	s := &story{labRun: r, told: map[string]bool{}}
	return lab.Watcher{
		Phase:   func(name string) { s.inMethod = name == "method" },
		Say:     func(text string) { s.paragraph(text) },
		Predict: s.predict,
		Reveal:  s.reveal,
		Started: s.started,
		Done:    s.done,
	}
}

func (s *story) paragraph(text string) {
	s.say("")
	s.prose("", text)
	s.inList = false
}

// item prints a line of the list of activities.
func (s *story) item(text string) {
	if !s.inList {
		s.say("")
	}
	s.prose("  - ", text)
	s.inList = true
}

func (s *story) predict(ctx context.Context, p lab.Prediction) string {
	s.paragraph("Question: " + p.Ask)
	return s.choose(ctx, "  ", p)
}

func (s *story) reveal(g lab.Guess) {
	answer := "Answer: " + g.Answer
	switch {
	case g.Right():
		answer = "Right: " + g.Answer
	case g.Given != "":
		answer = "Wrong. The answer is: " + g.Answer
	}
	if !strings.HasSuffix(answer, ".") {
		answer += "."
	}
	s.paragraph(answer + " " + g.Why)
}

func (s *story) started(result lab.Result) {
	if request := result.Request(); request != "" {
		s.item(request + " …")
	}
}

func (s *story) done(result lab.Result) {
	function := result.Function()
	_, isFinding := anomaly.FromAnswer(result.Output)
	switch {
	case !result.Held():
		s.failure(result)
	case !s.inMethod, result.Activity["background"] == true && s.told[result.Name]:
	case isFinding:
		s.paragraph("Checker: " + result.Describe())
	case function == "":
		s.item(result.Name)
	case function == "await":
		if name := fmt.Sprint(result.Arguments["activity"]); !s.told[name] {
			s.told[name] = true
			s.item(result.Describe())
		}
	case !slices.Contains(silentFunctions, function):
		s.item(result.Describe())
	}
	s.app.warnOfAnswerKeys(result.Warnings)
}

// failure prints an activity that did not go as the experiment says.
func (s *story) failure(result lab.Result) {
	s.say("")
	s.say("%s This step did not go as planned:", s.app.mark(false))
	s.prose("    ", result.Name)
	s.prose("    ", result.Describe())
	if result.Tolerated != nil && !*result.Tolerated {
		s.prose("    wanted ", lab.Compact(result.Wanted))
		s.prose("    got    ", lab.Compact(result.Output))
	}
	s.inList = false
}
