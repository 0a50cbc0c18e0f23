package nodeflags

import (
	"runtime"
	"slices"
	"testing"
)

func TestGarbageIsCollectedSoonerOnAnIdleNode(t *testing.T) {
	var c gcPace
	var got []int
	for _, cycles := range []uint64{3, 3, 4, 4, 4, 4, 5, 6, 7, 8, 8, 10} {
		got = append(got, c.update(cycles))
	}
	if want := []int{busyGCPercent, 0, 0, 0, 0, idleGCPercent, 0, 0, 0, 0, 0, busyGCPercent}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLimitFollowsTheLiveHeap(t *testing.T) {
	stays := func(live int64, updates int) []int64 { return slices.Repeat([]int64{live}, updates) }
	for name, c := range map[string]struct {
		live []int64
		want int64
	}{
		"a heap that just fits":      {stays(720, limitSamples), 1000},
		"a small peak":               {[]int64{400, 800}, 1100},
		"a large peak":               {[]int64{400, 1600}, 1250},
		"a recent peak":              {slices.Concat(stays(800, 1), stays(400, limitSamples-1)), 1100},
		"a peak that is over":        {slices.Concat(stays(800, 1), stays(400, limitSamples)), 1000},
		"a need that has not lasted": {stays(1600, limitSamples-1), 1250},
		"a lasting need":             {stays(1600, limitSamples), 2100},
		"a peak during such a need":  {slices.Concat(stays(1600, limitSamples), stays(3000, 2)), 2100},
	} {
		l := gcLimit{wanted: 1000, overdraft: 250}
		var got int64
		for _, live := range c.live {
			got = l.update(live, 100)
		}
		if got != c.want {
			t.Errorf("%s: the limit is %d, want %d", name, got, c.want)
		}
	}
}

func TestLiveHeapIsRead(t *testing.T) {
	held := make([]byte, 64*mib)
	runtime.GC()
	if live, other := readHeap(); live < int64(len(held)) || other <= 0 || other >= live {
		t.Errorf("%d bytes are live, and %d are other memory", live, other)
	}
	runtime.KeepAlive(held)
}
