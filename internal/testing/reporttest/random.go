package reporttest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Random returns a history of twelve seconds on five nodes. It has two partitions and a kill, each of which comes
// into force late, and is verified long after its heal. Calls take any time and have any outcome, and some get no
// response. The leader changes every four seconds. Times are in whole microseconds, and each is the seq of its line.
func Random(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 0))
	var text strings.Builder
	used := map[int]bool{}
	unused := func(us int) int {
		for used[us] {
			us++
		}
		used[us] = true
		return us
	}
	line := func(us int, format string, args ...any) {
		fmt.Fprintf(&text, `{"seq":%d,"t_ns":%d000,%s}`+"\n", us, us, fmt.Sprintf(format, args...))
	}
	const second = 1_000_000
	for i, name := range []string{"partition", "kill", "partition"} {
		nodes := []string{"n1", "n2", "n3", "n4", "n5"}
		r.Shuffle(len(nodes), func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
		detail := nodes[0]
		if name == "partition" {
			minority := 1 + r.IntN(2)
			detail = strings.Join(slices.Sorted(slices.Values(nodes[:minority])), ",") + "|" + strings.Join(slices.Sorted(slices.Values(nodes[minority:])), ",")
		}
		begin := unused(second + i*7*second/2 + r.IntN(second/2))
		since := unused(begin + r.IntN(second/5))
		until := unused(since + second + r.IntN(second))
		line(begin, `"type":"fault","fault":%q,"phase":"begin","detail":%q`, name, detail)
		line(unused(until+r.IntN(second*3/4)), `"type":"fault","fault":%q,"phase":"end","detail":%q,"since":%d,"until":%d,"since_ns":%[3]d000,"until_ns":%[4]d000`, name, detail, since, until)
	}
	for id := 1; id <= 600; id++ {
		call := unused(1 + r.IntN(11*second))
		request, response := `"op":"get","level":"strong"`, `"outcome":"ok","found":false`
		if r.IntN(2) == 0 {
			request, response = `"op":"put","value":"v"`, `"outcome":"ok"`
		}
		line(call, `"type":"invoke","op_id":%d,"process":%[1]d,"node":"n%d","keyspace":"ks","mode":"cp","key":"k%[1]d",%[3]s`, id, 1+r.IntN(5), request)
		switch term := 1 + call/(4*second); r.IntN(8) {
		case 0:
			response = `"outcome":"fail","code":"Unavailable"`
		case 1:
			response = `"outcome":"unknown","code":"Timeout"`
		case 2:
			response += fmt.Sprintf(`,"served_by":"n%d","role":"leader","term":%[1]d`, term)
		case 3:
			response += fmt.Sprintf(`,"served_by":"n5","role":"follower","term":%d`, term)
		}
		if id%200 != 0 {
			line(unused(call+r.IntN(second>>r.IntN(10))), `"type":"complete","op_id":%d,%s`, id, response)
		}
	}
	return text.String()
}
