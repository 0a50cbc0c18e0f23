package tracker

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

func TestProofFromBeforeASuspensionIsOld(t *testing.T) {
	f := newFreshness(NewPlaced(Placement{Members: []string{"n1", "n2"}}, "n1", true))
	now := time.Now()
	f.Answered("n2", Answer{Asked: now}, causal.Vector{}.History())
	if age, ok := f.Age(now.Add(time.Second), nil); !ok || age != time.Second {
		t.Errorf("age %v, %v", age, ok)
	}
	// The wall clock went on for an hour in which the monotonic clock stood still.
	woken := time.Now().Round(0).Add(time.Hour)
	if age, _ := f.Age(woken, nil); age < time.Hour-time.Minute {
		t.Errorf("age %v", age)
	}
}

func TestBoundedReadAsksAnewAfterASuspend(t *testing.T) {
	const bound = 10 * time.Second
	f := newFreshness(NewPlaced(Placement{Members: []string{"n1", "n2"}}, "n1", true))
	asked := linktest.Suspended(time.Now(), time.Hour)
	f.Asking("n2", asked)
	f.Answered("n2", Answer{Asked: asked}, nil)
	began := time.Now()
	if age, ok := f.Age(began, nil); ok && age <= bound {
		t.Errorf("the proof from before the suspension is %v old", age)
	}
	if f.Request(began, bound); len(f.Urgent("n2")) == 0 {
		t.Error("the peer is not asked again")
	}
	f.Answered("n2", Answer{Asked: began}, nil)
	if age, ok := f.Age(began, nil); !ok || age > bound {
		t.Errorf("after a new answer the age is %v, %v", age, ok)
	}
}

func TestAnswersThatWaitAreBounded(t *testing.T) {
	f := newFreshness(NewPlaced(Placement{Members: []string{"n1", "n2"}}, "n1", true))
	began := time.Now()
	ahead := causal.Vector{5: 1}.History()
	for i := range 10 * mostOpen {
		f.Answered("n2", Answer{Asked: began.Add(time.Duration(i)), Held: ahead}, nil)
	}
	if open := len(f.peers["n2"].open); open != mostOpen {
		t.Errorf("%d answers wait", open)
	}
	if age, ok := f.Age(began.Add(mostOpen-1), ahead); !ok || age != 0 {
		t.Errorf("age %v, %v", age, ok)
	}
}

// The monotonic clock, which carries on what a peer's clock showed, stood still meanwhile.
func TestClocksReadBeforeASuspendAreNotCounted(t *testing.T) {
	c, now := newClocks(time.Now), time.Now()
	for _, peer := range []string{"n2", "n3"} {
		c.NoteReading(peer, now.Add(-time.Hour).UnixMilli(), now, now)
	}
	if _, ahead := c.read(); (ahead - time.Hour).Abs() > 10*time.Millisecond {
		t.Errorf("awake, the own clock is %v ahead", ahead)
	}
	for peer, r := range c.peers {
		c.peers[peer] = reading{r.shown, linktest.Suspended(r.at, time.Hour)}
	}
	if _, ahead := c.read(); ahead != 0 {
		t.Errorf("after an hour asleep, the own clock is %v ahead", ahead)
	}
}

func TestClockThatIsNonsenseOrLateIsNotCounted(t *testing.T) {
	c := newClocks(time.Now)
	now := time.Now()
	far := now.Add(time.Hour).UnixMilli()
	c.NoteReading("n2", 0, now, now)
	c.NoteReading("n3", -5, now, now)
	c.NoteReading("n4", maxClock+1, now, now)
	c.NoteReading("n5", far, now.Add(-2*clockLimit), now)
	if len(c.peers) != 0 {
		t.Errorf("it counts %v", c.peers)
	}
}
