package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/timing"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// nodeDown is the fault down from 10 s to 20 s. The node is dead from 11 s to 19 s.
const nodeDown = `{"seq":10000,"t_ns":10000000000,"type":"fault","fault":"down","phase":"begin"}
{"seq":20000,"t_ns":20000000000,"type":"fault","fault":"down","phase":"end","since":11000,"until":19000}
`

// clientScript is script for rows in which the names c1 and c2 are clients without a session. The words
// unordered and volatile set these fields. faults has further lines.
func clientScript(t *testing.T, mode, text, faults string) *history.History {
	t.Helper()
	text = strings.NewReplacer("unordered", `answer{"unordered":true}`, "volatile", `call{"volatile":true}`).Replace(text)
	var rows []string
	for row := range strings.Lines(strings.TrimSpace(text)) {
		row = strings.TrimSpace(row)
		if name, _, _ := strings.Cut(row, " "); strings.HasPrefix(name, "c") {
			row += " session= client=" + name
		}
		rows = append(rows, row)
	}
	return readText(t, string(checktest.Lines(t, mode, strings.Join(rows, "\n")))+faults)
}

func TestCallsOfOneClientAreASession(t *testing.T) {
	for name, c := range map[string]struct{ mode, text, failedBy string }{
		"own write is missing":  {"lww", "c1 1-2 put x 1\nc1 3-4 get x nil", "read-your-writes"},
		"write is in progress":  {"lww", "c1 1-4 put x 1\nc1 2-3 get x nil", ""},
		"write of other client": {"lww", "c1 1-2 put x 1\nc2 3-4 get x nil", ""},

		"cause is missing":        {"lww", "c1 1-2 put x 1\nc1 3-4 put y 2\nc2 5-6 get y 2\nc2 7-8 get x nil", "monotonic-writes"},
		"cause is unordered":      {"lww", "c1 1-2 put x 1 unordered\nc1 3-4 put y 2\nc2 5-6 get y 2\nc2 7-8 get x nil", ""},
		"effect is unordered":     {"lww", "c1 1-2 put x 1\nc1 3-4 put y 2 unordered\nc2 5-6 get y 2\nc2 7-8 get x nil", ""},
		"effect has no answer":    {"lww", "c1 1-2 put x 1\nc1 3-? put y 2\nc2 5-6 get y 2\nc2 7-8 get x nil", ""},
		"first read is unordered": {"lww", "c1 1-2 put x 1\nc1 3-4 put y 2\nc2 5-6 get y 2 unordered\nc2 7-8 get x nil", ""},
		"last read is unordered":  {"lww", "c1 1-2 put x 1\nc1 3-4 put y 2\nc2 5-6 get y 2\nc2 7-8 get x nil unordered", ""},
		"cause may be lost":       {"lww", "c1 1-2 put x 1 volatile\nc1 3-4 put y 2\nc2 5-6 get y 2\nc2 7-8 get x nil", ""},
		"order is back":           {"lww", "c1 1-2 put x 1\nc1 3-4 put z 3 unordered\nc1 5-6 put y 2\ns 7-8 get y 2\ns 9-10 get x nil", "monotonic-writes"},
		"context passes nothing":  {"lww", "c1 1-2 put x 1\nc1 3-4 put y 2\nc1 5-6 put y 3 covers=2 unordered\ns 7-8 get y 3\ns 9-10 get x nil", ""},

		"unordered read lacks own write":   {"lww", "c1 1-2 put x 1\nc1 3-4 get x nil unordered", "read-your-writes"},
		"read lacks own unordered write":   {"lww", "c1 1-2 put x 1 unordered\nc1 3-4 get x nil", "read-your-writes"},
		"unordered read goes back":         {"lww", "s 1-2 put x 1\ns 3-4 put x 2\nc1 5-6 get x 2\nc1 7-8 get x 1 unordered", "monotonic-reads"},
		"unordered read goes back on cp":   {"cp", "s 1-2 put x 1 rev=1\nr 3-4 put x 2 rev=2\nc1 5-6 get x 2 rev=2 level=causal unordered\nc1 7-8 get x 1 rev=1 level=causal unordered", "monotonic-reads"},
		"own sibling is missing":           {"siblings", "s 1-2 put x 1 covers=\nc1 3-4 put x 2 covers= unordered\nc1 5-6 get x 1 unordered", "read-your-writes"},
		"unordered write replaced sibling": {"siblings", "c1 1-2 put x 1 covers=\nc1 3-4 put x 2 covers=1 unordered\nc1 5-6 put x 3 covers=2\nc1 7-8 get x 3", ""},

		"loss is not reported":      {"lww", "c1 1-2 put x 1 volatile\nc1 5-6 get x nil volatile", "read-your-writes"},
		"loss is reported":          {"lww", "c1 1-2 put x 1 volatile\nc1 3-4 get! x nil code=WritesLost\nc1 5-6 get x nil volatile", ""},
		"loss is being reported":    {"lww", "c1 1-2 put x 1 volatile\nc1 3-6 get! x nil code=WritesLost\nc1 4-5 get x nil volatile", ""},
		"loss of another key":       {"lww", "c1 1-2 put x 1 volatile\nc1 3-4 get! y nil code=WritesLost\nc1 5-6 get x nil volatile", "read-your-writes"},
		"write after a loss":        {"lww", "c1 1-2 get! x nil code=WritesLost\nc1 3-4 put x 1 volatile\nc1 5-6 get x nil volatile", "read-your-writes"},
		"recovery ends the session": {"lww", "c1 1-2 put x 1\nc1 3-4 get! y nil code=TokenMismatch\nc1 5-6 get x nil", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := clientScript(t, c.mode, c.text, "")
			want, checkers := Fail, []string{"causal", c.failedBy}
			if c.failedBy == "" {
				want, checkers = Pass, []string{"causal", "causal-convergence", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"}
			}
			for _, checker := range checkers {
				if got := runClaim(t, h, checker); got.Verdict != want {
					t.Errorf("%s: %s: %s", checker, got.Verdict, got.Sentence)
				}
			}
		})
	}
}

