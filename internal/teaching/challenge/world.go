package challenge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/teaching/spacetime"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/store"
)

const (
	// stepTimeout limits the start of a cluster, and each action. Only a busy machine comes near it.
	stepTimeout  = 30 * time.Second
	pollInterval = 10 * time.Millisecond
	// reconnectTime is how long an ap replica may wait after a heal before it connects to another again.
	reconnectTime = 2 * time.Second
	latency       = time.Millisecond // of each link
)

// world is a cluster with the clients of a challenge, and the history of their operations. After an error
// it can only be closed.
type world struct {
	challenge *Challenge
	// refusalTimeout is the timeout of an operation that the cut may block.
	refusalTimeout time.Duration

	cluster  *localcluster.Memory
	conns    map[string]*client.Client // by node
	sessions map[string]*session       // by client
	puts     map[string]int            // the number of puts, by key
	cut      []string                  // the nodes that are cut off

	reached map[int64][]string // by put, the nodes that it can have reached
	missed  map[int64][]int64  // by get, the puts that cannot have reached its node before it

	roundTrips map[int64]int // by operation, if the goal counts them

	log      history.Buffer
	history  *history.Recorder
	setupOps int
	drawing  *spacetime.Recorder // nil if no page shows the world
}

// newWorld starts a cluster and runs the setup of a challenge. The cluster runs until close is called.
func newWorld(ctx context.Context, c *Challenge, refusalTimeout time.Duration, draw bool) (*world, error) {
	w := &world{
		challenge: c, refusalTimeout: refusalTimeout,
		conns: map[string]*client.Client{}, sessions: map[string]*session{}, puts: map[string]int{},
		reached: map[int64][]string{}, missed: map[int64][]int64{}, roundTrips: map[int64]int{},
	}
	w.history = history.NewRecorder(&w.log)
	for i, client := range c.Clients {
		w.sessions[client.Name] = &session{process: i, node: client.Node, reads: map[string]causalContext{}}
	}
	err := w.start(ctx)
	if err == nil && draw {
		w.drawing = spacetime.Record(context.WithoutCancel(ctx), w.cluster, nil)
		w.drawing.Sync(ctx)
	}
	for _, a := range c.Setup {
		if err == nil {
			err = w.do(ctx, a)
		}
		if a.Do == Put || a.Do == Get {
			w.setupOps++
		}
	}
	if err != nil {
		w.close(ctx)
		return nil, err
	}
	return w, nil
}

func (w *world) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if w.cluster, err = localcluster.NewMemory(ctx, w.challenge.clusterConfig()); err != nil {
		return err
	}
	k := w.challenge.Keyspace
	request := &kvpb.CreateKeyspaceRequest{
		Name: k.Name, Mode: k.Mode, Conflict: k.Conflict, Replicas: uint32(len(nodes)),
	}
	_, err = clusterstate.Call(ctx, w.cluster, nodes[0], stepTimeout, kvpb.AdminClient.CreateKeyspace, request)
	if err != nil {
		return err
	}
	if err := w.settle(ctx); err != nil {
		return err
	}
	if err := w.placeLeader(ctx); err != nil {
		return err
	}
	for _, node := range nodes {
		if err := w.connect(ctx, node); err != nil {
			return err
		}
	}
	if err := w.cluster.SetFaults(ctx, w.linkRules()); err != nil {
		return err
	}
	return w.settle(ctx)
}

// connect opens the client of a node, and writes a key that no challenge can have. The node thus learns of
// the keyspace before a cut can prevent it, and the first put of a student needs no extra round trips.
func (w *world) connect(ctx context.Context, node string) error {
	conn, err := w.cluster.Client(context.WithoutCancel(ctx), node)
	if err != nil {
		return err
	}
	w.conns[node] = conn
	k := w.challenge.Keyspace
	_, err = conn.Keyspace(k.Name).Write(ctx, store.Command{Op: store.Put, Key: "_" + node, Blind: k.Conflict == store.Siblings.String()})
	return err
}

// close stops the cluster. It ignores errors, because all data is discarded.
func (w *world) close(ctx context.Context) {
	if w.drawing != nil {
		w.drawing.Close()
	}
	for _, conn := range w.conns {
		_ = conn.Close()
	}
	if w.cluster == nil {
		return
	}
	// An orderly stop would wait for the nodes behind a cut.
	clusterstate.Each(nodes, func(_ int, node string) { _ = w.cluster.Kill(ctx, node) })
	_ = w.cluster.Close()
}

