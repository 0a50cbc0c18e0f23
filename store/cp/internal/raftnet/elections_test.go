package raftnet

import (
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/stall"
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

func TestCampaignWaitsOnlyForVotersThatGrantedPreVotes(t *testing.T) {
	var trans Transport
	want := func(when string, counted bool) {
		t.Helper()
		if got := trans.VotesCounted(5); got != counted {
			t.Errorf("%s: got %v, want %v", when, got, counted)
		}
	}
	trans.ballot.begin(&raft.RequestPreVoteRequest{Term: 5})
	want("without a pre-vote", false)
	trans.ballot.expect(5, "n2", "n3")
	trans.ballot.complete(5, "n2")
	trans.ballot.complete(5, "n4")
	trans.ballot.complete(4, "n3")
	want("while a vote is on its way", false)
	trans.ballot.complete(5, "n3")
	want("while only a silent voter is left", true)
	trans.ballot.begin(&raft.RequestPreVoteRequest{Term: 6})
	want("during the next campaign", false)
}

// grant grants every vote, and acknowledges every append.
func grant(rpc raft.RPC) (raft.RPCResponse, bool) {
	if args, ok := rpc.Command.(*raft.RequestVoteRequest); ok {
		return raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: args.Term, Granted: true}}, true
	}
	return acknowledge(rpc)
}

func mustGetVote(t *testing.T, trans *Transport) {
	t.Helper()
	var resp raft.RequestVoteResponse
	if err := trans.RequestVote("n2", "n2", &raft.RequestVoteRequest{Term: 4}, &resp); err != nil || !resp.Granted {
		t.Errorf("got %+v, %v", resp, err)
	}
}

func TestSharedElectionRequestKeepsItsFields(t *testing.T) {
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("address")}
	vote := raft.RequestVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 8, LastLogTerm: 3}
	transfer := vote
	transfer.LeadershipTransfer = true
	for _, tt := range []struct{ args, resp, want any }{
		{&vote, new(raft.RequestVoteResponse), &raft.RequestVoteResponse{RPCHeader: header, Term: 5}},
		{&transfer, new(raft.RequestVoteResponse), &raft.RequestVoteResponse{RPCHeader: header, Term: 4, Granted: true}},
		{&raft.RequestPreVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 8, LastLogTerm: 3}, new(raft.RequestPreVoteResponse), &raft.RequestPreVoteResponse{RPCHeader: header, Term: 4, Granted: true}},
		{&raft.TimeoutNowRequest{RPCHeader: header}, new(raft.TimeoutNowResponse), &raft.TimeoutNowResponse{RPCHeader: header}},
	} {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			n.share()
			trans := n.open(7, func(rpc raft.RPC) (raft.RPCResponse, bool) {
				if !reflect.DeepEqual(rpc.Command, tt.args) {
					t.Errorf("received %+v, want %+v", rpc.Command, tt.args)
				}
				return raft.RPCResponse{Response: tt.want}, true
			})
			if err := trans.sendElection("n2", request{args: tt.args, resp: tt.resp}); err != nil || !reflect.DeepEqual(tt.resp, tt.want) {
				t.Errorf("the answer is %+v, %v, want %+v", tt.resp, err, tt.want)
			}
		})
	}
}

func TestElectionsOfManyGroupsShareConnections(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		var groups []*Transport
		for shard := range uint32(64) {
			groups = append(groups, n.open(shard, grant))
		}
		time.Sleep(time.Second)
		before := n.endpoints["n1"].Connections()

		var elections sync.WaitGroup
		for _, trans := range groups {
			elections.Go(func() {
				mustGetVote(t, trans)
				if err := trans.sendHeartbeat("n2", "n2", &raft.AppendEntriesRequest{Term: 4}, new(raft.AppendEntriesResponse)); err != nil {
					t.Error(err)
				}
				mustAppend(t, trans, 4, 10)
			})
		}
		elections.Wait()

		if opened := n.endpoints["n1"].Connections() - before; opened != 2 {
			t.Errorf("n1 has opened %d connections, want one for appends and votes, and one for heartbeats", opened)
		}
	})
}

func TestVoteOvertakesAppendsOnANarrowLink(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		if err := n.network.Rules().Set([]link.Rule{{From: "n1", To: "n2", Bandwidth: 32_000}}); err != nil {
			t.Fatal(err)
		}
		var appends sync.WaitGroup
		defer appends.Wait()
		for shard := range uint32(32) {
			trans := n.open(shard, grant)
			appends.Go(func() { mustAppend(t, trans, 1, stall.Large-100) })
		}
		time.Sleep(time.Second)

		began := time.Now()
		mustGetVote(t, n.open(32, grant))

		if took := time.Since(began); took > reportPeriod {
			t.Errorf("the vote took %v", took)
		}
	})
}
