package kvstate

import (
	"runtime"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

func liveHeap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

func TestKeptAnswersLeaveTheMemoryAndAreStillRepeated(t *testing.T) {
	const sessions, requests = 3, maxKept - 3
	m := startedWith(t, engine.Config{Memory: true}, nil)
	request := func(session, number, lowest uint64) *logpb.Command {
		c := txnOf(nil, slices.Repeat([]*logpb.Step{{Op: logpb.Command_OP_INCREMENT, Key: "n", Delta: 1}}, maxShortSteps)...)
		c.Session, c.Number, c.Lowest = session, number, lowest
		return c
	}
	apply := func(commands ...*logpb.Command) *logpb.Answer { return applyEach(t, m, commands)[0] }
	var ids []uint64
	var second []*logpb.Answer
	for range sessions {
		id := apply(&logpb.Command{Op: logpb.Command_OP_OPEN_SESSION}).Revision
		apply(request(id, 1, 1))
		ids, second = append(ids, id), append(second, apply(request(id, 2, 1)))
		for number := uint64(3); number < requests; number += 2 {
			apply(request(id, number, 1), request(id, number+1, 1))
		}
	}
	withCache := liveHeap()
	m.state.answers = answerCache{}
	if freed := int64(withCache) - int64(liveHeap()); freed > 2*maxCachedAnswers {
		t.Errorf("the answers took %d MiB", freed/mib)
	}
	for i, id := range ids {
		apply(request(id, maxKept, 2)) // this rewrites the first row without its first answer
		m.state.answers = answerCache{}
		if again := apply(request(id, 2, 2)); !proto.Equal(again, second[i]) {
			t.Errorf("session %d: the repeated request got %.200v", id, again)
		}
		if forgotten := apply(request(id, 1, 1)); forgotten.Code != string(store.SessionExpired) {
			t.Errorf("session %d: the forgotten request got %.200v", id, forgotten)
		}
	}
}
