package revision

import (
	"testing"
	"time"
)

func TestAfter(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	const clock = 1_798_761_600_000_000
	for _, c := range []struct {
		name  string
		known uint64
		now   time.Time
		want  uint64
	}{
		{"a group that has never skipped", 57, now, clock},
		{"a second after the last skip", clock + 57, now.Add(time.Second), clock + 1_000_000},
		{"the same microsecond", clock, now, clock + 1},
		{"a clock that is a little behind", clock, now.Add(-time.Millisecond), clock + 1001},
		{"a clock that is a year behind", clock, now.AddDate(-1, 0, 0), clock + 1 + maxSkip},
		{"a clock that was never set", 57, time.Unix(3, 0), 57 + maxSkip},
		{"a clock before 1970", 57, time.Time{}, 57 + maxSkip},
		{"a clock whose reading is no exact float", clock, now.AddDate(300, 0, 0), clock + maxSkip},
	} {
		got := After(c.known, c.now)
		if got != c.want || got >= 1<<53 {
			t.Errorf("%s: After(%d) = %d, want %d", c.name, c.known, got, c.want)
		}
	}
}
