package check

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

func TestMirrorOfAPIsComparedByServedValues(t *testing.T) {
	const replica = `{"seq":%d,"t_ns":9,"type":"dump","node":%q,"keyspace":"ks","key":"x",%s}
{"seq":%d,"t_ns":9,"type":"dump-end","node":%[2]q,"keyspace":"ks","served_only":%[5]t}
`
	writes := string(checktest.Lines(t, "siblings", "a 1-4 put x 1\nb 2-3 put x 2"))
	node := fmt.Sprintf(replica, 10, "n1", `"values":["1","2"],"siblings":[{"dot":"A:1","value":"1"},{"dot":"B:1","value":"2"}]`, 11, false)
	for served, want := range map[string]Verdict{`"values":["2","1"]`: Pass, `"value":"1"`: Fail, `"values":["1","3"]`: Fail} {
		h := readText(t, writes+node+fmt.Sprintf(replica, 12, "mirror", served, 13, true))
		if res := runClaim(t, h, "convergence"); res.Verdict != want {
			t.Errorf("%s: %+v", served, res)
		}
		if res := runClaim(t, h, "durability"); res.Verdict != Pass {
			t.Errorf("%s: %+v", served, res)
		}
	}
}
