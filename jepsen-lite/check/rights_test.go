package check

import (
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

// forbid marks the operations of the session m as forbidden.
func forbid(text string) string {
	rows := strings.Split(strings.TrimSpace(text), "\n")
	for i, row := range rows {
		if strings.HasPrefix(strings.TrimSpace(row), "m ") {
			rows[i] += ` process=9 call{"forbidden":true}`
		}
	}
	return strings.Join(rows, "\n")
}

func TestRights(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       Verdict
		witness    []int64
		says       string
	}{
		{"refused or unanswered", `
			a 1-4 put x 1 ttl_ms=1000 granted=7
			m 2-3 lease-revoke! - lease=7 code=NotFound
			m 5-6 lease-revoke! - lease=7 code=Denied
			m 7-? put x 2
			a 8-9 get x 1`, Pass, nil, "(1 of 3 got Denied)"},
		{"lease revoked while it is granted", `
			a 1-4 put x 1 ttl_ms=1000 granted=7 process=1
			m 2-5 lease-revoke - lease=7`, Fail, []int64{1, 2}, "lease-revoke of lease 7, which client 1 got for ks/x, was served"},
		{"lease of an unanswered put kept alive", `
			a 1-? put x 1 ttl_ms=1000
			m 2-5 lease-keepalive - lease=7`, Fail, []int64{2}, "client 9 has no permission"},
		{"key read", `m 1-2 get x nil`, Fail, []int64{1}, "get of ks/x was served"},
		{"value shown by a conflict", `
			a 1-2 put x 1
			m 3-4 cas! x 5 6 saw 1`, Fail, []int64{2}, "cas of ks/x was served"},
		{"denied put read", `
			m 1-2 put! x 2 code=Denied
			a 3-4 get x 2`, Fail, []int64{1, 2}, "client 9 had no permission to write"},
		{"unanswered txn on a replica", `
			m 1-? txn - call{"then":[{"op":"put","key":"x","value":"2"}]}
			n1 dump x 2
			n1 end`, Fail, []int64{1}, "n1 holds 2 of ks/x"},
		{"same value put with the right", `
			m 1-2 put! x 2 code=Denied
			a 3-4 put x 2
			a 5-6 get x 2`, Pass, nil, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			res := runClaim(t, checktest.Script(t, "cp", forbid(c.text)), "rights")
			if res.Verdict != c.want || !slices.Equal(res.Witness, c.witness) || !strings.Contains(res.Sentence, c.says) {
				t.Errorf("%s with the witness %v: %s", res.Verdict, res.Witness, res.Sentence)
			}
		})
	}
}

func TestRightsNeedsDeniedRequests(t *testing.T) {
	for _, text := range []string{"a 1-2 put x 1", "m 1-2 put! x 1 code=Unavailable", "m 1-2 put! x 1 code=Denied"} {
		if rep := Run(checktest.Script(t, "cp", forbid(text)), Options{Claims: []string{"rights"}}); rep.Verdict != Invalid {
			t.Errorf("%s: %s", text, rep.Verdict)
		}
	}
}

func TestForbiddenRevokeDoesNotExplainAnEarlyEnd(t *testing.T) {
	const text = `
		a 1-2 put x 1 ttl_ms=1000 granted=7
		m 3-? lease-revoke - lease=7
		a 5-6 get x nil`
	if res := runClaim(t, checktest.Script(t, "cp", text), "ttl"); res.Verdict != Pass {
		t.Errorf("with the right to revoke: %s: %s", res.Verdict, res.Sentence)
	}
	if res := runClaim(t, checktest.Script(t, "cp", forbid(text)), "ttl"); res.Verdict != Fail {
		t.Errorf("without the right to revoke: %s: %s", res.Verdict, res.Sentence)
	}
}
