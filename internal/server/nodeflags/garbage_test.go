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

func TestLimitRisesOnlyWhileTheLiveHeapStaysCloseToIt(t *testing.T) {
	l := gcLimit{wanted: 1000}
	var got []int64
	for _, live := range []int64{400, 2000, 400, 720, 800, 1600, 1600, 400} {
		got = append(got, l.update(live, 100))
	}
	if want := []int64{1000, 1000, 1000, 1000, 1000, 1100, 2100, 1000}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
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
