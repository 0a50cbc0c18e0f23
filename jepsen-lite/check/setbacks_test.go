package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

// setbackCase is a history with the verdict of one claim, and a part of its sentence.
type setbackCase struct {
	name, mode, claim, text string
	want                    Verdict
	says                    string
}

func runSetbackCases(t *testing.T, cases []setbackCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			res := runClaim(t, checktest.Script(t, c.mode, c.text), c.claim)
			if res.Verdict != c.want || !strings.Contains(res.Sentence, c.says) {
				t.Errorf("%s: %s; want %s with %q", res.Verdict, res.Sentence, c.want, c.says)
			}
		})
	}
}

// restoreLine returns the row of a restore between the lines 10 and 20.
func restoreLine(fields string) string {
	return "\nks line 20 " + `{"type":"restore","keyspace":"ks","since":10,` + fields + "}\n"
}

// faultLines returns the rows of a fault between two lines.
func faultLines(name string, begin, end int) string {
	const row = `ks line %d {"type":"fault","fault":%q,"phase":%q}` + "\n"
	return fmt.Sprintf(row+row, begin, name, "begin", end, name, "end")
}

func TestRestoresOfSomeGroups(t *testing.T) {
	const writes = `a 1-2 put x 1 rev=5 group=7/0
		a 3-4 put y 2 rev=5 group=7/1`
	emptied := writes + restoreLine(`"partial":true,"estimated":true,"groups":[{"shard":1,"next":100}]`)
	runSetbackCases(t, []setbackCase{
		{"only that group is empty", "cp", "linearizable", emptied + `a 21-22 get y nil rev=150 group=7/1
			a 23-24 put x 3 rev=6 replaced=5 group=7/0`, Pass, ""},
		{"another group is empty", "cp", "linearizable", emptied + `a 21-22 get x nil rev=5 group=7/0`, Fail, "ks/x"},
		{"former member serves a read", "cp", "linearizable", emptied + `a 21-22 get y 2 rev=5 group=7/1`, Fail, "ks/y"},
		{"former member gives a lock away", "cp", "restore", emptied + `a 21-22 lock l fence=6 group=7/1`, Fail, "has fence 6"},
		{"former member acknowledges a put", "cp", "restore", emptied + `a 21-22 put y 3 rev=6 group=7/1`, Fail, "has revision 6"},
		{"former member serves during the command", "cp", "restore", emptied + `a 11-12 put y 3 rev=6 group=7/1`, Pass, ""},
		{"estimate below earlier revisions", "cp", "restore", emptied + `a 5-6 put y 3 rev=200 group=7/1`, Invalid, "a clock was wrong"},
		{"restores of two groups overlap", "cp", "linearizable", emptied + `
			ks line 25 {"type":"restore","keyspace":"ks","since":8,"partial":true,"groups":[{"shard":0,"kept":5,"next":90}]}
			a 26-27 get x 1 rev=5 group=7/0`, Pass, ""},
		{"recovery from before the previous restore", "cp", "linearizable", emptied + `
			ks line 30 {"type":"restore","keyspace":"ks","since":25,"copied":25,"partial":true,"groups":[{"shard":1,"kept":5,"next":900}]}`,
			Invalid, "had not applied"},
	})
}

func TestRestoresWithoutRevisions(t *testing.T) {
	restored := `a 1-2 put x 1
		a 4-5 put x 2
		a 7-8 put x 3` + restoreLine(`"saved":{"since":3,"until":6},"groups":[{"shard":0,"kept":1,"next":100}]`)
	runSetbackCases(t, []setbackCase{
		{"write before the save", "cp", "linearizable", restored + `a 21-22 get x 1`, Pass, ""},
		{"write during the save", "cp", "linearizable", restored + `a 21-22 get x 2`, Pass, ""},
		{"write after the save", "cp", "linearizable", restored + `a 21-22 get x 3`, Fail, "ks/x"},
		{"more is lost", "cp", "linearizable", restored + `a 21-22 get x nil`, Fail, "ks/x"},
		{"write during the restore remains", "cp", "linearizable", restored + "a 11-12 put x 4\na 21-22 get x 4", Pass, ""},
		{"write during the restore is lost", "cp", "linearizable", restored + "a 11-12 put x 4\na 21-22 get x 1", Pass, ""},
	})
}

