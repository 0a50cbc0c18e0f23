package raftnet

import (
	"context"
	"errors"
	"io"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

const oneWay = time.Millisecond

// idleMember is a member of the nodes n1 and n2 that never leads.
type idleMember struct{ Member }

func (idleMember) Peers() []string              { return []string{"n1", "n2"} }
func (idleMember) LeadsIn() uint64              { return 0 }
func (idleMember) Stale(uint64, string) bool    { return false }
func (idleMember) Receiving(string)             {}
func (idleMember) Voters() []string             { return nil }
func (idleMember) VoterTerm() uint64            { return 7 }
func (idleMember) CheckTimeouts() time.Duration { return time.Second }

type lineageNumber uint64

func (l lineageNumber) Own() uint64              { return uint64(l) }
func (l lineageNumber) Admits(other uint64) bool { return other == uint64(l) }

// twoNodes is a network on which n1 sends appends to n2.
type twoNodes struct {
	t         *testing.T
	network   *link.Network
	endpoints map[string]*link.Endpoint
	muxes     map[string]*Mux
}

func onTwoNodes(t *testing.T, test func(t *testing.T, n *twoNodes)) {
	linktest.Bubble(t, func(t *testing.T) {
		n := &twoNodes{t, link.NewNetwork(link.NetworkConfig{Latency: oneWay}), map[string]*link.Endpoint{}, map[string]*Mux{}}
		for _, name := range []string{"n1", "n2"} {
			ep, err := n.network.Endpoint(name)
			if err != nil {
				t.Fatal(err)
			}
			mux := NewMux(ep)
			n.endpoints[name], n.muxes[name] = ep, mux
			var running sync.WaitGroup
			running.Go(func() { _ = mux.Run(t.Context()) })
			t.Cleanup(func() { running.Wait(); _ = ep.Close() })
		}
		test(t, n)
	})
}

type processFunc = func(raft.RPC) (raft.RPCResponse, bool)

func acknowledge(rpc raft.RPC) (raft.RPCResponse, bool) {
	return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: rpc.Command.(*raft.AppendEntriesRequest).Term, Success: true}}, true
}

func (n *twoNodes) openAt(node string, shard uint32, lineage lineageNumber, process processFunc) *Transport {
	trans, err := n.muxes[node].Open(context.Background(), Config{
		Node: node, Group: store.GroupID{Keyspace: 1, Shard: shard}, Beat: time.Second, Lineage: lineage, Member: idleMember{}, Process: process,
	})
	if err != nil {
		n.t.Error(err)
	}
	n.t.Cleanup(func() { _ = trans.Close() })
	return trans
}

// open opens a group on both nodes, and returns the transport of n1.
func (n *twoNodes) open(shard uint32, process processFunc) *Transport {
	n.openAt("n2", shard, 0, process)
	return n.openAt("n1", shard, 0, nil)
}

// share returns once n1 has a shared connection.
func (n *twoNodes) share() {
	n.t.Helper()
	trans := n.open(1000, acknowledge)
	<-time.After(10 * oneWay)
	mustAppend(n.t, trans, 1, 0)
	if <-time.After(10 * oneWay); n.muxes["n1"].peer("n2").appends.current() == nil {
		n.t.Fatal("there is no shared connection")
	}
}

func (s *appendSender) current() *sharedConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn
}

func tryAppend(trans *Transport, term uint64, size int) error {
	var resp raft.AppendEntriesResponse
	err := trans.sendAppend("n2", "n2", &raft.AppendEntriesRequest{Term: term, Entries: []*raft.Log{{Index: 1, Data: make([]byte, size)}}}, &resp)
	if err == nil && (!resp.Success || resp.Term != term) {
		return errors.New("the answer is not that to the append")
	}
	return err
}

func mustAppend(t *testing.T, trans *Transport, term uint64, size int) {
	t.Helper()
	if err := tryAppend(trans, term, size); err != nil {
		t.Errorf("append in term %d: %v", term, err)
	}
}

func TestAppendsOfManyGroupsShareAConnection(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		before := n.endpoints["n1"].Connections()
		var sending sync.WaitGroup
		for shard := range uint32(256) {
			disk := time.Duration(256-shard) * time.Millisecond // the first append is answered last
			trans := n.open(shard, func(rpc raft.RPC) (raft.RPCResponse, bool) {
				<-time.After(disk)
				return acknowledge(rpc)
			})
			sending.Go(func() {
				began := time.Now()
				if mustAppend(t, trans, uint64(shard), 100); time.Since(began) != disk+2*oneWay {
					t.Errorf("the append of group %d took %v, want %v", shard, time.Since(began), disk+2*oneWay)
				}
			})
		}
		sending.Wait()
		if now := n.endpoints["n1"].Connections(); now != before {
			t.Errorf("n1 has %d connections, and had %d", now, before)
		}
	})
}

