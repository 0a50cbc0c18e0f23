package check

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
)

var (
	longSamples = flag.Uint64("samples", 100_000, "histories that a long run compares with the definitions")
	firstSample = flag.Uint64("first-sample", 0, "the seed of the first of these histories")
)

var sessionClaims = []string{"causal", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"}

// results checks an eventual sample for all reads, and any other by the ordinary checkers.
func (s *sample) results(t *testing.T) map[string]Result {
	o := zero()
	o.Claims = slices.Clone(sessionClaims)
	switch {
	case s.eventual:
		o.Claims = append(o.Claims, "linearizable", "sequential", "fresh-reads", "bounded:150ms")
		for _, claim := range o.Claims {
			o.AllReads = append(o.AllReads, guarantee.Claim(claim))
		}
	case s.mode == "cp":
		o.Claims = append(o.Claims, "staleness", "linearizable", "sequential")
	case s.mode == "lww":
		o.Claims = append(o.Claims, "staleness", "causal-convergence")
	default:
		o.Claims = append(o.Claims, "staleness")
	}
	results := map[string]Result{}
	for _, res := range Run(checktest.Script(t, s.mode, s.String()), o).Checkers {
		hasReads := s.where(func(op *sampleOp) bool { return op.kind == "get" && s.judges(res.Name, op) }) != 0
		if hasReads && !AlwaysRuns(res.Name) {
			results[res.Name] = res
		}
	}
	return results
}

// implied returns the claims that must hold in the sample if another one does.
func (s *sample) implied(claim string) []string {
	allCausal := !s.eventual && s.where(func(op *sampleOp) bool { return op.reads && !s.judges("causal", op) }) == 0
	hasDeletes := s.where(func(op *sampleOp) bool { return op.kind == "delete" }) != 0 // causal compares their times
	switch {
	case claim == "linearizable" && s.eventual:
		return append([]string{"sequential", "fresh-reads", "bounded:150ms"}, sessionClaims...)
	case claim == "sequential" && allCausal && !s.dumps && !hasDeletes, claim == "causal-convergence":
		return []string{"causal"}
	case claim == "causal" && s.eventual:
		return sessionClaims
	case claim == "fresh-reads":
		return []string{"bounded:150ms"}
	}
	return nil
}

// holdsWithEvidence is like holds. If all reads are checked, linearizable also requires the order of the revisions, and
// the claims that it implies.
func (s *sample) holdsWithEvidence(claim string) bool {
	if claim != "linearizable" || !s.eventual {
		return s.holds(claim)
	}
	all := s.where(func(op *sampleOp) bool { return op.writes() || op.reads })
	violated := func(weaker string) bool { return !s.holds(weaker) }
	return s.fitsSingleCopy(linearizableByRevisions, all, [2]string{}) && !slices.ContainsFunc(s.implied(claim), violated)
}

// withinLimit reports whether a claim has passed by the values alone where docs/history-format.md allows that: a
// delete without outcome may explain an absent key with revision 0.
func (s *sample) withinLimit(res Result) bool {
	bare, applies := *s, false
	bare.ops = slices.Clone(s.ops)
	for i, op := range s.ops {
		deletes := s.where(func(d *sampleOp) bool { return d.kind == "delete" && d.unknown && d.key == op.key })
		bare.ops[i].rev, applies = 0, applies || op.reads && op.saw == 0 && op.rev == 0 && deletes != 0
	}
	return applies && (res.Name == "sequential" || res.Name == "linearizable") && res.Verdict == Pass && bare.holds(res.Name)
}

func TestClaimsAgreeWithTheirDefinitions(t *testing.T) {
	n := uint64(1000)
	if linktest.IsLong() {
		n = *longSamples
	}
	counts, wrong := map[string]int{}, map[string]int{}
	for seed := *firstSample; seed < *firstSample+n; seed++ {
		s := drawSample(seed)
		results := s.results(t)
		for claim, res := range results {
			disagree := func(why string) {
				kind := fmt.Sprintf("%s on %s: %s, but %s", claim, s.mode, res.Verdict, why)
				if wrong[kind]++; wrong[kind] == 1 {
					t.Errorf("seed %d: %s: %s%s", seed, kind, res.Sentence, s)
				}
			}
			want := Fail
			if s.holdsWithEvidence(claim) || s.withinLimit(res) {
				want = Pass
			}
			if counts[claim+" "+string(want)]++; res.Verdict != want {
				disagree("the definition says " + string(want))
			}
			if s.causal && res.Verdict == Fail && slices.Contains(sessionClaims, claim) {
				disagree("the store was causal")
			}
			for _, weaker := range s.implied(claim) {
				if res.Verdict == Pass && results[weaker].Verdict == Fail {
					disagree(weaker + " fails")
				}
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(wrong)) {
		t.Logf("%d times %s", wrong[kind], kind)
	}
	if t.Logf("%d histories: %v", n, counts); len(counts) != 2*11 {
		t.Error("each of the 11 claims must hold in some histories, and not in others")
	}
}

// The checkers search only small histories. These verdicts must not need the search.
func TestVerdictsOfLargeHistories(t *testing.T) {
	var padding string
	for seq := 5000; seq < 5200; seq += 2 {
		padding += fmt.Sprintf("\np %d-%d get other nil", seq, seq+1)
	}
	const both = "a 1-2 put x 1; b 3-4 put x 2; "
	for _, c := range []struct {
		claim, mode, rows string
		want              Verdict
	}{
		{"monotonic-reads", "lww", both + "c 5-6 get x 1; c 7-8 get x 2; c 11-12 get x 1", Fail},
		{"monotonic-reads", "lww", both + "c 5-6 get x 1; c 7-8 get x 2; b 9-10 delete x d covers=2; c 11-12 get x 1", Pass},
		{"monotonic-reads", "lww", "a 1-2 put x 1; a 3-4 delete x d; b 5-6 delete x e; c 7-8 get x 1; c 9-10 get x nil level=monotonic; c 11-12 get x 1 level=monotonic", Fail},
		{"read-your-writes", "lww", both + "b 5-6 get x 1", Pass},
		{"read-your-writes", "lww", both + "b 5-6 get x 1; n1 dump x 2; n1 end", Fail},
		{"read-your-writes", "lww", "a 1-2 put x 1 dot=n:1; b 3-4 put x 2 dot=n:2; b 5-6 get x 1", Fail},
		{"causal", "lww", "b 1-2 put x 1; a 3-4 put y 2; a 5-6 delete x d; b 7-8 get x nil; b 9-10 get y nil", Fail},
		{"staleness", "lww", "a 1-2 put x 1 w=all; b 3-4 delete x d; c 2000-2001 get x 1 level=bounded:1s", Fail},
		{"staleness", "lww", `a 1-2 put x 1 w=all call{"volatile":true}; b 3-4 delete x d; c 2000-2001 get x 1 level=bounded:1s`, Pass},
		{"staleness", "siblings", "a 1-2 put x 1 covers=; b 3-4 delete x d covers=1; c 2000-2001 get x 1 level=bounded:1s", Fail},
		{"sequential", "cp", "a 1-2 put y 1 rev=1; a 3-4 get x nil rev=0; a 5-6 delete y d rev=2; a 7-8 get y nil rev=0", Pass},
	} {
		if res := runClaim(t, checktest.Script(t, c.mode, strings.ReplaceAll(c.rows, ";", "\n")+padding), c.claim); res.Verdict != c.want {
			t.Errorf("%+v: %s: %s", c, res.Verdict, res.Sentence)
		}
	}
}
