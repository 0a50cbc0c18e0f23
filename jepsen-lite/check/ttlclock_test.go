package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// TestTTLCountsTimeWithALeader reads a key with a TTL of 8 s after 30 s, during all of which a fault was
// in force.
func TestTTLCountsTimeWithALeader(t *testing.T) {
	for _, c := range []struct {
		name      string
		pause     int // milliseconds between two writes
		perTerm   int // writes
		fault     string
		keepAlive string
		want      Verdict
	}{
		{"leaders write for most of the time", 500, 8, "power", "", Fail},
		{"leaders write for half of the time", 500, 2, "power", "", Pass},
		{"writes are rare", 1500, 100, "power", "", Pass},
		{"another release runs", 500, 8, "upgrade", "", Pass},
		{"kept alive early", 500, 8, "power", "a 31-32 lease-keepalive - lease=1", Fail},
		{"kept alive late", 500, 8, "power", "a 20031-20032 lease-keepalive - lease=1", Pass},
		{"keepalive without outcome", 500, 8, "power", `a 31-32 lease-keepalive - lease=1 answer{"outcome":"unknown"}`, Pass},
	} {
		t.Run(c.name, func(t *testing.T) {
			rows := []string{"a 10-11 put x v ttl_ms=8000 granted=1", "a 12-13 put z v ttl_ms=1", "a 20-21 get z nil", "a 30100-30101 get x v", c.keepAlive}
			for i := range 30_000 / c.pause {
				begin := 100 + i*c.pause
				rows = append(rows, fmt.Sprintf("b %d-%d put y w%d role=leader term=%d", begin, begin+1, i, 1+i/c.perTerm))
			}
			h := checktest.Script(t, "cp", strings.Join(rows, "\n"))
			h.Faults = []history.Window{{Fault: c.fault, Begin: 50, End: history.Open, Start: 50 * time.Millisecond, Stop: h.Length()}}
			if res := runClaim(t, h, "ttl"); res.Verdict != c.want {
				t.Errorf("%s: %s", res.Verdict, res.Sentence)
			}
		})
	}
}
