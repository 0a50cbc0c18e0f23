package operator

import (
	"slices"
	"testing"
	"time"
)

func TestRepairWaitsOnlyWhileMovesGetFewer(t *testing.T) {
	for name, c := range map[string]struct {
		moves []int // left at each pass; two passes take maxWait
		want  int   // the index of the pass that gives up, or -1
	}{
		"no moves":          {[]int{0, 0, 0, 0}, 2},
		"steady progress":   {[]int{9, 8, 7, 6, 5, 4}, -1},
		"a move is stuck":   {[]int{9, 8, 8, 8, 8, 8}, 4},
		"moves begin again": {[]int{9, 8, 9, 8, 9, 8}, 4},
		"reports are lost":  {[]int{9, 0, 9, 0, 9, 0}, 2},
	} {
		var now time.Time
		wait := stallTimer{since: now}
		got := slices.IndexFunc(c.moves, func(moves int) bool {
			now = now.Add(maxWait / 2)
			return wait.expired(now, moves)
		})
		if got != c.want {
			t.Errorf("%s: gave up at pass %d, want %d", name, got, c.want)
		}
	}
}
