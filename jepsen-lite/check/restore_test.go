package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// setBack is a history whose restore keeps the first put and takes the second back.
const setBack = `
	a 1-2 put x 1 rev=1 replaced=0
	a 3-4 put x 2 rev=2 replaced=1
	ks restore 10-20 1>100
`

// recovered is setBack with a recovery whose copy was complete during the second of three puts.
const recovered = `
	a 1-2 put x 1 rev=1 replaced=0
	a 3-6 put x 2 rev=2 replaced=1
	a 7-8 put x 3 rev=3 replaced=2
	ks restore 10-20 1>100 copied=5
`

// locked is a history whose restore keeps the lock k and takes the lock l back.
const locked = `
	a 1-2 lock k fence=1
	a 3-4 lock l fence=2
	ks restore 10-20 1>100
`

func TestRestores(t *testing.T) {
	for _, c := range []struct {
		name, claim, text string
		want              Verdict
		says              string
	}{
		{"announced loss", "linearizable", setBack + `a 21-22 get x 1 rev=1`, Pass, ""},
		{"more is lost", "linearizable", setBack + `a 21-22 get x nil rev=100`, Fail, "ks/x"},
		{"less is lost", "linearizable", setBack + `a 21-22 get x 2 rev=2`, Fail, "ks/x"},
		{"stale read before the restore", "linearizable", setBack + `b 5-6 get x 1 rev=1`, Fail, "ks@0/x"},
		{"old value during the restore", "linearizable", setBack + `b 11-12 get x 2 rev=2`, Pass, ""},
		{"restored value during the restore", "linearizable", setBack + `b 11-12 get x 1 rev=1`, Pass, ""},
		{"write during the restore is lost", "linearizable", setBack + `
			b 11-12 put x 3 rev=3 replaced=2
			b 21-22 get x 1 rev=1`, Pass, ""},
		{"write in the new epoch is lost", "linearizable", setBack + `
			b 11-12 put x 3 rev=101 replaced=1
			b 21-22 get x 1 rev=1`, Fail, "ks/x"},
		{"write without outcome is applied afterwards", "linearizable", setBack + `
			b 5-? put x 3
			a 21-22 get x 3 rev=101`, Pass, ""},
		{"same file twice", "linearizable", setBack + `
			a 21-22 put x 3 rev=101 replaced=1
			ks restore 30-40 1>200
			a 41-42 get x 1 rev=1`, Pass, ""},
		{"newer file", "linearizable", setBack + `
			a 21-22 put x 3 rev=101 replaced=1
			ks restore 30-40 101>200
			a 41-42 get x 1 rev=1`, Fail, "ks/x"},
		{"each group has its own revisions", "linearizable", `
			a 1-2 put x 1 rev=5 group=7/0
			a 3-4 put y 2 rev=5 group=7/1
			ks restore 10-20 5>100 4>100
			a 21-22 get x 1 rev=5 group=8/0
			a 23-24 get y nil rev=100 group=8/1`, Pass, ""},
		{"kept write on the replica", "durability", setBack + "n1 dump x 1 rev=1\nn1 end", Pass, ""},
		{"kept write not on the replica", "durability", setBack + "n1 end", Fail, "after the heal"},
		{"increments go on from the kept sum", "exactly-once", `
			a 1-2 incr n 1 sum=1 rev=1
			a 3-4 incr n 1 sum=2 rev=2
			ks restore 10-20 1>100
			a 21-22 incr n 5 sum=6 rev=101`, Pass, ""},
		{"increment applied twice afterwards", "exactly-once", `
			a 1-2 incr n 1 sum=1 rev=1
			ks restore 10-20 1>100
			a 21-22 incr n 5 sum=11 rev=102`, Fail, "difference of 5"},

		{"recovery loses a write in progress", "linearizable", recovered + `a 21-22 get x 1 rev=1`, Pass, ""},
		{"recovery keeps a write in progress", "linearizable", recovered + `a 21-22 get x 2 rev=2`, Pass, ""},
		{"recovery keeps a later write", "linearizable", recovered + `a 21-22 get x 3 rev=3`, Fail, "ks/x"},
		{"recovery loses an applied write", "linearizable", recovered + `a 21-22 get x nil rev=100`, Fail, "ks/x"},
		{"term used again after a recovery", "raft", `
			a 1-2 put x 1 rev=1 group=7/0 role=leader term=2 served_by=n1
			ks restore 10-20 1>100 copied=5
			a 21-22 put x 2 rev=101 group=7/0 role=leader term=2 served_by=n2`, Pass, ""},

		{"revisions grow", "restore", setBack + `a 21-22 put x 3 rev=101`, Pass, "rolled back 1 acknowledged write;"},
		{"announced revision was used", "restore", `
			a 1-2 put x 1 rev=5
			ks restore 10-20 1>2`, Fail, "revisions are reused"},
		{"same revision announced twice", "restore", setBack + `ks restore 30-40 1>100`, Fail, "had reached 100"},
		{"old revision afterwards", "restore", setBack + `a 21-22 put x 3 rev=2`, Fail, "has continued at 100"},
		{"no timelines with an old revision", "linearizable", setBack + `a 21-22 put x 3 rev=2`, Invalid, "used again"},
		{"old revision of a replica that lags", "restore", setBack + `a 21-22 scan - level=causal rev=2`, Pass, ""},
		{"fence grows", "restore", locked + `b 21-22 lock l fence=101`, Pass, ""},
		{"fence falls", "restore", locked + `b 21-22 lock l fence=2`, Fail, "has fence 2"},
		{"restored holder writes", "lock", `
			a 1-2 lock l fence=1
			b 3-4 lock l fence=3
			b 5-6 put x 1 lock=l fence=3 rev=4
			ks restore 10-20 1>100
			a 21-22 put x 2 lock=l fence=1 rev=101`, Pass, ""},
		{"restored holder writes after the next", "lock", locked + `
			b 21-22 lock k fence=102
			b 23-24 put x 1 lock=k fence=102 rev=103
			a 25-26 put x 2 lock=k fence=1 rev=104`, Fail, "fencing token 1"},

		{"holder notices", "restore", locked + `a 5-5000 hold l fence=2`, Pass, ""},
		{"holder does not notice", "restore", locked + `a 5-5100 hold l fence=2`, Fail, "was not notified"},
		{"holder of a kept lock", "restore", locked + `a 5-9000 hold k fence=1`, Pass, ""},
		{"watch ends at a loss", "restore", setBack + `
			w 5-30 watch! - call{"from":2} code=Compacted
			w told 6 of 4 {"revision":2,"events":[{"key":"x","value":"2","replaced":1}]}`, Pass, ""},
		{"watch stays at a loss", "restore", setBack + `
			w 5-5100 watch - call{"from":2}
			w told 6 of 4 {"revision":2,"events":[{"key":"x","value":"2","replaced":1}]}`, Fail, "stayed at revision 2"},
		{"watch goes on past a loss", "restore", setBack + `
			w 21-30 watch - call{"from":3}
			w told 22 of 4 {"revision":100}`, Fail, "from revision 2 to 100"},
		{"watch goes on from a kept revision", "restore", setBack + `
			w 21-30 watch - call{"from":2}
			w told 22 of 4 {"revision":100}`, Pass, ""},
		{"watch skips a write afterwards", "watch", setBack + `
			w 21-30 watch - call{"from":101}
			a 22-23 put x 3 rev=101 replaced=1
			w told 24 of 4 {"revision":101}`, Fail, "did not report"},
		{"client is refused for a while", "restore", setBack + refusals(19), Pass, ""},
		{"client is refused for good", "restore", setBack + refusals(20), Fail, "did not recover"},

		{"unknown outcome", "linearizable", "a 1-2 put x 1 rev=1\nks restore 10-20", Invalid, "is unknown"},
		{"no revisions", "linearizable", setBack + `a 21-22 get x 1`, Invalid, "has no revision"},
		{"no group", "restore", "a 1-2 put x 1 rev=1\nks restore 10-20 1>100 1>100", Invalid, "none of its groups"},
		{"ap", "restore", setBack + `a 21-22 get x 1 mode=ap`, Invalid, "is on ap"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := strings.ReplaceAll(c.text, "\n\n", "\n")
			res := runClaim(t, checktest.Script(t, "cp", text), c.claim)
			if res.Verdict != c.want || !strings.Contains(res.Sentence, c.says) {
				t.Errorf("%s: %s; want %s with %q", res.Verdict, res.Sentence, c.want, c.says)
			}
		})
	}
}

