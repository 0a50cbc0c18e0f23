//go:build mutants

package lab_test

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

var trial = flag.String("lab.trial", "", "internal: play this one lesson, in a process of its own")

// planted lists planted bugs, each with a lesson that shows it and the activity that then does not
// hold.
var planted = []struct{ mutant, lesson, shows string }{
	{"M1", "cap", "n3 rejects a strong read"},
	{"M1", "election", "get menu/today (strong) at n2"},
	{"M1", "pacelc", "a strong read at a follower takes two round trips"},
	{"M1", "region-lost", "two of five nodes reject a strong read"},
	{"M1", "split-brain", "the old leader rejects a strong read"},
	{"M2", "paused-leader", "the old leader rejects a strong read"},
	{"M4", "disk-full", "a write on one disk is not confirmed"},
	{"M4", "one-way", "the write is not confirmed"},
	{"M4", "raft-log", "check"},
	{"M5", "quorum", "one copy does not confirm a write"},
	{"M6", "fallacies", "a deposit is made once"},
	{"M9", "causality", "in one keyspace, the question arrives first"},
	{"M9", "gossip", "the write goes around the cut link"},
	{"M10", "causality", "with sessions, Carol gets the question"},
	{"M10", "composition", "Bob sees Ada's flag"},
	{"M10", "levels", "causal shows Bob the cause of the news"},
	{"M10", "read-your-writes", "Ada sees her write after a wait"},
	{"M10", "monotonic-reads", "n3 does not return an older score"},
	{"M11", "deletes", "eve is on no node"},
	{"M13", "clock-skew", "siblings use no clock"},
	{"M13", "conflicts", "siblings keep both"},
	{"M13", "version-vectors", "get carts/home at n1"},
	{"M16", "deletes", "users are equal again"},
	{"M25", "slow-disk", "a write with two slow followers"},
	{"M28", "quorum", "one copy does not confirm a write"},
	{"M30", "thundering-herd", "a strong read shares no earlier response"},
	{"M43", "deletes", "tags are equal again"},
	{"M48", "retry-storm", "callers with a budget"},
}

// unplanted gives the reason for each lesson that has no planted bug.
var unplanted = map[string]string{
	"fence":           "no planted bug lets an old fence through",
	"hung-node":       "no planted bug takes the breaker or the bulkhead away",
	"rolling-upgrade": "what loses writes there, such as M4, shows in other lessons without an upgrade",
}

func TestEveryLessonHasABugOrAReason(t *testing.T) {
	for _, name := range lab.Lessons() {
		bug := slices.ContainsFunc(planted, func(row struct{ mutant, lesson, shows string }) bool { return row.lesson == name })
		if bug == (unplanted[name] != "") {
			t.Errorf("%s: a bug is planted: %v; why none is: %q", name, bug, unplanted[name])
		}
	}
}

// TestTrial runs a lesson with a planted bug in a process of its own, because the bug may also stop
// the bubble. The test fails if the lesson shows the bug.
func TestTrial(t *testing.T) {
	if *trial == "" {
		t.Skip("a part of TestLessonsShowPlantedBugs")
	}
	for _, r := range virtual(t, lesson(t, *trial)).Unmet() {
		t.Errorf("with %s it does not hold: %s", mutant.Name(), r.Name)
	}
}

// A lesson must not hold on a store that has the bug it is about.
func TestLessonsShowPlantedBugs(t *testing.T) {
	for _, row := range planted {
		t.Run(row.mutant+"/"+row.lesson, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestTrial$", "-test.timeout=2m", "-lab.trial="+row.lesson)
			cmd.Env = append(os.Environ(), "KV_MUTANT="+row.mutant)
			log, err := cmd.CombinedOutput()
			if want := "with " + row.mutant + " it does not hold: " + row.shows; err == nil || !strings.Contains(string(log), want) {
				t.Errorf("%v, and no %q in\n%s", err, want, log)
			}
		})
	}
}
