package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

func TestExcerptShowsTheViolationOfTheWitness(t *testing.T) {
	var rows []string
	for round := range 20 {
		seen := round
		if round == 3 || round == 15 {
			seen = round - 1
		}
		rows = append(rows, fmt.Sprintf("a %d-%d put x v%d", 4*round+1, 4*round+2, round), fmt.Sprintf("b %d-%d get x v%d", 4*round+3, 4*round+4, seen))
	}
	h := checktest.Script(t, "cp", strings.Join(rows, "\n"))
	if order := orderOf(h, "ks", "x", []int64{29, 31, 32}); !slices.Equal(order.Lost, []int64{32}) {
		t.Errorf("the order ends at %v, want the second stale read", order.Lost)
	}
}

// An excerpt must neither invent a violation nor lose the one that the checker has found.
func TestExcerptOfALongKeyHasTheVerdictOfTheWhole(t *testing.T) {
	linktest.Large(t)
	seen := map[Verdict]int{}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		register := checktest.Register{Rand: r, Clients: 5, Lose: 0.02}
		text := register.Run(400)
		if seed%3 > 0 {
			text = checktest.CorruptRead(r, text)
		}
		h := checktest.Script(t, "cp", checktest.Bare(text))
		rep := Run(h, Options{Claims: []string{"linearizable"}, Floor: new(0)})
		res, _ := rep.linearizable()
		order, ok := rep.Linearization(h)
		if !ok || order.Shown >= order.All || order.Verdict != res.Verdict {
			t.Errorf("seed %d: %s for %d of %d operations, but the checker says %s: %s", seed, order.Verdict, order.Shown, order.All, res.Verdict, res.Sentence)
		}
		inEvidence := func(id int64) bool { return slices.Contains(res.evidence(), id) }
		if len(order.Lost) > 0 && !slices.ContainsFunc(order.Lost, inEvidence) {
			t.Errorf("seed %d: the order ends at %v, but the counterexample is %v", seed, order.Lost, res.evidence())
		}
		seen[order.Verdict]++
	}
	if seen[Pass] < 20 || seen[Fail] < 20 {
		t.Errorf("verdicts: %v", seen)
	}
}
