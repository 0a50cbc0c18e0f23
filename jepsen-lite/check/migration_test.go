package check

import (
	"fmt"
	"strings"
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

func TestAPScanAcrossAMigration(t *testing.T) {
	const writes = `
		a 1-2 put x 1 dot=A:1 group=7/0 served_by=n1
		a 3-4 put x 2 dot=A:2 group=7/0 served_by=n1
		b 11-12 put y 3 dot=B:1 group=8/0 served_by=n2
		`
	scan := func(group, vector string, items ...string) string {
		for i, item := range items {
			f := strings.Fields(item)
			items[i] = fmt.Sprintf(`{"key":%q,"value":%q,"siblings":[{"value":%[2]q,"dot":%q}]}`, f[0], f[1], f[2])
		}
		return writes + fmt.Sprintf(`c 5-20 scan - group=%s answer{"vectors":[%q],"items":[%s]}`, group, vector, strings.Join(items, ","))
	}
	replicated := strings.ReplaceAll(scan("8/0", "C:1"), "served_by=n1", "served_by=n1 w=majority")
	lose := func(node string) string { return "\nks line 6 " + `{"type":"loss","nodes":["` + node + `"]}` }
	runSetbackCases(t, []setbackCase{
		{"a copy has a new dot", "lww", "scan", scan("8/0", "B:1,C:1", "x 2 C:1", "y 3 B:1"), Pass, ""},
		{"a later write has a new dot", "lww", "scan", scan("8/0", "B:1,C:2", "x 2 C:1", "y 3 C:2"), Fail, "its write has the ID B:1"},
		{"the old group shows a new dot", "lww", "scan", scan("7/0", "A:2", "x 2 C:1"), Fail, "its write has the ID A:2"},
		{"the copy is missing", "lww", "scan", scan("8/0", "C:1"), Fail, "does not show 2"},
		{"the copy is stale", "lww", "scan", scan("8/0", "C:1", "x 1 C:1"), Fail, "had already replaced"},
		{"a later write is beyond the vector", "lww", "scan", scan("8/0", "C:1", "x 2 C:1", "y 3 B:1"), Fail, "not in its version vector"},
		{"the node of the write was lost", "lww", "scan", scan("8/0", "C:1") + lose("n1"), Pass, ""},
		{"a majority held the write", "lww", "scan", replicated + lose("n1"), Fail, "does not show 2"},
		{"that majority was lost", "lww", "scan", replicated + lose(`n1","n3`), Pass, ""},
		{"another node was lost", "lww", "scan", scan("8/0", "C:1") + lose("n3"), Fail, "does not show 2"},
	})
}

func TestRestoreOfAMigratedKeyspace(t *testing.T) {
	// The backup has two groups. The keyspace has more of them before and after it.
	cp := `a 1-2 put x 1 rev=1 group=6/3
		a 4-5 put x 2 rev=11 group=7/0
		a 6-7 get x 2 rev=11 group=8/1
		a 8-9 put y 3 rev=50 group=8/2` + restoreLine(`"new_id":9,"migrates":true,"saved":{"since":2,"until":3,"id":7},`+
		`"groups":[{"shard":0,"kept":10,"next":100},{"shard":1,"kept":20,"next":100}]`)
	ap := `a 1-2 put x 1 group=7/0
		a 4-5 put x 2 group=8/3` + restoreLine(`"mode":"ap","new_id":9,"migrates":true,"groups":[{"shard":0,"values":[{"key":"x","value":"1"}]}]`)
	dump := func(seq int, node, group, key string) string {
		const row = `ks line %d {"type":"dump","node":%q,"keyspace":"ks","group":%q,"key":%q,"siblings":[{"dot":"A:1","value":"1"}]}`
		return fmt.Sprintf(row+"\n", seq, node, group, key)
	}
	moved := ap + "b 21-22 put y 1 group=10/0\n" + dump(30, "n1", "0", "y")
	runSetbackCases(t, []setbackCase{
		{"another group holds an ap key", "lww", "restore", moved + dump(31, "n1", "1", "x"), Pass, ""},
		{"no group holds it", "lww", "restore", moved + dump(31, "n1", "1", "z"), Fail, "n1 lacks"},
		{"a replica of its group lacks it", "lww", "restore", moved + dump(31, "n1", "1", "x") + dump(32, "n2", "1", "z"), Fail, "n2 lacks"},
		{"a saved write is kept", "cp", "linearizable", cp + `a 21-22 get x 1 rev=1 group=9/0`, Pass, ""},
		{"the next migration keeps it", "cp", "linearizable", cp + `a 21-22 get x 1 rev=1 group=10/5`, Pass, ""},
		{"the next migration loses it", "cp", "linearizable", cp + `a 21-22 get x nil rev=200 group=10/5`, Fail, "ks/x"},
		{"a write after the backup remains", "cp", "linearizable", cp + `a 21-22 get x 2 rev=11 group=9/0`, Fail, "ks/x"},
		{"a write of a later layout remains", "cp", "linearizable", cp + `a 21-22 get y 3 rev=50 group=9/1`, Fail, "ks/y"},
		{"a fencing token is reused", "cp", "restore", cp + `a 21-22 lock l fence=50 group=10/5`, Fail, " 50"},
		{"an ap value is kept", "lww", "restore", ap + `b 21-22 get x 1 group=10/5`, Pass, ""},
		{"an ap value is lost", "lww", "restore", ap + `b 21-22 get x nil group=10/5`, Fail, "was restored"},
	})
}
