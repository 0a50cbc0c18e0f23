package check

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

func TestHistoryContinuesAcrossAMigration(t *testing.T) {
	// Two groups, which use the same revisions, become one.
	const before = `
		a 1-2 put p/1 v1 rev=1 replaced=0 group=7/0
		a 3-4 put p/1 v2 rev=2 replaced=1 group=7/0
		a 5-6 put p/2 w1 rev=1 replaced=0 group=7/1
		a 7-8 incr n 1 sum=1 rev=2 replaced=0 group=7/1
		a 9-10 put other x rev=100 replaced=0 group=8/0
		`
	const scan = `b 11-12 scan - call{"prefix":"p/"} answer{"revision":100,"group":"8/0","items":[{"key":"p/1","value":"v2","revision":2}`
	pass := map[string]Verdict{"linearizable": Pass, "versions": Pass}
	wrongValue, wrongRevision := map[string]Verdict{"linearizable": Fail}, map[string]Verdict{"versions": Fail}
	runCases(t, []scriptCase{
		{"a value is kept", before + "b 11-12 get p/1 v2 rev=2 group=8/0", pass},
		{"the last write is lost", before + "b 11-12 get p/1 v1 rev=1 group=8/0", wrongValue},
		{"a key is lost", before + "b 11-12 get p/2 nil rev=100 group=8/0", wrongValue},
		{"a revision has changed", before + "b 11-12 get p/1 v2 rev=99 group=8/0", wrongRevision},
		{"a counter continues", before + "b 11-12 incr n 1 sum=2 rev=101 replaced=2 group=8/0", pass},
		{"an increment counts twice", before + "b 11-12 incr n 1 sum=3 rev=101 replaced=2 group=8/0", wrongValue},
		{"a put hides a lost write", before + "b 11-12 put p/1 v3 rev=101 replaced=1 group=8/0", wrongRevision},
		{"a scan has the keys of both groups", before + scan + `,{"key":"p/2","value":"w1","revision":1}]}`, pass},
		{"a scan lacks those of one", before + scan + "]}", map[string]Verdict{"scan": Fail}},
		{"a new group uses a revision twice", before + "b 11-12 put q x rev=100 replaced=0 group=8/0", wrongRevision},
		{"a new group uses an old revision", before + "b 11-12 put q x rev=2 replaced=0 group=8/1", wrongRevision},
		{"an old group still serves", before + "b 11-12 get p/1 v2 rev=2 group=7/0", wrongRevision},
	})
}

func TestStampsAcrossAMigration(t *testing.T) {
	for _, c := range []struct {
		cause, effect, later string
		want                 Verdict
	}{
		{"7/0", "7/1", "9/0", Pass}, // two clocks
		{"7/1", "7/1", "9/0", Fail},
		{"7/1", "7/1", "8/0 term=1", Pass}, // cp keeps no stamps
		{"7/1", "9/0", "9/0", Fail},
		{"9/0", "9/0", "9/0", Fail},
	} {
		h := checktest.Script(t, "lww", `
			a 1-2 put z 0 group=7/0
			a 3-4 put x 1 group=`+c.cause+`
			a 5-6 put y 2 group=`+c.effect+`
			a 7-8 put z 3 group=`+c.later+`
			a 9-10 put z 4 group=9/0
			ks line 11 {"type":"dump","node":"n1","keyspace":"ks","key":"x","siblings":[{"dot":"A1","stamp":"20","value":"1"}]}
			ks line 12 {"type":"dump","node":"n1","keyspace":"ks","key":"y","siblings":[{"dot":"A2","stamp":"10","value":"2"}]}`)
		if r := runClaim(t, h, "versions"); r.Verdict != c.want {
			t.Errorf("%+v: %s: %s", c, r.Verdict, r.Sentence)
		}
	}
}

func TestReadOnlyKeyspaceAcknowledgesNoWrite(t *testing.T) {
	readOnly := func(keyspace string) string {
		return `
			ks line 2 {"type":"fault","fault":"read-only","phase":"begin","detail":"` + keyspace + `"}
			b 10-20 get y nil
			ks line 30 {"type":"fault","fault":"read-only","phase":"end","detail":"` + keyspace + `","since":10,"until":20}
			`
	}
	pass, fail := map[string]Verdict{"outcomes": Pass}, map[string]Verdict{"outcomes": Fail}
	runCases(t, []scriptCase{
		{"put", readOnly("ks") + "a 11-12 put x 1", fail},
		{"rejected put", readOnly("ks") + "a 11-12 put! x 1", pass},
		{"called before", readOnly("ks") + "a 9-12 put x 1", pass},
		{"acknowledged after", readOnly("ks") + "a 11-21 put x 1", pass},
		{"another keyspace", readOnly("other") + "a 11-12 put x 1", pass},
		{"renewed lease", readOnly("ks") + "a 11-12 lease-keepalive - lease=1", pass},
		{"revoked lease", readOnly("ks") + "a 11-12 lease-revoke - lease=1", fail},
	})
}
