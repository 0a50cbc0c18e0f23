package maelstrom

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	maxNodes    = 9
	maxReplicas = 7 // of a keyspace
	// startPause is how long a node sends nothing after its init. Maelstrom adds the nodes to its
	// network concurrently, and stops reading from a node for good if that writes to a node which
	// does not exist yet.
	startPause = 300 * time.Millisecond
	// retryPause is the pause before a failed step of the start is repeated.
	retryPause = 100 * time.Millisecond
)

// member is the node of this process, with a client whose calls enter there.
type member struct {
	name    string
	others  []string
	carrier *link.Carrier
	cancel  context.CancelFunc
	done    chan struct{} // closed when all its goroutines have ended
	ended   chan error    // receives the error with which the node ends

	client   *client.Client
	keyspace *client.Keyspace
	at       client.Option
}

// begin handles init. It replies when the cluster is ready.
func (s *server) begin(ctx context.Context, m message, msgID int64) {
	var body struct {
		NodeID  string   `json:"node_id"`
		NodeIDs []string `json:"node_ids"`
	}
	err := json.Unmarshal(m.Body, &body)
	if err == nil {
		err = checkInit(s.member, body.NodeID, body.NodeIDs)
	}
	if err != nil {
		s.reply(m, msgID, failure(codeMalformed, err.Error()))
		return
	}
	n := &member{name: body.NodeID, done: make(chan struct{}), ended: make(chan error, 1)}
	n.others = slices.DeleteFunc(slices.Sorted(slices.Values(body.NodeIDs)), func(other string) bool { return other == n.name })
	n.carrier, err = link.Carry(link.CarryConfig{Node: n.name, Send: func(to string, frame []byte) {
		s.out.write(n.name, to, frameBody{frameType, frame})
	}})
	if err != nil {
		s.reply(m, msgID, failure(codeMalformed, err.Error()))
		return
	}
	ctx, n.cancel = context.WithCancel(ctx)
	s.member = n
	go func() {
		defer close(n.done)
		n.ended <- n.live(ctx, s, func(a answer) { s.reply(m, msgID, a) })
	}()
}

func checkInit(already *member, self string, nodes []string) error {
	switch {
	case already != nil:
		return fmt.Errorf("this is node %s already", already.name)
	case !slices.Contains(nodes, self):
		return fmt.Errorf("node_id is %q, which is not one of node_ids", self)
	case len(nodes) > maxNodes:
		return fmt.Errorf("%d nodes, the limit is %d", len(nodes), maxNodes)
	case len(slices.Compact(slices.Sorted(slices.Values(nodes)))) != len(nodes):
		return errors.New("node_ids has a name twice")
	}
	for _, name := range nodes {
		if err := contract.CheckName("node", name); err != nil {
			return err
		}
	}
	return nil
}

// live runs the node until ctx ends, and replies to init.
func (n *member) live(ctx context.Context, s *server, reply func(answer)) error {
	starting, cancel := context.WithTimeout(ctx, initWait)
	defer cancel()
	if err := sleep.For(starting, startPause); err != nil {
		return err
	}
	running, err := n.open()
	if err != nil {
		return err
	}
	over := make(chan error, 1)
	go func() { over <- running.Run(ctx) }()
	err = n.join(starting, running, s)
	if err == nil {
		s.ready.Store(true)
		reply(answer{"type": "init_ok"})
	} else if ctx.Err() == nil {
		reply(failure(codeUnavailable, err.Error()))
	}
	err = <-over
	if n.client != nil {
		err = errors.Join(err, n.client.Close())
	}
	return err
}

func (n *member) stop() {
	n.cancel()
	<-n.done
}

// open opens the node. The first node by name starts the cluster.
func (n *member) open() (*node.Node, error) {
	cfg := node.Config{
		Node: n.name, Data: "/" + n.name, Expect: len(n.others) + 1, Timing: node.Classroom,
		Network: node.Network{Endpoint: n.carrier.Endpoint(), DialSeed: n.dial},
		Storage: node.Storage{FS: vfs.NewMem()},
	}
	if len(n.others) > 0 && n.others[0] < n.name {
		cfg.Join = n.others
	}
	return node.Open(cfg)
}

// dial connects to another node through Maelstrom, and to this one directly.
func (n *member) dial(ctx context.Context, name string) (net.Conn, error) {
	return n.carrier.Endpoint().Dial(ctx, name, link.RPC)
}

// join waits until the cluster and its keyspace are ready, and opens the client.
func (n *member) join(ctx context.Context, running *node.Node, s *server) (err error) {
	select {
	case <-running.Ready():
	case <-ctx.Done():
		return contract.Expired(ctx, "the other nodes")
	}
	n.client, err = client.Open(ctx, client.Config{
		Seeds: []string{n.name}, At: n.name, Timeout: s.cfg.Timeout,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return n.dial(ctx, n.name) },
	})
	if err != nil {
		return err
	}
	n.keyspace, n.at = n.client.Keyspace(s.workload.keyspace.GetName()), client.At(s.level)
	own, err := protocol.Dial(n.name, n.dial)
	if err != nil {
		return err
	}
	defer own.Close()
	if err := retry(ctx, func() error { return n.create(ctx, own, s.workload) }); err != nil {
		return err
	}
	return retry(ctx, func() error {
		_, err := n.keyspace.Get(ctx, shared, n.at)
		return err
	})
}

// create creates the keyspace. Every node tries that, so the keyspace may exist already.
func (n *member) create(ctx context.Context, own *grpc.ClientConn, w *workload) error {
	request := proto.CloneOf(w.keyspace)
	request.Replicas = uint32(min(len(n.others)+1, maxReplicas))
	_, err := kvpb.NewAdminClient(own).CreateKeyspace(ctx, request)
	if err = protocol.FromStatus(err); errors.Is(err, store.AlreadyExists) {
		return nil
	}
	return err
}

// retry calls try until it succeeds or returns an error that will not pass.
func retry(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil || !store.AsError(err).Retryable() && !errors.Is(err, store.NoSuchKeyspace) {
			return err
		}
		if sleep.For(ctx, retryPause) != nil {
			return err
		}
	}
}
