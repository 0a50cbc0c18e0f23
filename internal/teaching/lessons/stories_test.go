package lessons_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
)

// inEveryRun checks recordings of a lesson. Each has another seed, and the teacher talks for another time.
func inEveryRun(t *testing.T, name string, check func(*testing.T, *lessons.Recording)) {
	linktest.Bulk(t)
	talks := []time.Duration{0, 300 * time.Millisecond, 2 * time.Second, 7 * time.Second, 45 * time.Second}
	for run := range linktest.Repeats(20) {
		t.Run(fmt.Sprint(run), func(t *testing.T) { check(t, teach(t, name, uint64(run+1), talks[run%len(talks)])) })
	}
}

// The lesson asks the nodes for their votes. This test reads them from the messages that its diagram shows.
func TestElectionLessonDrawsASplitVote(t *testing.T) {
	inEveryRun(t, "election", func(t *testing.T, r *lessons.Recording) {
		granted := map[uint64][]string{}
		healed := r.Scenes[len(r.Scenes)-2].End // the last scene delivers old requests, which may still get votes
		for _, m := range r.Run.Messages {
			if m.Kind == tap.Vote && m.Reply && !m.Refused && !m.Lost && m.Sent <= healed {
				granted[m.Term] = append(granted[m.Term], m.From+" for "+m.To)
			}
		}
		var terms []string
		for _, term := range slices.Sorted(maps.Keys(granted)) {
			slices.Sort(granted[term])
			terms = append(terms, strings.Join(granted[term], ", "))
		}
		want := []string{"n4 for n2, n5 for n3", "n4 for n2, n5 for n2"}
		if len(terms) < len(want) || !slices.Equal(terms[len(terms)-len(want):], want) {
			t.Errorf("the votes by term are %q, want the last ones %q", terms, want)
		}
	})
}

func TestLevelsLessonShowsOneMoreReaderTheWriteAtEachLevel(t *testing.T) {
	want := map[string]string{
		"eventual":         "Ada 6pm; Bob 6pm; Carol 6pm; Carol 8pm; ", // the last read is after the heal
		"read-your-writes": "Ada 8pm; Bob 6pm; Carol 6pm; ",
		"causal":           "Ada 8pm; Bob 8pm; Carol 6pm; ",
		"strong":           "Ada 8pm; Bob 8pm; Carol 8pm; ",
	}
	inEveryRun(t, "levels", func(t *testing.T, r *lessons.Recording) {
		got := map[string]string{}
		for _, op := range r.Run.Ops {
			if op.Do == "get" && op.Key == "party/time" {
				got[op.Level] += op.Client + " " + strings.Join(op.Values, ",") + "; "
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