func TestRestoresOfAP(t *testing.T) {
	const (
		writes = `a 1-2 put x 1 group=7/0 dot=p:1 served_by=n1
			a 7-8 put x 2 group=7/0 dot=p:2 served_by=n1`
		saved   = `"mode":"ap","new_id":8,"saved":{"since":3,"until":5,"id":7},`
		holdsX1 = `"groups":[{"shard":0,"values":[{"key":"x","value":"1"}]}]`
	)
	restored := writes + restoreLine(saved+holdsX1)
	volatile := writes + restoreLine(`"volatile":true,`+saved+holdsX1) + faultLines("backup-restore", 9, 25)
	emptied := writes + restoreLine(`"mode":"ap","partial":true,"groups":[{"shard":0,"outsiders":["n2"]}]`)
	watch := func(span, rest string) string { // its op_id is 4
		return "w " + span + ` - call{"since":"p:2"} group=7/0 ` + rest + "\nb 21-22 put x 3 group=7/0 dot=q:1 served_by=n2\n"
	}
	counter := `a 1-2 incr n 3 group=7/0
		a 7-8 incr n 4 group=7/0` + restoreLine(saved+`"groups":[{"shard":0,"values":[{"key":"n","value":"3"}]}]`)
	runSetbackCases(t, []setbackCase{
		{"saved value", "lww", "causal", restored + `a 21-22 get x 1 group=8/0`, Pass, ""},
		{"later value is back", "lww", "outcomes", restored + `a 21-22 get x 2 group=8/0`, Fail, "nobody wrote 2"},
		{"node that has missed the deletion", "lww", "outcomes", restored + `a 21-22 get x 2 group=7/0`, Pass, ""},
		{"served empty", "lww", "restore", restored + `b 21-22 get x nil level=eventual group=8/0`, Fail, "lacks ks/x"},
		{"scanned in part", "lww", "restore", restored + `b 21-22 scan - level=eventual group=8/0`, Fail, "lacks ks/x"},
		{"missing after the heal", "lww", "restore", restored + `n1 end`, Fail, "n1 lacks ks/x"},
		{"deleted since", "lww", "restore", restored + `a 21-? delete x d
			b 23-24 get x nil group=8/0`, Pass, ""},
		{"not restored without fsync", "lww", "causal", volatile + `b 21-22 get x nil group=8/0`, Fail, "the session depends on"},
		{"lost again in a crash", "lww", "causal", volatile + faultLines("power", 30, 40) + `b 41-42 get x nil group=8/0`, Pass, ""},
		{"missing after a crash", "lww", "restore", volatile + faultLines("power", 30, 40) + `b 41-42 get x nil group=8/0`, Pass, ""},
		{"missing before a crash", "lww", "restore", volatile + faultLines("power", 30, 40) + `b 21-22 get x nil group=8/0`, Fail, "lacks ks/x"},
		{"missing after a partition", "lww", "restore", volatile + faultLines("partition", 30, 40) + `b 41-42 get x nil group=8/0`, Fail, "lacks ks/x"},
		{"counter is missing", "counter", "restore", counter + `b 21-22 get n nil group=8/0`, Fail, "lacks ks/n"},
		{"expired before the restore", "lww", "causal", writes + restoreLine(`"mode":"ap","new_id":8,"groups":[{"shard":0,"values":[{"key":"x","value":"1","expires_ms":9}]}]`) +
			`b 21-22 get x nil group=8/0`, Pass, ""},
		{"one of two siblings", "siblings", "causal", writes + restoreLine(`"mode":"ap","new_id":8,"groups":[{"shard":0,"values":[{"key":"x","value":"1"},{"key":"x","value":"2"}]}]`) +
			`b 21-22 get x 2 group=8/0`, Fail, "the session depends on"},
		{"stamps of restored values", "lww", "versions", writes + restoreLine(`"mode":"ap","new_id":8,"groups":[{"shard":0,"values":[{"key":"x","value":"1"},{"key":"y","value":"2"}]}]`) + `
			n1 line 30 {"type":"dump","node":"n1","keyspace":"ks","key":"x","siblings":[{"dot":"q:1","stamp":"9","value":"1"}]}
			n1 line 31 {"type":"dump","node":"n1","keyspace":"ks","key":"y","siblings":[{"dot":"q:2","stamp":"5","value":"2"}]}
			n1 end`, Pass, ""},
		{"backup has the earlier writes", "lww", "durability", restored, Pass, ""},
		{"backup lacks an earlier write", "lww", "durability", writes + restoreLine(saved+`"groups":[{"shard":0}]`), Fail, "backup holds"},
		{"counter goes on from the saved sum", "counter", "counter", counter + `a 21-22 incr n 1 sum=4 group=8/0`, Pass, ""},
		{"counter begins at 0", "counter", "counter", counter + `a 21-22 incr n 1 sum=1 group=8/0`, Fail, "allow only 4 to"},
		{"member of a set is missing", "set", "set", `a 1-2 add s m group=7/0` + restoreLine(saved+`"groups":[{"shard":0,"values":[{"key":"s","field":"m"}]}]`) +
			`b 21-22 get s nil group=8/0`, Fail, "does not show m"},

		{"recovered group is empty", "lww", "causal", emptied + `a 21-22 get x nil group=7/0 served_by=n2`, Pass, ""},
		{"new member has a lost value", "lww", "outcomes", emptied + `a 21-22 get x 2 group=7/0 served_by=n2`, Fail, "nobody wrote 2"},
		{"former member starts again", "lww", "outcomes", emptied + faultLines("group-lost", 9, 9500) + `a 9000-9001 get x 2 group=7/0 served_by=n1`, Fail, "nobody wrote 2"},
		{"former member was cut off", "lww", "outcomes", emptied + faultLines("partition", 9, 9500) + `a 9000-9001 get x 2 group=7/0 served_by=n1`, Pass, ""},
		{"restarted member loses a put", "lww", "durability", emptied + faultLines("group-lost", 9, 50) + "a 30-31 put y 3 group=7/0 served_by=n1\nn2 end", Fail, "was acknowledged"},
		{"cut-off member loses a put", "lww", "durability", emptied + faultLines("partition", 9, 50) + "a 30-31 put y 3 group=7/0 served_by=n1\nn2 end", Pass, ""},
		{"former member goes on", "lww", "outcomes", emptied + faultLines("partition", 9, 9500) + `a 9000-9001 get x 2 group=7/0 served_by=n1
			a 12000-12001 get x 2 group=7/0 served_by=n1`, Fail, "nobody wrote 2"},
		{"watch is told", "lww", "restore", emptied + watch("9-30 watch!", "code=Compacted"), Pass, ""},
		{"watch is not told", "lww", "restore", emptied + watch("9-5100 watch", ""), Fail, "was not told"},
		{"watch is refused for good", "lww", "restore", emptied + watch("6000-6001 watch!", "code=SessionUnreachable"), Fail, "was not told"},
		{"watch is refused soon after a fault", "lww", "restore", emptied + watch("9000-9001 watch!", "code=Unavailable") + `
			n1 line 7000 {"type":"fault","fault":"kill","phase":"begin"}
			n1 line 8900 {"type":"fault","fault":"kill","phase":"end"}`, Pass, ""},
		{"watch goes on", "lww", "restore", emptied + watch("9-30 watch", "") +
			`w told 23 of 4 {"revision":1,"vector":"q:1","events":[{"key":"x","dot":"q:1","values":["3"]}]}`, Fail, "continued without an error"},
	})
}