func TestSharedConnectionEndsOnlyWhenUnused(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		trans, shared := n.open(0, acknowledge), n.muxes["n1"].peer("n2").appends
		first := shared.current()
		for range 3 {
			mustAppend(t, trans, 1, 0)
			<-time.After(keepConnections - time.Second)
		}
		if shared.current() != first {
			t.Error("the connection has ended in a pause between two appends")
		}
		if <-time.After(2 * keepConnections); shared.current() != nil {
			t.Error("the unused connection is kept")
		}
	})
}

func TestSharedAppendKeepsItsFields(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("address")}
		entry := &raft.Log{Index: 8, Term: 3, Type: raft.LogConfiguration, Data: []byte("data"), Extensions: []byte("x"), AppendedAt: time.Unix(1700000000, 5)}
		args := &raft.AppendEntriesRequest{RPCHeader: header, Term: 4, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 6, Entries: []*raft.Log{entry, entry}}
		answer := raft.RPCResponse{Response: &raft.AppendEntriesResponse{RPCHeader: header, Term: 5, LastLog: 9, Success: true, NoRetryBackoff: true}}
		trans := n.open(0, func(rpc raft.RPC) (raft.RPCResponse, bool) {
			if !reflect.DeepEqual(rpc.Command, args) {
				t.Errorf("received %+v, want %+v", rpc.Command, args)
			}
			return answer, true
		})
		resp, shared := new(raft.AppendEntriesResponse), n.muxes["n1"].peer("n2")
		if err := shared.sendShared(trans, args, resp); err != nil || !reflect.DeepEqual(resp, answer.Response) {
			t.Errorf("the answer is %+v, %v, want %+v", resp, err, answer.Response)
		}
		answer = raft.RPCResponse{Error: errors.New("the disk is behind")}
		if err := shared.sendShared(trans, args, resp); !errors.Is(err, remoteError("the disk is behind")) {
			t.Errorf("the error is %v, want that of the follower", err)
		}
	})
}

func TestAppendsThatAreNotSharedArrive(t *testing.T) {
	t.Run("large", func(t *testing.T) {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			n.share()
			mustAppend(t, n.open(0, acknowledge), 1, 2*maxAppendBytes)
		})
	})
	t.Run("full", func(t *testing.T) {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			n.share()
			var sending sync.WaitGroup
			for shard := range uint32(4 * maxUnansweredBytes / stall.Large) {
				trans := n.open(shard, acknowledge)
				sending.Go(func() { mustAppend(t, trans, 1, stall.Large/2) })
			}
			sending.Wait()
		})
	})
	t.Run("after a time-out", func(t *testing.T) {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			n.share()
			if err := n.network.Rules().Set([]link.Rule{{From: link.Any, To: link.Any, Forgotten: time.Now()}}); err != nil {
				t.Fatal(err)
			}
			if err := tryAppend(n.open(0, acknowledge), 1, 0); !errors.Is(err, errNoAnswer) {
				t.Errorf("the error is %v, want %v", err, errNoAnswer)
			}
			<-time.After(firstRetry)
			other := n.open(1, acknowledge)
			for range 2 {
				mustAppend(t, other, 1, 0)
				<-time.After(shareAgain)
			}
			if n.muxes["n1"].peer("n2").appends.current() == nil {
				t.Error("appends are not shared again")
			}
		})
	})
}

func TestAppendIsRepeatedUntilItsGroupIsOpened(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		before := n.endpoints["n1"].Connections()
		time.AfterFunc(time.Second, func() { n.openAt("n2", 0, 0, acknowledge) })
		trans := n.openAt("n1", 0, 0, nil)
		trans.cfg.Log = plainLog{}

		var resp raft.AppendEntriesResponse
		err := trans.AppendEntries("n2", "n2", &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1}}}, &resp)

		if opened := n.endpoints["n1"].Connections() - before; err != nil || !resp.Success || opened > 0 {
			t.Errorf("got %+v and %v, with %d more connections", resp, err, opened)
		}
	})
}

func TestSharedAppendOfAnotherLineageIsRefused(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		n.openAt("n2", 0, 7, acknowledge)
		if err := tryAppend(n.openAt("n1", 0, 8, nil), 1, 0); err == nil {
			t.Error("a member of another lineage has taken the append")
		}
	})
}

type writeCounter struct{ atomic.Int32 }

func (w *writeCounter) Write(b []byte) (int, error) {
	w.Add(1)
	return len(b), io.ErrClosedPipe
}

func TestQueuedMessagesTakeOneWrite(t *testing.T) {
	queue := make(chan *logpb.AppendAnswer, 100)
	for i := range cap(queue) {
		queue <- &logpb.AppendAnswer{Number: uint64(i)}
	}
	var conn writeCounter
	if err := writeBatches(t.Context(), &conn, queue, func() bool { return true }); !errors.Is(err, io.ErrClosedPipe) || len(queue) > 0 || conn.Load() != 1 {
		t.Errorf("%d writes left %d messages: %v", conn.Load(), len(queue), err)
	}
}