// eachSecond returns a call of c1 for each second in [from, to). A # in the row is replaced by the second.
func eachSecond(from, to int, row string) (text string) {
	for s := from; s < to; s++ {
		text += fmt.Sprintf("\nc1 %d-%d %s", s*1000+100, s*1000+105, strings.ReplaceAll(row, "#", fmt.Sprint(s)))
	}
	return text
}

func TestOneDeadNodeStopsNoUnrelatedKey(t *testing.T) {
	const (
		stranded   = "c1 10500-10505 put x 1"
		oldCluster = `c1 1-2 put x 1 call{"no_floor":true}`
		blocked    = "although their keys needed nothing"
		unordered  = "gave up the order across keys, although"
	)
	for name, c := range map[string]struct{ mode, text, faults, fails string }{
		"new keys are refused":         {"lww", stranded + eachSecond(12, 18, "put! k# # code=SessionUnreachable"), nodeDown, blocked},
		"new keys are refused on cp":   {"cp", stranded + eachSecond(12, 18, "put! k# # code=SessionUnreachable"), nodeDown, blocked},
		"new keys time out":            {"lww", stranded + eachSecond(12, 18, "get! k# nil code=Unavailable"), nodeDown, blocked},
		"the only replica is down":     {"lww", eachSecond(12, 18, "get! k# nil code=Unavailable") + "\nn1 end", nodeDown, ""},
		"one of two replicas is down":  {"lww", eachSecond(12, 18, "get! k# nil code=Unavailable") + "\nn1 end\nn2 end", nodeDown, blocked},
		"cp elects a leader":           {"cp", stranded + eachSecond(12, 16, "get! k# nil code=Unavailable"), nodeDown, ""},
		"new keys are served":          {"lww", stranded + eachSecond(12, 18, "put k# # unordered"), nodeDown, ""},
		"the client waits at first":    {"lww", stranded + eachSecond(12, 14, "put! k# # code=SessionUnreachable"), nodeDown, ""},
		"the stranded key is refused":  {"lww", stranded + eachSecond(12, 18, "get! x nil code=SessionUnreachable"), nodeDown, ""},
		"a key was read at the node":   {"lww", "c1 10500-10505 get x nil" + eachSecond(12, 18, "get! x nil code=SessionUnreachable"), nodeDown, ""},
		"another client has the key":   {"lww", "c2 10500-10505 put x 1" + eachSecond(12, 18, "get! x nil code=SessionUnreachable"), nodeDown, blocked},
		"a live node has the key":      {"lww", "c1 11500-11505 put x 1" + eachSecond(12, 18, "get! x nil code=SessionUnreachable"), nodeDown, blocked},
		"a loss is reported once":      {"lww", stranded + eachSecond(21, 22, "get! x nil code=WritesLost") + eachSecond(22, 28, "get x nil"), nodeDown, ""},
		"a loss is reported for ever":  {"lww", stranded + eachSecond(21, 28, "get! x nil code=WritesLost"), nodeDown, blocked},
		"a loss stops other keys":      {"lww", stranded + eachSecond(21, 28, "get! k# nil code=WritesLost"), nodeDown, blocked},
		"unordered without a fault":    {"lww", "c1 1-2 put x 1 unordered", "", unordered},
		"unordered before the fault":   {"lww", "c1 1-2 put x 1 unordered", nodeDown, unordered},
		"unordered soon after a heal":  {"lww", eachSecond(20, 24, "put k# # unordered"), nodeDown, ""},
		"unordered long after a heal":  {"lww", eachSecond(20, 28, "put k# # unordered"), nodeDown, unordered},
		"the session has no room":      {"lww", "c1 1-2 put! x 1 code=TooLarge", "", "failed with TooLarge"},
		"the value has no room":        {"lww", "c1 1-2 put! x " + strings.Repeat("v", timing.SmallValue+1) + " code=TooLarge", "", ""},
		"unordered until a loss shows": {"lww", eachSecond(20, 45, "put k# # unordered volatile"), nodeDown, ""},
		"unordered long after a loss":  {"lww", eachSecond(20, 55, "put k# # unordered volatile"), nodeDown, unordered},
		"unordered at version 1":       {"lww", oldCluster + eachSecond(1, 5, "put k# # unordered"), "", ""},
		"unordered after the upgrade":  {"lww", oldCluster + eachSecond(1, 7, "put k# # unordered"), "", unordered},
		"another client is limited":    {"lww", oldCluster + "\nc2 3-4 put y 1 unordered", "", unordered},
		"ordered and without a fault":  {"lww", "c1 1-2 put x 1", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := runClaim(t, clientScript(t, c.mode, c.text, c.faults), "availability")
			if c.fails == "" && got.Verdict != Pass || c.fails != "" && (got.Verdict != Fail || !strings.Contains(got.Sentence, c.fails)) {
				t.Errorf("%s: %s", got.Verdict, got.Sentence)
			}
		})
	}
}
