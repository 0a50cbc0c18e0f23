package jepsen

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// stamped returns the events that edn accepts, each with its value of the clock.
func stamped(events, clock string, values ...int) string {
	lines := strings.Split(strings.TrimSpace(edn(events)), "\n")
	for i, value := range values {
		lines[i] = fmt.Sprintf("{%s %d, %s", clock, value, lines[i][1:])
	}
	return strings.Join(lines, "\n") + "\n"
}

func TestConcatenatedRunsAreRefused(t *testing.T) {
	for _, clock := range clockNames {
		run := stamped(freshRead, clock, 10, 20, 30, 40)
		if _, err := Read(strings.NewReader(run + run)); err == nil || !strings.Contains(err.Error(), "line 5: the "+clock+" of process 0 goes back") {
			t.Errorf("%s: got %v", clock, err)
		}
	}
}

func TestStampsThatContradictTheFile(t *testing.T) {
	const overlapping = "0 invoke write 4\n2 invoke read nil\n0 ok write 4\n2 ok read 4\n1 invoke read nil\n1 ok read nil"
	for _, clock := range clockNames {
		for _, c := range []struct {
			name, events string
			stamps       []int
			want         check.Verdict
		}{
			{"in order", staleRead, []int{1, 2, 3, 4, 5, 6}, check.Fail},
			{"not set", staleRead, []int{1, 2, 3, 4, -1, -1}, check.Fail},
			{"one for each operation", staleRead, []int{1, 1, 2, 2, 3, 3}, check.Fail},
			{"a request is appended late", overlapping, []int{2, 1, 3, 5, 4, 6}, check.Fail},
			{"one process after the other", overlapping, []int{3, 4, 5, 6, 1, 2}, check.Unknown},
			{"each request beside its answer", staleRead, []int{1, 2, 3, 5, 4, 6}, check.Unknown},
			{"two runs with different processes", freshRead, []int{1, 2, 1, 2}, check.Unknown},
		} {
			got := checked(t, stamped(c.events, clock, c.stamps...), Options{})
			if got.Verdict != c.want || c.want == check.Unknown && !strings.Contains(got.Sentence, clock+" goes back at line") {
				t.Errorf("%s, %s: got %+v", c.name, clock, got)
			}
		}
	}
}

func TestOrderOptionOverridesStamps(t *testing.T) {
	if got := checked(t, stamped(staleRead, ":time", 5, 6, 7, 8, 1, 2), Options{Order: history.RealTime}); got.Verdict != check.Fail {
		t.Errorf("got %+v", got)
	}
}
