package realtime_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/realtime"
)

func TestTimeSuspendedCounts(t *testing.T) {
	now := time.Now()
	before := now.Add(-time.Second)
	for name, c := range map[string]struct {
		at    time.Time
		age   time.Duration
		known bool
	}{
		"awake":                       {before, time.Second, true},
		"suspended for an hour":       {linktest.Suspended(before, time.Hour), time.Hour + time.Second, true},
		"wall clock set back an hour": {linktest.Suspended(before, -time.Hour), 0, false},
	} {
		if age, known := realtime.Age(c.at, now); age != c.age || known != c.known {
			t.Errorf("%s: %v, %v, want %v, %v", name, age, known, c.age, c.known)
		}
	}
	if d := realtime.Elapsed(linktest.Suspended(before, -time.Hour), now); d != time.Second {
		t.Errorf("the wall clock was set back, and %v passed instead of a second", d)
	}
}
