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
	watches := func(from int, code string, positions ...string) (rows string) {
		for i, since := range positions {
			rows += fmt.Sprintf(`s1 %d-%d watch! - code=%s call{"since":%q}`+"\n", from+1000*i, from+1000*i+1, code, since)
		}
		return rows
	}
	const removal = `ks line 15000 {"type":"loss","nodes":["n1"]}`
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

		"group was recovered before":     {lostTwice + recovery(20500, 20600), again},
		"group was recovered meanwhile":  {lostTwice + recovery(20500, 21500), ""},
		"group was recovered later":      {lostTwice + recovery(22500, 22600), again},
		"another group was recovered":    {lostTwice + strings.Replace(recovery(20500, 21500), `"shard":0`, `"shard":1`, 1), again},
		"another keyspace was recovered": {lostTwice + recovery(20500, 21500) + "\ns1 1-2 put x 1 keyspace=other group=2/0", again},

		"watch waits during a fault":       {watches(12000, "SessionUnreachable", "a:3", "a:3", "a:3"), ""},
		"watch waits after the heal":       {watches(26000, "SessionUnreachable", "a:3", "a:3", "a:3"), "cannot resume"},
		"watch times out after the heal":   {watches(26000, "Unavailable", "a:3", "a:3", "a:3"), "cannot resume"},
		"watch resumes in between":         {watches(26000, "Unavailable", "a:3", "a:3", "a:3") + `s1 27500-27600 watch - call{"since":"a:3"}`, ""},
		"watch advances":                   {watches(26000, "SessionUnreachable", "a:3", "a:3", "a:4"), ""},
		"watch is told of the loss":        {watches(26000, "WritesLost", "a:3", "a:3", "a:3"), ""},
		"watch waits soon after a removal": {watches(26000, "SessionUnreachable", "a:3", "a:3", "a:3") + removal, ""},
		"watch waits long after a removal": {watches(51000, "SessionUnreachable", "a:3", "a:3", "a:3") + removal, "cannot resume"},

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
	const (
		post   = "s1 1-2 put x 1 volatile" + effect
		missed = "\ns2 21000-21001 get x nil\n"
		gaveUp = `s2 11-12 get! x nil code=SessionUnreachable answer{"gave_up":[{"group":"2/0","writer":"a","up_to":1}]}` +
			"\nt 13-14 get y 2 keyspace=other\nt 15-16 get x nil"
	)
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

		"reply in its group":        {post + "s1 7-8 put z 3\ns2 9-10 get z 3" + missed, Fail},
		"reply of its reader":       {post + "s3 7-8 get x 1\ns3 9-10 put z 3\ns2 11-12 get z 3" + missed, Fail},
		"reply to the other group":  {post + "s3 7-8 get y 2 keyspace=other\ns3 20500-20501 put z 3\ns2 20600-20601 get z 3" + missed, Pass},
		"read later":                {post + missed + "s3 22000-22001 get x 1", Fail},
		"dumped later":              {post + missed + "n1 dump x 1\nn1 end", Fail},
		"after a crash":             {post + faultLines("kill", 10, 20) + "s2 21-22 get x nil", Pass},
		"after a partition":         {post + faultLines("partition", 10, 20) + "s2 21-22 get x nil", Fail},
		"given up in a partition":   {"s1 1-2 put x 1 volatile group=2/0" + effect + faultLines("partition", 10, 20) + gaveUp, Pass},
		"another group is given up": {"s1 1-2 put x 1 volatile group=2/1" + effect + faultLines("partition", 10, 20) + gaveUp, Fail},
	} {
		if got := runClaim(t, clientScript(t, "lww", c.text, nodeDown), "causal"); got.Verdict != c.want {
			t.Errorf("%s: %s: %s", name, got.Verdict, got.Sentence)
		}
	}
}

func TestViewMayLackOnlyACauseThatAnotherGroupHasDropped(t *testing.T) {
	const (
		post = "s1 1-2 put x 1 dot=a:1 volatile\ns1 3-4 put y 2 keyspace=other\n"
		view = `s3 22000-22001 scan - answer{"vectors":["b:1"],"items":[{"key":"z","value":"3"}]}`
	)
	for name, c := range map[string]struct {
		reply string
		want  Verdict
	}{
		"after the crash":  {"s2 21000-21001 get y 2 keyspace=other\ns2 21002-21003 put z 3", Pass},
		"before the crash": {"s2 5-6 get y 2 keyspace=other\ns2 7-8 put z 3", Fail},
		"within the group": {"s2 5-6 get x 1\ns2 21002-21003 put z 3", Fail},
	} {
		if got := runClaim(t, clientScript(t, "lww", post+c.reply+" dot=b:1\n"+view, nodeDown), "scan"); got.Verdict != c.want {
			t.Errorf("%s: %s: %s", name, got.Verdict, got.Sentence)
		}
	}
}
