package raftnet

import (
	"fmt"
	"testing"
)

// The test tries every state of the followers of groups with up to five voters: behind, level, or level and paused.
func TestPausedFollowersLeaveAMajority(t *testing.T) {
	for size, states := 2, 1; size <= 5; size, states = size+1, states*3 {
		voters := []string{"leader", "asking", "f2", "f3", "f4"}[:size]
		for state := range states {
			var all followers
			all.get("asking").match.Index, all.get("learner").match.Index = 9, 9
			answering := 1
			for i, digits := 2, state; i < size; i, digits = i+1, digits/3 {
				f := all.get(fmt.Sprint("f", i))
				if f.match.Index, f.paused = uint64(8+min(digits%3, 1)), digits%3 == 2; digits%3 == 1 {
					answering++
				}
			}
			if paused := all.beginPause("asking", "leader", voters, Position{Index: 9}); paused != (answering > size/2) {
				t.Errorf("%d voters in state %d: paused is %t", size, state, paused)
			}
			if all.beginPause("learner", "leader", voters, Position{Index: 9}) {
				t.Errorf("%d voters in state %d: a member without a vote pauses", size, state)
			}
		}
	}
}