// do performs a valid action other than Choose, and waits until the cluster has settled.
func (w *world) do(ctx context.Context, a Action) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	switch a.Do {
	case Put, Get:
		err = w.operate(ctx, a)
	case Move:
		s := w.sessions[a.Client]
		s.crossed = s.crossed || !slices.Contains(w.side(s.node), a.Node)
		s.node = a.Node
	case Cut:
		err = w.setCut(ctx, a.Nodes)
	case Heal:
		err = w.setCut(ctx, nil)
	default:
		err = errors.ErrUnsupported
	}
	if err == nil {
		err = w.settle(ctx)
	}
	if err == nil {
		err = w.checkLeader(ctx)
	}
	if err == nil && w.drawing != nil {
		w.drawing.Sync(ctx)
	}
	return err
}

// setCut separates some nodes from the others, or heals the network if there are none.
//
// The links are reset. A link that only stays silent delivers its messages after the heal, and their effect
// would depend on the length of the cut.
func (w *world) setCut(ctx context.Context, cut []string) error {
	// The new cut begins before the old one ends, because a checker takes a gap for a heal.
	if len(cut) > 0 {
		w.history.Fault(nemesis.Partition, history.Begin, partition(cut))
	}
	if len(w.cut) > 0 {
		w.history.Fault(nemesis.Partition, history.End, partition(w.cut))
	}
	w.cut = cut
	for put, from := range w.reached {
		w.reached[put] = w.reachable(from)
	}
	for _, s := range w.sessions {
		s.crossed = s.crossed && len(cut) > 0
	}
	return w.cluster.SetFaults(ctx, w.linkRules())
}

// linkRules returns the rules for the cut, and for the delay of the other links.
func (w *world) linkRules() (rules []link.Rule) {
	for _, from := range nodes {
		for _, to := range nodes {
			switch {
			case !slices.Contains(w.side(from), to):
				rules = append(rules, link.Rule{From: from, To: to, Action: link.Reset})
			case from != to && w.challenge.Delay > 0:
				rules = append(rules, link.Rule{From: from, To: to, Delay: w.challenge.Delay})
			}
		}
	}
	return rules
}

// partition describes a cut for the history, as in n1|n2,n3.
func partition(cut []string) string {
	others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(cut, node) })
	return link.FormatPartition(cut, others)
}

// side returns the nodes that a node can reach, including itself.
func (w *world) side(node string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(other string) bool {
		return slices.Contains(w.cut, other) != slices.Contains(w.cut, node)
	})
}

// reachable returns the nodes that at least one of some nodes can reach.
func (w *world) reachable(from []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(to string) bool {
		return !slices.ContainsFunc(from, func(node string) bool { return slices.Contains(w.side(node), to) })
	})
}

// trackReach adds an operation to reached or missed.
func (w *world) trackReach(id int64, call history.Call) {
	if call.Kind == history.Put {
		w.reached[id] = w.side(call.Node)
		return
	}
	for put, reached := range w.reached {
		if !slices.Contains(reached, call.Node) {
			w.missed[id] = append(w.missed[id], put)
		}
	}
}

func isMajority(side []string) bool { return len(side) > len(nodes)/2 }

// settle waits until more time would change nothing that a client can see.
func (w *world) settle(ctx context.Context) error {
	for {
		k, _ := clusterstate.Ask(ctx, w.cluster, nodes, stepTimeout).Keyspace(w.challenge.Keyspace.Name)
		replicas := map[string]clusterstate.Replica{}
		for _, r := range k.Group(0).Replicas {
			if r.Role != clusterstate.Unreachable {
				replicas[r.Node] = r
			}
		}
		i := slices.IndexFunc(nodes, func(node string) bool { return !w.settled(node, replicas) })
		if i < 0 {
			return nil
		}
		if sleep.For(ctx, pollInterval) != nil {
			return contract.Expired(ctx, fmt.Sprintf("%s to agree with the nodes that it can reach", nodes[i]))
		}
	}
}

// settled reports whether a node has the same data as the other nodes on its side. On cp, a majority must
// also have a leader, and a minority must have none.
func (w *world) settled(node string, replicas map[string]clusterstate.Replica) bool {
	r, ok := replicas[node]
	side := w.side(node)
	switch first := replicas[side[0]]; {
	case !ok:
		return false
	case !w.challenge.cp():
		return r.Ready && r.Vector == first.Vector
	case !isMajority(side):
		return r.Leader == ""
	default:
		return r.Ready && slices.Contains(side, r.Leader) && r.Leader == first.Leader && r.Applied == first.Applied && r.Revision == first.Revision
	}
}

// nextValue returns the value that the next put writes to a key.
func (w *world) nextValue(key string) string {
	c := w.challenge
	return c.Keys[slices.Index(c.keyNames(), key)].value(w.puts[key])
}

// recorded returns the history so far, which may be empty.
func (w *world) recorded() (*history.History, error) {
	h, err := w.log.History()
	if errors.Is(err, history.ErrEmpty) {
		return &history.History{Order: history.RealTime}, nil
	}
	return h, err
}
