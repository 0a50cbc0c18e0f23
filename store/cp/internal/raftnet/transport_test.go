package raftnet

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// The log may be cut faster than a snapshot can be sent.
func TestSnapshotsThatHelpNothingAreReportedAndSlowedDown(t *testing.T) {
	linktest.Bubble(t, testSnapshotLoop)
}

func testSnapshotLoop(t *testing.T) {
	var reports []int
	l := &snapshotLoops{
		report:  func(_ store.GroupID, _ string, n int) { reports = append(reports, n) },
		members: make(map[raft.ServerID]*snapshotRun),
	}
	var waits []time.Duration
	for range loopLimit + 7 {
		l.installed("n2")
		waits = append(waits, l.wait("n2"))
	}
	want := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 16 * time.Second, 32 * time.Second, time.Minute, time.Minute}
	if !slices.Equal(waits[loopLimit-1:], want) || waits[loopLimit-2] != 0 {
		t.Errorf("it waits %v", waits)
	}
	if len(reports) != 8 || reports[0] != loopLimit {
		t.Errorf("reports of %v snapshots", reports)
	}
	if l.appended("n2"); l.wait("n2") != 0 {
		t.Error("it waits for a member that took an entry")
	}
}

// A transport that only loses this interface goes on without pre-vote, in silence.
func TestRaftsTransportHasPreVote(t *testing.T) {
	if _, ok := Planted(new(Transport)).(raft.WithPreVote); !ok {
		t.Error("pre-vote is off")
	}
}

// An idle leader is given up when its followers' answers come later than it knows to expect.
func TestWaitForAMomentSharedByTimersIsBounded(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		for _, every := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second} {
			for range 100 {
				<-time.After(every/7 + 1)
				wait := UntilNext(every)
				if wait < every/8 || wait > every+every/8 || time.Now().Add(wait).UnixNano()%int64(every) != 0 {
					t.Fatalf("%v of %v from %v", wait, every, time.Now())
				}
			}
		}
	})
}

func TestIdleLeaderKnowsHowLongHeartbeatsPause(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		m := &Mux{beat: 100 * time.Millisecond, began: time.Now()}
		s := &beatSender{mux: m}
		for time.Since(m.began) < time.Minute {
			<-time.After(m.interval() / 3)
			if wait := s.untilBeat(); m.interval()+s.slack() < wait {
				t.Fatalf("after %v the next heartbeat is %v away, and %v are expected", time.Since(m.began), wait, m.interval()+s.slack())
			}
		}
	})
}

func TestOnlyAnAppendWithoutNewsIsAnsweredLocally(t *testing.T) {
	var f follower
	f.wanted(3, time.Second)
	f.confirmed(3, time.Now(), true)
	empty := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 3}
	process, local := f.beginAppend(&empty)
	if local != nil {
		t.Fatal("answered for a Position that the follower has not acknowledged")
	}
	f.acknowledged(&empty, process)
	if _, local = f.beginAppend(&empty); local == nil {
		t.Fatal("an acknowledged Position is sent again")
	}
	for name, args := range map[string]raft.AppendEntriesRequest{
		"entries":       {Term: 3, PrevLogEntry: 7, PrevLogTerm: 3, Entries: []*raft.Log{{Index: 8, Term: 3}}},
		"another term":  {Term: 4, PrevLogEntry: 7, PrevLogTerm: 3},
		"another index": {Term: 3, PrevLogEntry: 8, PrevLogTerm: 3},
	} {
		if _, local := f.beginAppend(&args); local != nil {
			t.Errorf("an append with %s is not sent", name)
		}
	}

	f.mayHaveLeft()
	<-local
	f.confirmed(3, time.Now(), true)
	f.acknowledged(&empty, process)
	if _, local := f.beginAppend(&empty); local != nil {
		t.Error("the acknowledgement of an earlier process counts")
	}
}