func TestLosses(t *testing.T) {
	loss := func(remaining string) string {
		return "\nks line 10 " + `{"type":"loss","nodes":["n1"],"remaining":[` + remaining + "]}\n"
	}
	const (
		n2 = `{"node":"n2","keyspace":"ks","vector":"p:1","members":3}`
		n3 = `{"node":"n3","keyspace":"ks","members":3}`

		restarted = "a 1-2 put x 1 dot=p:1 served_by=n1\nb 3-4 put y 2 dot=q:1 served_by=n1"
		deleted   = "a 1-2 put x 1 dot=p:1 served_by=n1\na 3-4 delete x d dot=p:2 served_by=n1\n"
	)
	closed := func(vector string) string { return strings.Replace(n2, "p:1", vector, 1) }
	back := loss(n2) + "n2 dump x 1\nn2 end"
	runSetbackCases(t, []setbackCase{
		{"no other node holds it", "lww", "durability", `a 1-2 put x 1 dot=p:2 served_by=n1` + loss(n2) + "n2 end", Pass, ""},
		{"another node holds it", "lww", "durability", `a 1-2 put x 1 dot=p:1 served_by=n1` + loss(n2) + "n2 end", Fail, "was acknowledged"},
		{"another node accepted it", "lww", "durability", `a 1-2 put x 1 served_by=n2` + loss(n2) + "n2 end", Fail, "was acknowledged"},
		{"written afterwards", "lww", "durability", `a 11-12 put x 1 dot=q:1 served_by=n4` + loss(n2) + "n2 end", Fail, "was acknowledged"},
		{"majority is lost", "lww", "durability", `a 1-2 put x 1 w=majority dot=p:2 served_by=n1` + loss(n2) + "n2 end", Pass, ""},
		{"majority remains", "lww", "durability", `a 1-2 put x 1 w=majority dot=p:2 served_by=n1` + loss(n2+","+n3) + "n2 end", Fail, "was acknowledged"},
		{"increment", "counter", "counter", `a 1-2 incr n 1 dot=p:2 served_by=n1` + loss(n2) + "n2 end", Pass, ""},
		{"held under a closed actor", "lww", "durability", restarted + loss(closed("closed:1,q:1")) + "n2 dump y 2\nn2 end", Fail, "ks/x"},
		{"another actor is closed", "lww", "durability", restarted + loss(closed("closed:1,o:7")) + "n2 end", Pass, ""},
		{"delete seen at the lost node", "lww", "resurrection", deleted + "a 5-6 get x nil served_by=n1" + back, Pass, ""},
		{"delete seen at a remaining node", "lww", "resurrection", deleted + "a 5-6 get x nil served_by=n2" + back, Fail, "is back"},
		{"delete seen by a quorum", "lww", "resurrection", deleted + "a 5-6 get x nil level=quorum served_by=n2" + back, Pass, ""},
		{"delete seen after the loss", "lww", "resurrection", deleted + "a 11-12 get x nil served_by=n4" + back, Fail, "is back"},
		{"only a put is lost", "lww", "resurrection", strings.Replace(deleted, "dot=p:2 served_by=n1", "served_by=n2", 1) +
			"a 5-6 get x nil served_by=n1\nb 7-8 put x 2 dot=p:2 served_by=n1" + back, Fail, "is back"},
		{"loss is hidden from its session", "lww", "read-your-writes", `a 1-2 put x 1 dot=p:2 served_by=n1` + loss(n2) + "a 11-12 get x nil", Fail, "had written"},
	})
}

