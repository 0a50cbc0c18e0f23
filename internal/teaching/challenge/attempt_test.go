package challenge

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func builtinChallenge(t *testing.T, name string) *Challenge {
	t.Helper()
	c, err := Find(builtinChallenges(t), name)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func builtinChallenges(t *testing.T) []*Challenge {
	t.Helper()
	all, err := Builtin()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// begin starts an attempt for practice, which ends with the test.
func begin(t *testing.T, c *Challenge) *attempt {
	t.Helper()
	c, _ = Homework{}.variantFor(c, "")
	a := &attempt{challenge: c}
	t.Cleanup(func() { a.close(t.Context()) })
	if err := a.replay(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	return a
}

func act(t *testing.T, a *attempt, actions ...Action) {
	t.Helper()
	for _, action := range actions {
		if err := a.act(t.Context(), action); err != nil {
			t.Fatalf("%+v: %v", action, err)
		}
	}
}

// transcript returns the operations of an attempt with their answers, and its result.
func transcript(t *testing.T, a *attempt) string {
	t.Helper()
	h, err := a.world.recorded()
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, op := range h.Ops {
		fmt.Fprintln(&b, op.Session, op.Node, op.Kind, op.Call.Value, op.Level, op.Call.W, "->", op.Outcome, op.Values)
	}
	fmt.Fprintf(&b, "%+v", a.result)
	return b.String()
}

func TestSolutionStaysSolved(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := builtinChallenge(t, "stale-read")
		c.Goal = []Condition{{Put: &Pattern{}, Missing: "put"}, {Keeps: "linearizable"}}
		a := begin(t, c)
		if a.result.Solved {
			t.Fatal("the put of the setup counts for the student")
		}
		act(t, a, Action{Do: Cut, Nodes: []string{"n3"}}, Action{Do: Put, Client: "Ada"}, Action{Do: Get, Client: "Bob", Level: "eventual"})
		if !a.result.Solved {
			t.Error(transcript(t, a))
		}
	})
}

func TestPutReplacesTheSiblingsThatItsClientHasRead(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a, get := begin(t, builtinChallenge(t, "siblings")), Action{Do: Get, Client: "Ada", Level: "eventual"}
		act(t, a, Action{Do: Put, Client: "Ada"}, Action{Do: Put, Client: "Ada"}, Action{Do: Put, Client: "Bob"}, get, Action{Do: Put, Client: "Ada"}, get)
		if got := transcript(t, a); !strings.Contains(got, "ok [pear plum]") || !strings.Contains(got, "ok [melon]") {
			t.Error(got)
		}
	})
}

func TestWriteIsLostOnlyIfACutSeparatesTheWriters(t *testing.T) {
	cut := func(node string) Action { return Action{Do: Cut, Nodes: []string{node}} }
	ada, bob, heal := Action{Do: Put, Client: "Ada"}, Action{Do: Put, Client: "Bob"}, Action{Do: Heal}
	for name, c := range map[string]struct {
		actions []Action
		lost    bool
	}{
		"same side":         {[]Action{cut("n2"), ada, bob}, false},
		"healed in between": {[]Action{cut("n3"), ada, heal, cut("n3"), bob}, false},
		"another cut":       {[]Action{cut("n1"), ada, cut("n3"), bob}, true},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a := begin(t, builtinChallenge(t, "lost-write"))
			act(t, a, append(c.actions, heal, Action{Do: Get, Client: "Ada", Level: "eventual"})...)
			if a.result.Solved != c.lost {
				t.Errorf("%s:\n%s", name, transcript(t, a))
			}
		})
	}
}

