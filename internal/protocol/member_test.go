package protocol_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// obedientNode serves every call, whomever it is meant for.
type obedientNode struct {
	kvpb.UnimplementedKVServer
	kvpb.UnimplementedAdminServer
	protocol.Member
	listener           *bufconn.Listener
	server             *grpc.Server
	questions, effects atomic.Int64
}

func newObedientNode(t *testing.T, m protocol.Member) *obedientNode {
	n := &obedientNode{Member: m, listener: bufconn.Listen(1 << 16), server: grpc.NewServer()}
	kvpb.RegisterKVServer(n.server, n)
	kvpb.RegisterAdminServer(n.server, n)
	go func() { _ = n.server.Serve(n.listener) }()
	t.Cleanup(n.server.Stop)
	return n
}

func (n *obedientNode) Topology(context.Context, *kvpb.TopologyRequest) (*kvpb.TopologyResponse, error) {
	n.questions.Add(1)
	return &kvpb.TopologyResponse{Node: n.Node, Cluster: n.Cluster.Cluster, Epoch: n.Cluster.Epoch}, nil
}

func (n *obedientNode) Drain(context.Context, *kvpb.DrainRequest) (*kvpb.DrainResponse, error) {
	n.effects.Add(1)
	return new(kvpb.DrainResponse), nil
}

func (n *obedientNode) RestoreSnapshot(kvpb.Admin_RestoreSnapshotServer) error {
	n.effects.Add(1)
	return nil
}

func TestCallsReachOnlyTheirMember(t *testing.T) {
	own := shard.Incarnation{Cluster: "c", Epoch: 1}
	member := protocol.Member{Node: "n3", Cluster: own}
	for name, other := range map[string]protocol.Member{
		"another cluster":                    {Node: "test1", Cluster: shard.Incarnation{Cluster: "d", Epoch: 1}},
		"the same name in another cluster":   {Node: "n3", Cluster: shard.Incarnation{Cluster: "d", Epoch: 1}},
		"the same name in a rebuilt cluster": {Node: "n3", Cluster: shard.Incarnation{Cluster: "c", Epoch: 2}},
		"another node of the cluster":        {Node: "n2", Cluster: own},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) { takeAddress(t, member, other) })
		})
	}
}

// takeAddress calls a member before, while and after a stranger has its address.
func takeAddress(t *testing.T, member, other protocol.Member) {
	var at atomic.Pointer[obedientNode]
	first, stranger := newObedientNode(t, member), newObedientNode(t, other)
	at.Store(first)
	cc, err := protocol.DialMember("n3", protocol.MemberConfig{Expected: func() protocol.Member { return member }},
		func(ctx context.Context, _ string) (net.Conn, error) { return at.Load().listener.DialContext(ctx) })
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	admin := kvpb.NewAdminClient(cc)
	drain := func() error {
		time.Sleep(time.Second)
		_, err := admin.Drain(t.Context(), new(kvpb.DrainRequest))
		return protocol.FromStatus(err)
	}
	if err := errors.Join(drain(), drain()); err != nil || first.questions.Load() != 1 || first.effects.Load() != 2 {
		t.Fatalf("two calls: %d questions, %d effects, %v", first.questions.Load(), first.effects.Load(), err)
	}

	at.Store(stranger)
	first.server.Stop()
	if err := drain(); !errors.As(err, new(protocol.StrangerError)) || store.OutcomeOf(err) != store.Failed {
		t.Errorf("a call: %v", err)
	}
	time.Sleep(time.Second)
	if _, err := admin.RestoreSnapshot(t.Context()); !errors.As(err, new(protocol.StrangerError)) {
		t.Errorf("a stream: %v", err)
	}

	at.Store(newObedientNode(t, member)) // the stranger keeps running
	if err := drain(); err != nil || stranger.effects.Load() > 0 {
		t.Errorf("the stranger has got %d calls; the member at its new address: %v", stranger.effects.Load(), err)
	}
}
