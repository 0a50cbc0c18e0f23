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

// crowd paces so many other connections that one more has a share of 1 MiB per second.
func (n *node) crowd() (others []*budget.Account) {
	for range 67 {
		other := n.holder("other", 0)
		other.Rejected(0)
		others = append(others, other)
	}
	return others
}

func TestConnectionsThatFoundNoRoomArePaced(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		// The connection has rejections of size bytes each. After the time idle it transfers moved bytes.
		rejections int
		size       int64
		idle       time.Duration
		moved      int
		want       time.Duration
	}{
		{name: "no rejection", moved: 100 * mib},
		{name: "one small call", rejections: 1, want: 125 * ms},
		{name: "a burst", rejections: 100, size: mib, want: 500 * ms},
		{name: "the pause has begun earlier", rejections: 100, size: mib, idle: 400 * ms, want: 100 * ms},
		{name: "a small transfer after the pause", rejections: 1, idle: 5000 * ms, moved: 2000},
		{name: "a large transfer after the pause", rejections: 1, idle: 5000 * ms, moved: mib, want: 1000 * ms},
		{name: "a flood after the pause", rejections: 1, idle: 5000 * ms, moved: 100 * mib, want: 5500 * ms},
		{name: "a flood much later", rejections: 1, idle: 11_000 * ms, moved: 100 * mib},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(n *node) {
				n.crowd()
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

func TestTheConnectionsOfOneClientNeverPause(t *testing.T) {
	run(t, func(n *node) {
		for _, other := range n.crowd() {
			other.Close()
			other.Rejected(mib)
		}
		var accounts []*budget.Account
		for range 4 {
			accounts = append(accounts, n.holder("a", 0))
		}
		for range 100 {
			for _, a := range accounts {
				a.Rejected(100 * mib)
				if pause := pauseOf(a); pause > 0 {
					n.t.Fatalf("it pauses for %v", pause)
				}
			}
			<-time.After(time.Second)
		}
	})
}

// The crowd keeps finding no room, and the connection transfers a burst before each request.
func TestOnlyLongPausesProlongThePacing(t *testing.T) {
	for burst, want := range map[int]time.Duration{mib / 2: 0, 2 * mib: 2 * time.Second, 100 * mib: 20 * time.Second} {
		run(t, func(n *node) {
			others, a := n.crowd(), n.holder("a", 0)
			a.Rejected(0)
			var pause time.Duration
			for range 30 {
				for _, other := range others {
					other.Rejected(100 * mib)
				}
				a.Moved(burst)
				pause = pauseOf(a)
			}
			if pause != want {
				n.t.Errorf("after 30 bursts of %d bytes, the pause is %v, want %v", burst, pause, want)
			}
		})
	}
}

func TestOtherTransfersDoNotProlongAPause(t *testing.T) {
	run(t, func(n *node) {
		n.crowd()
		a, began := n.holder("a", 0), time.Now()
		a.Rejected(mib)
		a.Pause(func(d time.Duration) bool {
			a.Moved(mib)
			<-time.After(d)
			return true
		})
		if took := time.Since(began); took != 500*time.Millisecond {
			n.t.Errorf("the pause has lasted %v", took)
		}
	})
}
