package raftnet

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestOneOfTwoCandidatesWaits(t *testing.T) {
	candidate := func(name string, term, index uint64) *raft.RequestPreVoteRequest {
		return &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{Addr: []byte(name)}, LastLogTerm: term, LastLogIndex: index}
	}
	bestFirst := []*raft.RequestPreVoteRequest{candidate("n4", 3, 1), candidate("n3", 2, 9), candidate("n1", 2, 8), candidate("n2", 2, 8)}
	for i, own := range bestFirst {
		for j, other := range bestFirst {
			for _, dueIn := range []time.Duration{0, time.Hour} {
				var r rivals
				r.add(other, dueIn)
				if wait := r.headStart(own); (wait > 0) != (j < i && dueIn > 0) {
					t.Errorf("%s waits %v for %s, which is due in %v", own.Addr, wait, other.Addr, dueIn)
				}
			}
		}
	}
}
