package kvbench

import (
	"strings"
	"testing"
)

func TestAnOutageIsNoLatencyOfZero(t *testing.T) {
	seconds := []Second{{At: 1, Ops: 9, P99: 2}, {At: 2, Ops: 9, P99: 2}, {At: 3, Errors: 5}, {At: 4, Errors: 5}, {At: 5, Ops: 9, P99: 2}, {At: 6, Ops: 9, P99: 2}}
	lines := func(r Run) (page string, n int) {
		var out strings.Builder
		if err := WritePage(&out, Config{}, []Run{r}); err != nil {
			t.Fatal(err)
		}
		return out.String(), strings.Count(out.String(), "<polyline")
	}
	_, whole := lines(Run{Ops: 9, Seconds: seconds[:2]})
	if page, n := lines(Run{Ops: 6, Seconds: seconds}); n != whole+1 || strings.Contains(page, "no operation succeeded") {
		t.Errorf("%d lines with an outage and %d without, want one gap\n%s", n, whole, page)
	}
	if page, _ := lines(Run{Errors: 10, Seconds: seconds[2:4]}); !strings.Contains(page, "no operation succeeded") {
		t.Errorf("a run without a success has latencies\n%s", page)
	}
}
