package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// merged returns the history of a script in which only the operations of each session are ordered. Its
// lines have neither seq nor time, and those of different sessions are merged at random.
func merged(t checktest.T, mode, text string, r *rand.Rand) *history.History {
	t.Helper()
	sessions := map[string][][]byte{}
	session := ""
	for line := range bytes.Lines(checktest.Lines(t, mode, text)) {
		m := map[string]any{}
		if err := json.Unmarshal(line, &m); err != nil {
			t.Fatal(err)
		}
		if m["type"] == "invoke" {
			session = m["session"].(string)
		}
		delete(m, "seq")
		delete(m, "t_ns")
		line, _ = json.Marshal(m)
		sessions[session] = append(sessions[session], append(line, '\n'))
	}
	var out bytes.Buffer
	for len(sessions) > 0 {
		names := slices.Sorted(func(yield func(string) bool) {
			for name := range sessions {
				if !yield(name) {
					return
				}
			}
		})
		name := names[r.IntN(len(names))]
		out.Write(sessions[name][0])
		if sessions[name] = sessions[name][1:]; len(sessions[name]) == 0 {
			delete(sessions, name)
		}
	}
	h, err := history.Read(&out)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestSessionOrderIsJudgedWithoutRealTime(t *testing.T) {
	for name, c := range map[string]struct {
		mode, text, checker string
		want                Verdict
	}{
		"sequential, and stale in the order of the lines": {"cp", "a 1-2 put x 1\nb 3-4 get x nil\nb 5-6 get x 1", "sequential", Pass},
		"the same as linearizable":                        {"cp", "a 1-2 put x 1\nb 3-4 get x nil\nb 5-6 get x 1", "linearizable", Unknown},
		"read before its line":                            {"cp", "a 1-2 get x 1\nb 3-4 put x 1", "outcomes", Pass},
		"a session forgets its write":                     {"cp", "a 1-2 put x 1\na 3-4 get x nil", "read-your-writes", Fail},
		"a session forgets its read":                      {"lww", "a 1-2 put x 1\nb 3-4 get x 1\nb 5-6 get x nil", "monotonic-reads", Fail},
		"a reply without its post":                        {"lww", "a 1-2 put x 1\nb 3-4 get x 1\nb 5-6 put y 2\nc 7-8 get y 2\nc 9-10 get x nil", "causal", Fail},
		"a delete on a later line":                        {"lww", "a 1-2 put x 1\na 3-4 get x nil\nb 5-6 delete x d", "causal", Pass},
		"a bounded read":                                  {"cp", "a 1-2 put x 1\nb 3-4 get x nil level=bounded:1s", "staleness", Unknown},
		"a TTL":                                           {"lww", "a 1-2 put x 1 ttl_ms=50\na 3-4 get x nil", "ttl", Unknown},
		"a value that may have expired":                   {"lww", "a 1-2 put x 1 ttl_ms=50\na 3-4 get x nil", "causal", Pass},
		"a value of nobody":                               {"cp", "a 1-2 get x 1", "outcomes", Fail},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(5) {
				if res := runClaim(t, merged(t, c.mode, c.text, rand.New(rand.NewPCG(seed, 0))), c.checker); res.Verdict != c.want {
					t.Errorf("got %+v", res)
				}
			}
		})
	}
}

func TestRealTimeIsUnknownWithRemedy(t *testing.T) {
	h := merged(t, "cp", "a 1-2 put x 1\nb 3-4 get x 1", rand.New(rand.NewPCG(1, 1)))
	rep := Run(h, zero())
	got := map[string]Verdict{}
	for _, res := range rep.Checkers {
		got[res.Name] = res.Verdict
		if res.Name == "linearizable" && !strings.Contains(res.Sentence, "--claim sequential") {
			t.Errorf("no remedy: %s", res.Sentence)
		}
	}
	if rep.Verdict != Unknown || got["linearizable"] != Unknown || got["sequential"] != Pass {
		t.Errorf("got %s: %v", rep.Verdict, got)
	}
}

// Lists of transactions are checked for levels that need no real time.
func TestIsolationOfSessions(t *testing.T) {
	const skew = `
		a 1-2 txn - call{"then":[{"op":"get","key":"x"},{"op":"append","key":"y","value":"1"}]} answer{"held":true,"steps":[{"found":false},{"found":true}]}
		b 3-4 txn - call{"then":[{"op":"get","key":"y"},{"op":"append","key":"x","value":"2"}]} answer{"held":true,"steps":[{"found":false},{"found":true}]}`
	h := merged(t, "cp", skew, rand.New(rand.NewPCG(1, 1)))
	for checker, want := range map[string]Verdict{"strict-serializable": Unknown, "serializable": Fail, "snapshot-isolation": Pass, "read-committed": Pass} {
		if res := runClaim(t, h, checker); res.Verdict != want {
			t.Errorf("%s: %+v", checker, res)
		}
	}
}

// Only the order within each session may decide, so every way to merge the sessions has the same verdicts.
func TestVerdictsDoNotDependOnTheMerge(t *testing.T) {
	linktest.Large(t)
	failed := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 6))
		group := lagging{r: r, keys: 1 + r.IntN(2), forgetful: r.IntN(2) > 0}
		rows := group.run(3+r.IntN(12), 2+r.IntN(2))
		for _, c := range []struct{ mode, text string }{
			{"cp", rows}, {"cp", checktest.Bare(rows)}, {"lww", randomCausal(r, 3+r.IntN(8))}, {"siblings", randomSiblings(r, 3+r.IntN(5))},
		} {
			first := map[string]Verdict{}
			for range 4 {
				h := merged(t, c.mode, c.text, r)
				for _, name := range orderFree {
					res := runClaim(t, h, name)
					if was, known := first[name]; known && was != res.Verdict {
						t.Fatalf("%s of %s is %s, and after another merge %s: %s\n%s", name, c.mode, was, res.Verdict, res.Sentence, c.text)
					}
					if first[name] = res.Verdict; res.Verdict == Fail {
						failed[c.mode+" "+name]++
					}
				}
			}
		}
	})
	for _, want := range []string{"cp sequential", "lww causal", "lww monotonic-reads", "siblings causal"} {
		if failed[want] == 0 {
			t.Errorf("no history fails %s: %v", want, fmt.Sprint(failed))
		}
	}
}
