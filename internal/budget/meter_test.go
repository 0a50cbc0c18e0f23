package budget

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestMeterGrowsUpToTheBudget(t *testing.T) {
	b := New(4<<20, time.Hour)
	m := Meter{Account: b.Open(nil)}
	if err := m.Grow(Small); err != nil || b.Used() != 0 {
		t.Errorf("a small request takes %d bytes: %v", b.Used(), err)
	}
	for size := int64(1 << 20); size <= 4<<20; size += 1 << 20 {
		if err := m.Grow(size); err != nil || b.Used() != min(size-Small, 3<<20) {
			t.Errorf("a request of %d bytes takes %d: %v", size, b.Used(), err)
		}
	}
	if err := m.Grow(6 << 20); !errors.Is(err, store.TooLarge) {
		t.Errorf("a request beyond the budget: %v", err)
	}
	if err := m.GrowForItems(6 << 20); err != nil {
		t.Errorf("a key beyond the budget: %v", err)
	}
	m.Account.Release(m.Finish())
	if b.Used() != 0 {
		t.Errorf("%d bytes are still charged", b.Used())
	}
}

func TestGrowingReadWaitsWithoutMemory(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const size = 10 << 20
		b := New(48<<20, time.Hour)
		others := b.Open(func() bool { return false })
		others.Add(55 << 20)
		time.AfterFunc(time.Second, func() {
			if b.Used() != 55<<20 {
				t.Errorf("%d bytes are charged while the read waits", b.Used())
			}
			others.Close()
		})
		m, runs := &Meter{Account: b.Open(nil)}, 0
		taken, ok := m.Account.Fetch(t.Context(), Read{Meter: m, Drop: func() {}, Run: func() int64 {
			runs++
			for n := int64(1 << 20); n <= size; n += 1 << 20 {
				if m.Grow(n) != nil {
					return Busy
				}
			}
			return size
		}})
		if !ok || taken != size || b.Used() != size || runs != 2 {
			t.Errorf("after %d runs, Fetch returned %d, %v, and %d bytes are charged", runs, taken, ok, b.Used())
		}
	})
}

func TestParallelAllowsFewerTasksWithoutMemory(t *testing.T) {
	b := New(16<<20, time.Hour)
	for _, want := range []int{4, 4, 1} {
		if tasks, _ := b.Open(nil).Parallel(16, 1, 1<<20); tasks != want {
			t.Errorf("got %d tasks, want %d", tasks, want)
		}
	}
}
