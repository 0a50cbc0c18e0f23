package rpc

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/store"
)

// Dials connects to another node: to its gRPC server, and to ServeCalls.
type Dials struct {
	Server, Calls func(ctx context.Context, node string) (net.Conn, error)
}

// Pool holds the connections to the other nodes, for the messages of replicas and for Admin. It is
// safe for concurrent use. Its errors are of type *store.Error: what a peer has answered, or
// Unknown without an answer.
type Pool struct {
	// Tap takes reports about calls. It may be set before the first one.
	Tap tap.Port

	dials   Dials
	self    string
	cluster string

	life context.Context // of the connections
	end  context.CancelFunc
	work sync.WaitGroup

	transfers sync.Map // of *liveconn.Transfers, by connKey

	mu     sync.Mutex
	conns  map[connKey]*grpc.ClientConn
	peers  map[string]*peerConn
	closed bool
}

// connKey names a gRPC connection. The streams of replicas have their own, so that a request for a node's status
// does not wait behind their data.
type connKey struct {
	node    string
	streams bool
}

// NewPool returns a pool for the node self of the cluster. Without a cluster it can only use Admin.
// It connects to a node at the first call. It must be closed, and works after ctx has ended.
func NewPool(ctx context.Context, dials Dials, self, cluster string) *Pool {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	return &Pool{
		dials: dials, self: self, cluster: cluster, life: life, end: end,
		conns: make(map[connKey]*grpc.ClientConn), peers: make(map[string]*peerConn),
	}
}

func (p *Pool) closing() error {
	return &store.Error{Code: store.Unavailable, Op: "peer", Node: p.self, Msg: "this node is closing"}
}

// conn returns a gRPC connection to a node. It does not wait until that is established.
func (p *Pool) conn(key connKey) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, p.closing()
	}
	if cc := p.conns[key]; cc != nil {
		return cc, nil
	}
	options := []grpc.DialOption{protocol.WithTransfers(p.transfersOf(key))}
	if key.streams { // their senders obey the limits of the receiving replica
		options = append(options,
			grpc.WithStaticStreamWindowSize(protocol.ReplicationWindow), grpc.WithStaticConnWindowSize(protocol.ReplicationWindow))
	}
	cc, err := protocol.Dial(key.node, p.dials.Server, options...)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Op: "peer", Msg: fmt.Sprintf("node %q cannot be dialled", key.node), Cause: err}
	}
	p.conns[key] = cc
	return cc, nil
}

// Transfers returns the progress of the gRPC connection to a node, which all services share.
func (p *Pool) Transfers(node string) *liveconn.Transfers { return p.transfersOf(connKey{node: node}) }

// StreamTransfers is Transfers for the connection of Peers.Stream.
func (p *Pool) StreamTransfers(node string) *liveconn.Transfers {
	return p.transfersOf(connKey{node: node, streams: true})
}

func (p *Pool) transfersOf(key connKey) *liveconn.Transfers {
	t, _ := p.transfers.LoadOrStore(key, new(liveconn.Transfers))
	return t.(*liveconn.Transfers)
}

// peer returns the connection for calls to a node. It does not wait until that is established.
func (p *Pool) peer(node string) (*peerConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, p.closing()
	}
	if p.peers[node] == nil {
		p.peers[node] = &peerConn{pool: p, node: node}
	}
	return p.peers[node], nil
}

// Settled asks the replica of the group on node to for the dependencies that nobody must wait for:
// see PeerReplica. This node need not have a replica. NotFound means that the other node has none
// at the revision of the catalog.
func (p *Pool) Settled(ctx context.Context, to string, group store.GroupID, noted store.Entry, ago time.Duration, revision uint64) (store.Entry, error) {
	return Peers{pool: p, group: group, settled: revision, ago: ago}.Call(ctx, to, noted)
}

// KV returns the data service of a node, which serves its own replicas only. Its errors are gRPC
// statuses, as those of Admin.
func (p *Pool) KV(node string) (kvpb.KVClient, error) {
	return serviceOf(p, node, kvpb.NewKVClient)
}

// Admin returns the admin service of a node. Its errors are gRPC statuses: see protocol.FromStatus.
func (p *Pool) Admin(node string) (kvpb.AdminClient, error) {
	return serviceOf(p, node, kvpb.NewAdminClient)
}

// Scripts returns the service of a node for the scripts of Redis clients. Its errors are those of Admin.
func (p *Pool) Scripts(node string) (kvpb.ScriptsClient, error) {
	return serviceOf(p, node, kvpb.NewScriptsClient)
}

// Migration returns the migration service of a node. Its errors are those of Admin.
func (p *Pool) Migration(node string) (kvpb.MigrationClient, error) {
	return serviceOf(p, node, kvpb.NewMigrationClient)
}

func serviceOf[C any](p *Pool, node string, newClient func(grpc.ClientConnInterface) C) (client C, err error) {
	cc, err := p.conn(connKey{node: node})
	if err != nil {
		return client, err
	}
	return newClient(cc), nil
}

// Close closes all connections, which ends their calls and streams, and waits for their goroutines.
func (p *Pool) Close() error {
	p.mu.Lock()
	conns := p.conns
	p.conns, p.closed = nil, true
	peers := slices.Collect(maps.Values(p.peers))
	p.mu.Unlock()
	p.end()
	for _, c := range peers {
		c.settle()
	}
	for _, cc := range conns {
		_ = cc.Close() // fails only if it was closed before
	}
	p.work.Wait()
	return nil
}