// A write without a response names no group. Its context is still valid if only another group was recovered.
func TestUnknownWriteCoversAReadOfAnIntactGroup(t *testing.T) {
	history := func(covers string) string {
		return "a 1-2 put x 1 covers= group=7/1\nb 3-4 get x 1 group=7/1" + restoreLine(`"mode":"ap","partial":true,"groups":[{"shard":0}]`) +
			"b 21-? put x 2 covers=" + covers + `
			n1 line 30 {"type":"dump","node":"n1","keyspace":"ks","key":"x","siblings":[{"dot":"q:2","value":"2"}]}
			n1 end`
	}
	runSetbackCases(t, []setbackCase{
		{"covered", "siblings", "durability", history("1"), Pass, ""},
		{"not covered", "siblings", "durability", history(""), Fail, "nothing that superseded it"},
	})
}

// The error that reports a loss names no group. It counts even if another group is recovered later.
func TestLossIsReportedBeforeAnotherGroupIsRecovered(t *testing.T) {
	history := func(key string) string {
		const own = ` session= client=c1 call{"volatile":true}` + "\n"
		return "c1 1-2 put x 1 group=7/1" + own + "c1 3-4 get! " + key + " nil code=WritesLost" + own +
			"c1 5-6 get x nil group=7/1" + own + restoreLine(`"mode":"ap","partial":true,"groups":[{"shard":0}]`)[1:]
	}
	runSetbackCases(t, []setbackCase{
		{"of the key", "lww", "read-your-writes", history("x"), Pass, ""},
		{"of another key", "lww", "read-your-writes", history("y"), Fail, "had written"},
	})
}
