package nodeflags

import (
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
