package check

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
)

// outcomeOf returns "p" for a pass, "-" for a check that could not have failed, and otherwise the whole result.
func outcomeOf(res Result) string {
	switch {
	case res.Verdict == Pass:
		return "p"
	case res.Status == guarantee.NotChecked && res.Reason.Vacuous():
		return "-"
	}
	return fmt.Sprint(res)
}

func TestSessionClaimNeedsAConstrainedRead(t *testing.T) {
	claims := []guarantee.Claim{"read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads", "causal"}
	for rows, want := range map[string]string{
		"s2 3-4 get x a":                                                  "-----",
		"s1 3-4 get x a":                                                  "p---p",
		"s2 3-4 get x a; s2 5-6 put x b":                                  "-----",
		"s2 3-4 put y b; s2 5-6 get x a":                                  "-----",
		"s2 3-4 put! x b; s2 5-6 get x a":                                 "-----",
		"s2 3-4 get x a; s2 5-6 get x a":                                  "-p--p",
		"s2 3-4 get x a; s2 5-6 get y nil; s2 7-8 get y nil":              "-----",
		"s1 3-4 put y b; s2 5-6 get y b; s2 7-8 get x a":                  "--p-p",
		"s2 3-4 get x a; s2 5-6 put y b; s3 7-8 get y b; s3 9-10 get x a": "---pp",
	} {
		for _, mode := range []string{"cp", "lww"} {
			got := ""
			for _, claim := range claims {
				got += outcomeOf(Verify(eventual(t, mode, "s1 1-2 put x a;"+rows), claim))
			}
			if got != want {
				t.Errorf("%s, %s: %s, want %s", mode, rows, got, want)
			}
		}
	}
}

func TestBoundNeedsAFaultThatOutlastsIt(t *testing.T) {
	fault := func(name string, begin, end int) string {
		const line = `; ks line %d {"type":"fault","fault":%q,"phase":%q,"detail":"n1|n2,n3"}`
		return fmt.Sprintf(line+line, begin, name, "begin", end, name, "end")
	}
	const late = "s2 2000-2001 get x a"
	for _, c := range []struct{ claim, rows, want string }{
		{"fresh-reads", "s2 15-30 get x a", "-"},
		{"fresh-reads", "s2 21-30 get x a", "p"},
		{"bounded:1s", "s2 1020-1030 get x a", "-"},
		{"bounded:1s", "s2 2000-2001 get y nil", "-"},
		{"bounded:1s", late, "p"},
		{"bounded:1s", late + fault("partition", 5, 3000), "p"},
		{"bounded:1s", late + fault("skew", 5, 3000), "-"},
		{"bounded:1s", late + fault("partition", 5, 900), "-"},
		{"bounded:1s", late + fault("partition", 50, 3000), "-"},
		{"bounded:1s", "s2 1500-1501 get! x nil code=TooStale;" + late + fault("partition", 5, 1600), "p"},
	} {
		if got := outcomeOf(Verify(eventual(t, "lww", "s1 10-20 put x a;"+c.rows), guarantee.Claim(c.claim))); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestPassSaysWhetherItIsGuaranteed(t *testing.T) {
	for _, c := range []struct {
		mode, put, get string
		claim          guarantee.Claim
		want           guarantee.Status
	}{
		{"cp", "", "", "linearizable", guarantee.Held},
		{"cp", "", "level=quorum", "linearizable", guarantee.Held},
		{"cp", "", "level=strong level_served=eventual", "linearizable", guarantee.NotSeen},
		{"cp", "group=1/0", "level=causal group=1/0", "sequential", guarantee.Held},
		{"cp", "group=1/0", "level=causal group=1/1", "sequential", guarantee.NotSeen},
		{"lww", "", "", "causal", guarantee.Held},
		{"lww", "", "level=monotonic", "read-your-writes", guarantee.NotSeen},
		{"lww", "w=majority", "level=quorum", "linearizable", guarantee.NotSeen},
		{"lww", "w=majority", "level=quorum", "fresh-reads", guarantee.Held},
		{"lww", "", "level=quorum", "fresh-reads", guarantee.NotSeen},
		{"lww", "", "level=bounded:1s", "bounded:1s", guarantee.Held},
		{"lww", "", "level=bounded:2s", "bounded:1s", guarantee.NotSeen},
	} {
		h := checktest.Script(t, c.mode, fmt.Sprintf("s1 1-2 put x a %s\ns1 3000-3001 get x a %s", c.put, c.get))
		if res := Verify(h, c.claim); res.Verdict != Pass || res.Status != c.want {
			t.Errorf("%+v: %+v", c, res)
		}
	}
}

func TestResultHasItsReasonAsAValue(t *testing.T) {
	const shortFault = `; ks line 5 {"type":"fault","fault":"partition","phase":"begin"}; ks line 900 {"type":"fault","fault":"partition","phase":"end"}`
	for _, c := range []struct {
		claim   guarantee.Claim
		rows    string
		reason  Reason
		leftOut int
	}{
		{"linearizable", "s2 30-40 get x a", "", 0},
		{"linearizable", "s2 30-40 get x nil", "", 0},
		{"linearizable", "s2 30-40 get y nil", NoReads, 0},
		{"read-your-writes", "s2 30-40 get x a", UntestedSession, 0},
		{"bounded:1s", "s2 30-40 get x a", NoLateRead, 0},
		{"bounded:1s", "s2 2000-2001 get x a" + shortFault, ShortFaults, 0},
		{"causal", `s1 30-40 get x a; s1 50-60 put y b call{"ttl_ms":9000}; s1 70-80 get y b`, "", 1},
	} {
		if res := Verify(eventual(t, "lww", "s1 10-20 put x a;"+c.rows), c.claim); res.Reason != c.reason || res.LeftOut != c.leftOut {
			t.Errorf("%+v: %+v", c, res)
		}
	}
}
