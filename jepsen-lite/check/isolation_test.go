package check

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// afterAppend returns a history in which process 1 appends 7 to cart and reads it. Then follows an operation
// with the given fields of the request and the answer.
func afterAppend(t *testing.T, call, answer string) *history.History {
	t.Helper()
	var lines strings.Builder
	for i, op := range [][2]string{
		{`"process":1,"op":"txn","then":[{"op":"append","key":"cart","value":"7"}]`, `"outcome":"ok","held":true,"steps":[{"found":false}]`},
		{`"process":1,"op":"txn","then":[{"op":"get","key":"cart"}]`, `"outcome":"ok","held":true,"steps":[{"found":true,"value":"7"}]`},
		{call, answer},
	} {
		fmt.Fprintf(&lines, `{"seq":%d,"type":"invoke","op_id":%d,"keyspace":"l","mode":"cp",%s}`+"\n", 2*i+1, i+1, op[0])
		fmt.Fprintf(&lines, `{"seq":%d,"type":"complete","op_id":%d,%s}`+"\n", 2*i+2, i+1, op[1])
	}
	h, err := history.Read(strings.NewReader(lines.String()))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestNoOperationOnListsIsIgnored(t *testing.T) {
	const get, ok = `"op":"txn","then":[{"op":"get","key":"cart"}]`, `"outcome":"ok","held":true`
	for _, c := range []struct {
		name, call, answer string
		want               Verdict
	}{
		{"read", get, ok + `,"steps":[{"found":true,"value":"7"}]`, Pass},
		{"append applied twice", get, ok + `,"steps":[{"found":true,"value":"7 7"}]`, Fail},
		{"read without result", get, ok, Invalid},
		{"read without answer", get, `"outcome":"unknown"`, Pass},
		{"strong get", `"op":"get","key":"cart"`, `"outcome":"ok","found":true,"value":"7"`, Pass},
		{"stale strong get", `"op":"get","key":"cart"`, `"outcome":"ok","found":false`, Fail},
		{"eventual get", `"op":"get","key":"cart","level":"eventual"`, `"outcome":"ok","found":false`, Invalid},
		{"put", `"op":"put","key":"cart","value":"8"`, `"outcome":"ok"`, Invalid},
		{"put without answer", `"op":"put","key":"cart","value":"8"`, `"outcome":"unknown"`, Invalid},
		{"failed put", `"op":"put","key":"cart","value":"8"`, `"outcome":"fail"`, Pass},
		{"refused cas", `"op":"cas","key":"cart","expect":"1","value":"8"`, `"outcome":"fail","code":"Conflict","found":true,"value":"9"`, Invalid},
		{"delete step", `"op":"txn","then":[{"op":"delete","key":"cart"}]`, ok + `,"steps":[{"found":true,"value":"7"}]`, Invalid},
		{"condition", `"op":"txn","if":[{"key":"cart","target":"value","rel":"=","value":"1"}],"then":[{"op":"append","key":"cart","value":"8"}]`, ok + `,"steps":[{"found":true}]`, Invalid},
		{"element with a space", `"op":"txn","then":[{"op":"append","key":"cart","value":"8 9"}]`, ok + `,"steps":[{"found":true}]`, Invalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			if res := runClaim(t, afterAppend(t, `"process":2,`+c.call, c.answer), "strict-serializable"); res.Verdict != c.want {
				t.Errorf("got %s, want %s: %s", res.Verdict, c.want, res.Sentence)
			}
		})
	}
}

func TestStrongSessionClaimsOrderEachSession(t *testing.T) {
	const staleRead = `,"op":"txn","then":[{"op":"get","key":"cart"}]`
	for caller, want := range map[string]Verdict{`"process":1`: Fail, `"process":2`: Pass, `"process":1,"session":"new"`: Pass} {
		h := afterAppend(t, caller+staleRead, `"outcome":"ok","held":true,"steps":[{"found":false}]`)
		for claim, want := range map[string]Verdict{"strong-session-serializable": want, "strong-session-snapshot-isolation": want, "serializable": Pass} {
			if res := runClaim(t, h, claim); res.Verdict != want {
				t.Errorf("%s, %s: got %s, want %s: %s", caller, claim, res.Verdict, want, res.Sentence)
			}
		}
	}
}