// refusals returns puts that fail with TokenMismatch, one in each second.
func refusals(n int) (text string) {
	for i := 1; i <= n; i++ {
		text += fmt.Sprintf("b %d-%d put! y %d code=TokenMismatch process=2\n", 1000*i, 1000*i+1, i)
	}
	return text
}

func TestFaultGivesAHolderMoreTime(t *testing.T) {
	h := checktest.Script(t, "cp", locked+`a 5-9000 hold l fence=2`)
	h.Faults = []history.Window{{Fault: "partition", Begin: 3000, End: 4500, Start: 3 * time.Second, Stop: 4500 * time.Millisecond}}
	if res := runClaim(t, h, "restore"); res.Verdict != Pass {
		t.Errorf("%s: %s", res.Verdict, res.Sentence)
	}
}

func TestRestoreIsJudgedWhateverTheClaims(t *testing.T) {
	o := zero()
	o.Claims = []string{"raft"}
	if rep := Run(checktest.Script(t, "cp", locked+`a 5-5100 hold l fence=2`), o); rep.Verdict != Fail {
		t.Errorf("verdict %s: %+v", rep.Verdict, rep.Checkers)
	}
}

func TestReadDuringARestoreIsReportedAsSkipped(t *testing.T) {
	rep := Run(checktest.Script(t, "cp", setBack+`b 11-12 get x 1 rev=1`), zero())
	skipped := func(s history.Skipped) bool { return strings.Contains(s.Reason, "restore") && s.Lines == 2 }
	if !slices.ContainsFunc(rep.Skipped, skipped) {
		t.Errorf("skipped: %+v", rep.Skipped)
	}
}

func TestOrderOfARestoredKeyHasOneTimeline(t *testing.T) {
	h := checktest.Script(t, "cp", setBack+`a 21-22 get x 1 rev=1`)
	if order := orderOf(h, "ks", "x", nil); len(order.Lost) > 0 || len(order.Points) != 2 {
		t.Errorf("the order has %v, and lacks %v", order.Points, order.Lost)
	}
}