func TestNeverStaleNeedsAWriteThatBobsNodeLacks(t *testing.T) {
	linktest.Large(t)
	cut := func(node string) Action { return Action{Do: Cut, Nodes: []string{node}} }
	put, get, heal := Action{Do: Put, Client: "Ada"}, Action{Do: Get, Client: "Bob", Level: "strong"}, Action{Do: Heal}
	for name, c := range map[string]struct {
		actions []Action
		solved  bool
	}{
		"put before the cut":     {[]Action{put, cut("n3")}, false},
		"healed in between":      {[]Action{cut("n3"), put, heal, cut("n3")}, false},
		"passed on by n2":        {[]Action{cut("n3"), put, cut("n1"), cut("n3")}, false},
		"second put after a cut": {[]Action{put, cut("n3"), put}, true},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a := begin(t, builtinChallenge(t, "never-stale"))
			act(t, a, append(c.actions, get, heal, get)...)
			if a.result.Solved != c.solved {
				t.Errorf("%s:\n%s", name, transcript(t, a))
			}
		})
	}
}

// A timeout that ends before the request arrives stands for a machine that stalls.
func TestDisturbedActionIsRepeatedOnAFreshCluster(t *testing.T) {
	linktest.Large(t)
	for name, actions := range map[string][]Action{
		"unknown-outcome": {{Do: Cut, Nodes: []string{"n1"}}, {Do: Put, Client: "Ada", W: "majority"}, {Do: Heal}, {Do: Get, Client: "Bob", Level: "eventual"}},
		"own-write":       {{Do: Cut, Nodes: []string{"n3"}}, {Do: Move, Client: "Ada", Node: "n3"}, {Do: Get, Client: "Ada", Level: "read-your-writes"}},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			calm, stalled := begin(t, builtinChallenge(t, name)), begin(t, builtinChallenge(t, name))
			first := stalled.world
			first.refusalTimeout = latency / 2
			act(t, calm, actions...)
			act(t, stalled, actions...)
			if want, got := transcript(t, calm), transcript(t, stalled); got != want || stalled.world == first {
				t.Errorf("%s: got\n%s\nwant, on a fresh cluster,\n%s", name, got, want)
			}
		})
	}
}

func randomActions(c *Challenge, r *rand.Rand, n int) []Action {
	pick := func(list []string) string { return list[r.IntN(len(list))] }
	actions := make([]Action, n)
	for i := range actions {
		switch client := pick(c.clientNames()); r.IntN(11) {
		case 0, 1, 2:
			if actions[i] = (Action{Do: Put, Client: client}); len(c.W) > 0 {
				actions[i].W = pick(c.W)
			}
		case 3, 4, 5:
			actions[i] = Action{Do: Get, Client: client, Level: pick(c.Levels)}
		case 6, 7:
			actions[i] = Action{Do: Move, Client: client, Node: pick(nodes)}
		case 8, 9:
			actions[i] = Action{Do: Cut, Nodes: []string{pick(nodes)}}
		default:
			actions[i] = Action{Do: Heal}
		}
	}
	return actions
}

// Random actions have the same answers whether a student thinks between them or not.
func TestReplaysAgree(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			n := MaxActions / 2
			if seed > 0 {
				linktest.Long(t)
				n = MaxActions
			}
			c := builtinChallenge(t, []string{"lost-write", "stale-read", "siblings"}[seed%3])
			if c.Allow, c.Levels = clusterVerbs, levels; !c.cp() {
				c.Levels, c.W = levels[:slices.Index(levels, "strong")], []string{"local", "majority", "all"}
			}
			r := rand.New(rand.NewPCG(seed, 0))
			actions := randomActions(c, r, n)
			var transcripts []string
			for _, thinking := range []time.Duration{1, 2 * time.Second} {
				linktest.Bubble(t, func(t *testing.T) {
					a := begin(t, c)
					first := a.world
					for _, action := range actions {
						time.Sleep(time.Duration(r.Int64N(int64(thinking))))
						act(t, a, action)
					}
					if transcripts = append(transcripts, transcript(t, a)); a.world != first {
						t.Error("an action was repeated, although no machine is busy in virtual time")
					}
				})
			}
			if transcripts[0] != transcripts[1] {
				t.Errorf("without thinking:\n%s\nwith thinking:\n%s", transcripts[0], transcripts[1])
			}
		})
	}
}
