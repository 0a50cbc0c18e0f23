package raftnet

import (
	"errors"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

const longTrip = 80 * time.Millisecond

// plainLog puts each entry into an append of its own, and has entries up to persisted on disk.
type plainLog struct{ persisted uint64 }

func (plainLog) Load(entries []*raft.Log, _ uint64) ([]*raft.Log, error) { return entries[:1], nil }
func (l plainLog) Persisted(commit uint64) uint64                        { return min(commit, l.persisted) }
func (plainLog) Grown() (<-chan struct{}, uint64)                        { return nil, math.MaxUint64 }

// leadingMember never gives an append up.
type leadingMember struct{ idleMember }

func (leadingMember) LostMajority() bool { return false }

// fakeFollower accepts the appends that continue its log.
type fakeFollower struct {
	disk                          time.Duration
	last, commit, syncs, rejected atomic.Uint64
	next                          atomic.Pointer[func() raft.RPCResponse] // if set, it answers the next append with entries
}

func (f *fakeFollower) process(rpc raft.RPC) (raft.RPCResponse, bool) {
	args := rpc.Command.(*raft.AppendEntriesRequest)
	if args.PrevLogEntry > f.last.Load() {
		f.rejected.Add(1)
		return raft.RPCResponse{Response: &raft.AppendEntriesResponse{LastLog: f.last.Load(), NoRetryBackoff: true}}, true
	}
	if len(args.Entries) > 0 {
		if fault := f.next.Swap(nil); fault != nil {
			return (*fault)(), true
		}
		<-time.After(f.disk)
		f.syncs.Add(1)
		f.last.Store(max(f.last.Load(), positionAfter(args).Index))
		f.commit.Store(args.LeaderCommitIndex)
	}
	return acknowledge(rpc)
}

// setLink sets the round trip between the nodes, and a fault.
func (n *twoNodes) setLink(trip time.Duration, action link.Action) {
	if err := n.network.Rules().Set([]link.Rule{{From: link.Any, To: link.Any, Delay: trip/2 - oneWay, Action: action}}); err != nil {
		n.t.Error(err)
	}
}

// openDistant opens a group on two distant nodes, and returns the transport of n1.
func (n *twoNodes) openDistant(f *fakeFollower) *Transport {
	n.setLink(longTrip, link.Pass)
	n.openAt("n2", 0, 0, f.process)
	trans, err := n.muxes["n1"].Open(n.t.Context(), Config{
		Node: "n1", Group: store.GroupID{Keyspace: 1}, Beat: 100 * time.Millisecond,
		Lineage: lineageNumber(0), Member: leadingMember{}, Log: plainLog{persisted: 3},
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = trans.Close() })
	<-time.After(3 * time.Second)
	return trans
}

func mustPipeline(t *testing.T, trans *Transport) *pipeline {
	t.Helper()
	p, err := trans.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	return p.(*pipeline)
}

// sendSizes sends the first entries of a log, with the given sizes.
func sendSizes(p *pipeline, sizes []int) {
	args := &raft.AppendEntriesRequest{Term: 1, LeaderCommitIndex: 100}
	for i, size := range sizes {
		args.Entries = append(args.Entries, &raft.Log{Index: uint64(i + 1), Term: 1, Data: make([]byte, size)})
	}
	_, _ = p.AppendEntries(args, nil)
}

func TestOnlyADistantFollowerGetsAPipeline(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		trans := n.openDistant(new(fakeFollower))
		p := mustPipeline(t, trans)

		n.setLink(2*oneWay, link.Pass)
		<-time.After(2 * beatProbe)

		if _, err := trans.AppendEntriesPipeline("n2", "n2"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) || p.ctx.Err() == nil {
			t.Errorf("on a short link a new pipeline returns %v, and the old one %v", err, p.ctx.Err())
		}
	})
}

func TestBusyNodeIsNotDistant(t *testing.T) {
	var trips roundTrips
	for i := range 100 {
		if trips.add(distantTrip * time.Duration(1+i%5)); trips.distant {
			t.Fatalf("distant with the round trips %v", trips.last)
		}
	}
}

func TestPipelineKeepsTheOrderAndMergesAtASlowDisk(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		f := &fakeFollower{disk: 20 * time.Millisecond}
		p := mustPipeline(t, n.openDistant(f))
		sizes := make([]int, 100)
		sizes[50] = 2 * bulkAppend

		go sendSizes(p, sizes)

		for i := range sizes {
			if a := <-p.Consumer(); !a.Response().Success || a.Request().PrevLogEntry != uint64(i) {
				t.Fatalf("response %d is %+v, %v, for the append after %d", i, a.Response(), a.Error(), a.Request().PrevLogEntry)
			}
		}
		if f.syncs.Load() > 4 || f.commit.Load() != 3 {
			t.Errorf("%d syncs and commit index %d, want 2 for each connection and the leader's persisted index", f.syncs.Load(), f.commit.Load())
		}
	})
}

