package scenario_test

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

// wantSameOnReplay replays the report of a run as kvctl check replay does, and then as if an earlier
// version had written it. Both must have the verdict of the run.
func wantSameOnReplay(t *testing.T, out scenario.Outcome) {
	t.Helper()
	path := filepath.Join(filepath.Dir(out.Path), "history.jsonl")
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	h, err := history.Load(file, history.Defaults{}, 0)
	if err != nil {
		if out.Verdict != check.Invalid {
			t.Errorf("the run has the verdict %s, and its history cannot be read: %v", out.Verdict, err)
		}
		return
	}
	if got := scenario.Replay(h, path, check.Options{}); got.Verdict != out.Verdict || !maps.Equal(verdicts(got), verdicts(out.Report)) {
		t.Errorf("the replay has the verdicts %v, and the run %v", verdicts(got), verdicts(out.Report))
	}
	h.Judgement = nil
	if got := scenario.Replay(h, path, check.Options{}); got.Verdict != out.Verdict {
		t.Errorf("without its Judgement the replay has the verdicts %v, and the run %v", verdicts(got), verdicts(out.Report))
	}
}

// verdicts returns the verdicts by checker, without the result that only a replay has.
func verdicts(rep check.Report) map[string]check.Verdict {
	byName := map[string]check.Verdict{}
	for _, res := range rep.Checkers {
		byName[res.Name] = res.Verdict
	}
	delete(byName, "record")
	return byName
}
