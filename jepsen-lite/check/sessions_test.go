package check

import (
	"fmt"
	"strings"
	"testing"
)

func TestRefusedSessionsHaveARemedy(t *testing.T) {
	const (
		lost        = ` code=WritesLost answer{"gave_up":[{"group":"2/0","writer":"a","up_to":3,"lost":true}]}`
		later       = ` code=WritesLost answer{"gave_up":[{"group":"2/0","writer":"a","up_to":4,"lost":true}]}`
		unreachable = ` code=SessionUnreachable answer{"gave_up":[{"group":"2/0","writer":"a","up_to":3}]}`
		again, old  = "had given up", "after the last fault"
		lostTwice   = "s1 21000-21001 get! x nil" + lost + "\ns1 22000-22001 get! x nil session=t" + lost
	)
	recovery := func(since, seq int) string {
		return fmt.Sprintf("\n"+`ks line %d {"type":"restore","keyspace":"ks","mode":"ap","partial":true,"since":%d,"groups":[{"shard":0}]}`, seq, since)
	}
	for name, c := range map[string]struct{ text, fails string }{
		"new session soon after a loss": {"s1 25000-25001 get! x nil code=WritesLost", ""},
		"new session long after a loss": {"s1 55000-55001 get! x nil code=WritesLost", old},
		"old session long after a loss": {"s1 1-2 put x 1\ns1 55000-55001 get! x nil code=WritesLost", ""},
		"one new session times out":     {"s1 55000-55001 get! x nil code=SessionUnreachable", ""},
		"three new sessions time out": {
			"s1 55000-55001 get! x nil code=SessionUnreachable\ns2 56000-56001 get! x nil code=SessionUnreachable\ns3 57000-57001 get! x nil code=SessionUnreachable", old,
		},

		"lost write returns":          {lostTwice, again},
		"another write is lost":       {"s1 21000-21001 get! x nil" + lost + "\ns1 22000-22001 get! x nil session=t" + later, ""},
		"another session has it":      {"s1 21000-21001 get! x nil" + lost + "\ns2 22000-22001 get! x nil call{\"process\":77}" + lost, ""},
		"its node is still down":      {"s1 12000-12001 get! x nil" + unreachable + "\ns1 13000-13001 get! x nil session=t" + unreachable, again},
		"its node may have been back": {"s1 12000-12001 get! x nil" + unreachable + "\ns1 22000-22001 get! x nil session=t" + unreachable, ""},

		"group was recovered before":    {lostTwice + recovery(20500, 20600), again},
		"group was recovered meanwhile": {lostTwice + recovery(20500, 21500), ""},
		"group was recovered later":     {lostTwice + recovery(22500, 22600), again},

		"the session has no room": {`s1 1-2 get! x nil code=TooLarge call{"via":"count"}`, "TooLarge"},
	} {
		t.Run(name, func(t *testing.T) {
			got := runClaim(t, clientScript(t, "lww", "s9 5-6 put z 1\n"+c.text, nodeDown), "availability")
			if c.fails == "" && got.Verdict != Pass || c.fails != "" && (got.Verdict != Fail || !strings.Contains(got.Sentence, c.fails)) {
				t.Errorf("%s: %s", got.Verdict, got.Sentence)
			}
		})
	}
}

func TestLostWriteIsOwedOnlyToSessionsThatHaveSeenIt(t *testing.T) {
	const effect = "\ns1 3-4 put y 2 call{\"keyspace\":\"other\"}\ns2 5-6 get y 2 call{\"keyspace\":\"other\"}\n"
	for name, c := range map[string]struct {
		text string
		want Verdict
	}{
		"after a fault":  {"s1 1-2 put x 1 volatile" + effect + "s2 21000-21001 get x nil", Pass},
		"before a fault": {"s1 1-2 put x 1 volatile" + effect + "s2 7-8 get x nil", Fail},
		"durable write":  {"s1 1-2 put x 1" + effect + "s2 21000-21001 get x nil", Fail},
		"its writer":     {"s1 1-2 put x 1 volatile" + effect + "s1 21000-21001 get x nil", Fail},
		"its reader":     {"s1 1-2 put x 1 volatile" + effect + "s2 7-8 get x 1\ns2 21000-21001 get x nil", Fail},
		"one group":      {"s1 1-2 put x 1 volatile\ns1 3-4 put y 2\ns2 5-6 get y 2\ns2 21000-21001 get x nil", Fail},
	} {
		if got := runClaim(t, clientScript(t, "lww", c.text, nodeDown), "causal"); got.Verdict != c.want {
			t.Errorf("%s: %s: %s", name, got.Verdict, got.Sentence)
		}
	}
}
