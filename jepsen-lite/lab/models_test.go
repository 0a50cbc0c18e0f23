package lab_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/teaching/anomaly"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// randomLesson returns an experiment in which three people with sessions write a few values again and again,
// delete them and read them at a level, at any node and during partitions. It ends with a check of each model.
func randomLesson(rng *rand.Rand, keyspace, level string, writes []string, models []anomaly.Model) string {
	var b strings.Builder
	fmt.Fprintf(&b, "title: t\ndescription: d\ncluster: {nodes: 3, keyspaces: [{name: s, %s}]}\nmethod:\n", keyspace)
	for range 40 {
		who := fmt.Sprintf("at: n%d, key: s/k%d, session: p%d, timeout: 300ms", 1+rng.IntN(3), rng.IntN(2), rng.IntN(3))
		switch kind := rng.IntN(12); {
		case kind == 0:
			b.WriteString("  - heal\n")
		case kind == 1:
			fmt.Fprintf(&b, "  - partition: %s\n", []string{"n1|n2,n3", "n1,n2|n3"}[rng.IntN(2)])
		case kind == 2:
			fmt.Fprintf(&b, "  - delete: {%s%s}\n", who, writes[rng.IntN(len(writes))])
		case kind < 7:
			fmt.Fprintf(&b, "  - put: {%s, value: v%d%s}\n", who, rng.IntN(3), writes[rng.IntN(len(writes))])
		default:
			fmt.Fprintf(&b, "  - get: {%s, level: %s}\n", who, level)
		}
	}
	for _, model := range models {
		fmt.Fprintf(&b, "  - {check: {model: %s}, tolerance: {violated: false}}\n", model)
	}
	return b.String()
}

// A check with a model must never blame a level for an anomaly that the level prevents.
func TestLevelsSatisfyTheirModels(t *testing.T) {
	linktest.Long(t)
	causal := []anomaly.Model{anomaly.Causal, anomaly.ReadYourWrites, anomaly.MonotonicReads}
	for name, c := range map[string]struct {
		keyspace, level string
		writes          []string
		models          []anomaly.Model
	}{
		"cp strong": {"mode: cp", "strong", []string{""}, append(causal, anomaly.Linearizable, anomaly.Sequential)},
		"cp causal": {"mode: cp", "causal", []string{""}, append(causal, anomaly.Sequential)},
		"lww":       {"mode: ap, conflict: lww", "causal", []string{"", ", after-read: true"}, causal},
		"siblings":  {"mode: ap, conflict: siblings", "causal", []string{"", ", blind: true", ", after-read: true"}, append(causal, anomaly.NoLostWrites)},
	} {
		for seed := range uint64(6) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				text := randomLesson(rand.New(rand.NewPCG(seed, 0)), c.keyspace, c.level, c.writes, c.models)
				e, err := lab.Parse("random.yaml", []byte(text))
				if err != nil {
					t.Fatal(err)
				}
				allHeld(t, watched(t, e, lab.Watcher{Done: func(r lab.Result) { t.Log(r.Describe(), r.Arguments["after-read"], r.Arguments["blind"]) }}))
			})
		}
	}
}
