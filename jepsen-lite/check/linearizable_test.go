package check

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

func TestHonestRegisterPasses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		s := checktest.Register{Rand: rand.New(rand.NewPCG(seed, 0)), Clients: rapid.IntRange(1, 6).Draw(t, "clients"), Lose: rapid.Float64Range(0, 0.4).Draw(t, "lost")}
		text := s.Run(rapid.IntRange(1, 120).Draw(t, "ops"))
		h := checktest.Script(t, "cp", text)
		rep := Run(h, zero())
		if rep.Verdict != Pass {
			t.Fatalf("%+v\n%s", rep.Checkers, text)
		}
	})
}

func TestLinearizableSentences(t *testing.T) {
	for name, c := range map[string]struct {
		text, stage, says string
		witness           []int64
	}{
		"stale read": {`
			a 1-2 put x 1 rev=1
			a 3-10 put x 2 rev=2
			b 48-50 get x 1 rev=1`, "pre-check", "get of ks/x at 0.048 s returned 1; 2 was acknowledged 38 ms before", []int64{1, 2, 3}},
		"thin air": {`
			a 1-2 put x 1
			b 3-4 get x 9`, "pre-check", "which nobody wrote", []int64{2}},
		"future read": {`
			b 1-2 get x 1
			a 3-4 put x 1`, "pre-check", "written only 1ms later", []int64{1, 2}},
		"lost update": {`
			a 1-2 put x 1 rev=1
			a 3-6 cas x 1 2 rev=2
			b 4-7 cas x 1 3 rev=3`, "porcupine", "no single order explains 3 operations", []int64{1, 2, 3}},
		"a failed write was read": {`
			a 1-2 put! x 1 code=Unavailable
			b 3-4 get x 1`, "outcome audit", "whose write was reported as failed (Unavailable)", []int64{1, 2}},
		"acknowledged and gone": {`
			a 1-2 put x 1
			b 3-4 get x nil`, "pre-check", "1 was acknowledged 1 ms before and nobody deleted it", []int64{1, 2}},
		"refused although it matched": {`
			a 1-2 put x 1
			b 3-4 cas! x 1 2 saw 1`, "pre-check", "which is what it expected", []int64{1, 2}},
		"new then old": {`
			a 1-9 put x 1
			b 2-8 put x 2
			c 3-4 get x 1
			c 5-6 get x 2
			d 10-11 get x 1`, "porcupine", "no single order explains", []int64{1, 2, 3, 4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			res := runClaim(t, checktest.Script(t, "cp", c.text), "linearizable")
			if res.Verdict != Fail || !strings.Contains(res.Stage, c.stage) || !strings.Contains(res.Sentence, c.says) || !slices.Equal(res.Witness, c.witness) {
				t.Errorf("got %+v", res)
			}
		})
	}
}

func TestLinearizableAccepts(t *testing.T) {
	for name, text := range map[string]string{
		"an unknown write that nobody saw":       "a 1-? put x 1\nb 5-6 get x nil",
		"an unknown write that took effect late": "a 1-? put x 1\nb 5-6 get x nil\nb 7-8 get x 1",
		"an unknown delete":                      "a 1-2 put x 1\na 3-? delete x d\nb 5-6 get x 1\nb 7-8 get x nil",
		"a chain of unknown cas":                 "a 1-? put x 1\nb 2-? cas x 1 2\nc 3-? cas x 2 3\nd 5-6 get x 3",
		"reads below strong":                     "a 1-2 put x 1\na 3-4 put x 2\nb 5-6 get x 1 level=eventual",
		"a read that was weakened and says so":   "a 1-2 put x 1\na 3-4 put x 2\nb 5-6 get x 1 level=strong level_served=eventual",
	} {
		t.Run(name, func(t *testing.T) {
			if res := runClaim(t, checktest.Script(t, "cp", text), "linearizable"); res.Verdict != Pass {
				t.Errorf("got %+v", res)
			}
		})
	}
}

func TestOnlyRevisionsAreWrong(t *testing.T) {
	h := checktest.Script(t, "cp", "a 1-2 put x 1 rev=7\na 3-4 put x 2 rev=5\nb 5-6 get x 2 rev=5")
	if res := runClaim(t, h, "linearizable"); res.Verdict != Pass {
		t.Errorf("linearizable judges values: %+v", res)
	}
	if res := runClaim(t, h, "versions"); res.Verdict != Fail || len(res.Witness) == 0 {
		t.Errorf("versions: %+v", res)
	}
}

func TestValueWrittenTwiceIsSearchedOnly(t *testing.T) {
	good := "a 1-2 put x 1\nb 3-4 put x 2\na 5-6 put x 1\nb 7-8 get x 1"
	if res := runClaim(t, checktest.Script(t, "cp", good), "linearizable"); res.Verdict != Pass {
		t.Errorf("%+v", res)
	}
	if res := runClaim(t, checktest.Script(t, "cp", good+"\nb 9-10 get x 2"), "linearizable"); res.Verdict != Fail {
		t.Errorf("%+v", res)
	}
}

func TestForeignWritesAreNotJudged(t *testing.T) {
	h := checktest.Script(t, "cp", "a 1-2 put x 1\nb 3-4 add x 1\nb 5-6 get x 2")
	if res := runClaim(t, h, "linearizable"); res.Verdict != Unknown {
		t.Errorf("%+v", res)
	}
}