func TestOnlyConsecutiveAppendsOfOneLeaderAreMerged(t *testing.T) {
	first := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 6, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 7, Term: 2}}}
	for differs := range uint64(8) {
		next := &raft.AppendEntriesRequest{Term: 3 + differs&1, PrevLogEntry: 7 + differs&2, PrevLogTerm: 2 + differs&4}
		if got := continues(first, next); got != (differs == 0) {
			t.Errorf("continues returns %v for %+v", got, next)
		}
	}
}

func TestPipelineLimitsWhatIsInFlight(t *testing.T) {
	for size, want := range map[int]int{0: maxAppendsInFlight, MaxBytesInFlight * 2 / 7: 3, MaxBytesInFlight + 1: 1} {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			p := mustPipeline(t, n.openDistant(new(fakeFollower)))
			go sendSizes(p, slices.Repeat([]int{size}, want+1))
			if <-time.After(longTrip / 2); p.appends.Load() != int64(want) {
				t.Errorf("%d appends of %d bytes are in flight, want %d", p.appends.Load(), size, want)
			}
		})
	}
}

// withPipelineFaults runs a test for each way in which a pipeline can fail. The fault is the follower's reaction to
// an append. It waits first, so that the pipeline is full and its sender is blocked.
func withPipelineFaults(t *testing.T, test func(t *testing.T, n *twoNodes, fault func() raft.RPCResponse)) {
	failed := raft.RPCResponse{Error: errors.New("the disk is behind")}
	for name, tt := range map[string]struct {
		link link.Action
		resp raft.RPCResponse
	}{
		"rejected append":   {link.Pass, raft.RPCResponse{Response: new(raft.AppendEntriesResponse)}},
		"failed append":     {link.Pass, failed},
		"reset connection":  {link.Reset, failed},
		"silent connection": {link.Hole, failed},
	} {
		t.Run(name, func(t *testing.T) {
			onTwoNodes(t, func(t *testing.T, n *twoNodes) {
				test(t, n, func() raft.RPCResponse {
					<-time.After(time.Second)
					n.setLink(longTrip, tt.link)
					return tt.resp
				})
			})
		})
	}
}

// In hashicorp/raft#612, the sender waits forever because nobody reads responses and nobody calls Close.
func TestFailedPipelineNeverBlocksItsSender(t *testing.T) {
	withPipelineFaults(t, func(t *testing.T, n *twoNodes, fault func() raft.RPCResponse) {
		f := new(fakeFollower)
		f.next.Store(&fault)
		p, returned := mustPipeline(t, n.openDistant(f)), make(chan struct{})

		go func() {
			defer close(returned)
			for range 3 {
				sendSizes(p, make([]int, 2*maxAppendsInFlight))
				sendSizes(p, nil)
			}
		}()

		select {
		case <-returned:
		case <-time.After(time.Second + 2*RequestTimeout): // the follower reports progress for a second
			t.Fatal("the sender is blocked")
		}
		if a := <-p.Consumer(); a.Response().Success {
			t.Error("the append is reported as accepted")
		}
	})
}

func TestRaftReplicatesAfterItsPipelineHasFailed(t *testing.T) {
	withPipelineFaults(t, func(t *testing.T, n *twoNodes, fault func() raft.RPCResponse) {
		f, log, conf := new(fakeFollower), raft.NewInmemStore(), raft.DefaultConfig()
		conf.LocalID, conf.LogOutput = "n1", io.Discard
		ra, err := raft.NewRaft(conf, new(raft.MockFSM), log, log, raft.NewInmemSnapshotStore(), n.openDistant(f))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ra.Shutdown().Error() })
		ra.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}, {ID: "n2", Address: "n2", Suffrage: raft.Nonvoter}}})
		<-time.After(5 * time.Second)
		f.rejected.Store(0)

		f.next.Store(&fault)
		for range 2 * maxAppendsInFlight {
			ra.Apply(nil, 0)
		}
		<-time.After(3 * RequestTimeout)
		n.setLink(longTrip, link.Pass)
		<-time.After(time.Minute)

		if f.rejected.Load() == 0 {
			t.Error("no append was in flight behind the failed one")
		}
		if f.last.Load() != ra.LastIndex() {
			t.Errorf("the follower has %d of %d entries", f.last.Load(), ra.LastIndex())
		}
	})
}

// Two appends are in flight, and only the first reaches the follower. Its response must not count for the second.
func TestResponseCountsForOneAppendOfAPipeline(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		f := new(fakeFollower)
		p := mustPipeline(t, n.openDistant(f))
		between := time.After(longTrip * 5 / 8) // the two arrivals
		sendSizes(p, []int{1})
		<-time.After(longTrip / 4)
		_, _ = p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 1}}}, nil)
		<-between
		if err := n.network.Rules().Set([]link.Rule{{From: "n1", To: "n2", Action: link.Hole}}); err != nil {
			t.Fatal(err)
		}

		first, second := (<-p.Consumer()).Response().Success, (<-p.Consumer()).Response().Success

		if !first || second || f.last.Load() != 1 {
			t.Errorf("accepted: %v and %v; the follower has %d entries", first, second, f.last.Load())
		}
		n.setLink(longTrip, link.Pass)
	})
}
