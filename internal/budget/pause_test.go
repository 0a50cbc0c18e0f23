package budget_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
)

// pauseOf returns how long the next request waits.
func pauseOf(a *budget.Account) time.Duration {
	began := time.Now()
	a.Pause(func(d time.Duration) bool {
		<-time.After(d)
		return true
	})
	return time.Since(began)
}

// The paced connections of the budget share 64 MiB per second.
func TestConnectionsThatFoundNoRoomArePaced(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		// others is the number of other connections that are paced.
		others int
		// The connection has rejections of size bytes each. After the time idle it transfers moved bytes.
		rejections int
		size       int64
		idle       time.Duration
		moved      int
		want       time.Duration
	}{
		{name: "no rejection", others: 63, moved: 100 * mib},
		{name: "one small call, alone", rejections: 1},
		{name: "many small calls, alone", rejections: 256, want: 500 * ms},
		{name: "large responses, alone", rejections: 16, size: mib, want: 250 * ms},
		{name: "one small call among many", others: 63, rejections: 1, want: 125 * ms},
		{name: "large responses among many", others: 63, rejections: 2, size: mib, want: 2000 * ms},
		{name: "a flood among many", others: 63, rejections: 100, size: mib, want: 20_000 * ms},
		{name: "the pause has begun earlier", others: 63, rejections: 2, size: mib, idle: 1500 * ms, want: 500 * ms},
		{name: "a small transfer after the pause", others: 63, rejections: 1, idle: 5000 * ms, moved: 2000},
		{name: "a large transfer after the pause", others: 63, rejections: 1, idle: 5000 * ms, moved: mib, want: 1000 * ms},
		{name: "a large transfer much later", others: 63, rejections: 1, idle: 11_000 * ms, moved: mib},
		{name: "the others are no longer paced", others: 63, rejections: 5, size: mib, idle: 12_000 * ms, moved: 16 * mib, want: 250 * ms},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(n *node) {
				for range c.others {
					n.holder("other", 0).Rejected(0)
				}
				a := n.holder("a", 0)
				for range c.rejections {
					a.Rejected(c.size)
				}
				<-time.After(c.idle)
				a.Moved(c.moved)
				if got := pauseOf(a); got != c.want {
					n.t.Errorf("the pause is %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestOnlyLongPausesProlongThePacing(t *testing.T) {
	for burst, want := range map[int]time.Duration{32 * mib: 0, 128 * mib: 2 * time.Second} {
		run(t, func(n *node) {
			a := n.holder("a", 0)
			a.Rejected(0)
			var pause time.Duration
			for range 30 {
				a.Moved(burst)
				pause = pauseOf(a)
			}
			if pause != want {
				n.t.Errorf("after 30 bursts of %d bytes, the pause is %v, want %v", burst, pause, want)
			}
		})
	}
}
