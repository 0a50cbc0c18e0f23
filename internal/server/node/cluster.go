package node

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

const (
	joinTimeout = 5 * time.Second        // of one attempt at one seed
	joinPause   = 200 * time.Millisecond // between rounds of attempts
	recordPause = time.Second            // before a record that was changed is written again
)

// self returns the record of this node for the catalog.
func (n *Node) self() shard.Node {
	return shard.Node{Name: n.cfg.Node, Addr: n.endpoint.Addr(), Gossip: n.endpoint.GossipAddr(), Admin: n.AdminAddr(), Zone: n.cfg.Zone, Disk: n.id.Disk}
}

// enterCluster makes the node a member of a cluster: that of its directory, that of its seeds, or a
// new one.
func (n *Node) enterCluster(ctx context.Context) error {
	n.book.noteAddresses(n.cfg.Node, n.endpoint.Addr(), n.endpoint.GossipAddr(), n.id.Start)
	switch {
	case len(n.cfg.Join) > 0 && n.id.Cluster == "":
		// The number of the directory is saved first: the cluster may record it before the answer
		// arrives, and must find the same number when the node asks again.
		if err := n.id.save(n.engine); err != nil {
			return err
		}
		return n.join(ctx)
	case n.id.Cluster == "":
		if !n.cfg.NewCluster {
			n.cfg.Logger.Warn("the data directory is empty: the node starts a new cluster; if it belongs to one already, stop it and check that its disk is mounted",
				"node", n.cfg.Node, "data", n.cfg.Data, "intended", "--new-cluster or --join")
		}
		n.id.Cluster, n.id.Founder = n.newCluster(), true
	}
	return n.announceMember(ctx)
}

// join asks the seeds in turn until one answers. It returns an error if the cluster refuses this
// node, and goes on if no seed can be reached.
func (n *Node) join(ctx context.Context) error {
	for {
		for _, addr := range n.cfg.Join {
			resp, err := n.askSeed(ctx, addr)
			if err == nil {
				n.learn(resp.Nodes)
				n.id.Cluster = resp.Cluster
				n.learnGossipKeys(resp.GetGossip())
				return n.announceMember(ctx)
			}
			if !store.AsError(err).Retryable() {
				return err
			}
			n.cfg.Logger.Info("join", "node", n.cfg.Node, "seed", addr, "error", err)
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// learn notes the addresses of nodes that another node has sent.
func (n *Node) learn(nodes []*kvpb.Node) {
	for _, known := range nodes {
		if node, err := protocol.FromNode(known); err == nil {
			n.book.learn([]shard.Node{node})
		}
	}
}

func (n *Node) askSeed(ctx context.Context, addr string) (*kvpb.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	cc, err := protocol.Dial(addr, func(ctx context.Context, _ string) (net.Conn, error) { return n.cfg.Network.DialSeed(ctx, addr) })
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	resp, err := kvpb.NewAdminClient(cc).Join(ctx, &kvpb.JoinRequest{Node: protocol.ToNode(n.self()), Cluster: n.id.Cluster, Rights: true})
	return resp, protocol.FromStatus(err)
}

// announce records the node and its addresses in the catalog, and again if another process has
// changed them. A process on a copy of this node's directory does that before it is refused.
func (n *Node) announce(ctx context.Context) error {
	for {
		if err := n.record(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		for next := n.catalog.Next(); n.isRecorded(); next = n.catalog.Next() {
			select {
			case <-next:
			case <-ctx.Done():
				return nil
			}
		}
		select {
		case <-time.After(recordPause):
		case <-ctx.Done():
			return nil
		}
	}
}

// isRecorded reports whether this node's copy of the catalog has its current addresses, or no
// record of it yet.
func (n *Node) isRecorded() bool {
	known, ok := n.catalog.Topology().ByName(n.cfg.Node)
	self := n.self()
	self.State = known.State
	return !ok || known == self
}

// record writes the node's record through the catalog's majority, until it succeeds. The first node
// of a cluster creates its own record in this way.
func (n *Node) record(ctx context.Context) error {
	for {
		try, cancel := context.WithTimeout(ctx, joinTimeout)
		err := n.catalog.AddNode(try, n.self())
		if err == nil {
			err = n.catalog.AddFloorReader(try, n.cfg.Node)
		}
		cancel()
		if err == nil || errors.Is(err, store.AlreadyExists) || errors.Is(err, store.Denied) {
			n.known.Store(n.known.Load() || err == nil)
			n.checkReady()
			return err
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return nil
		}
	}
}

// majority is a catalog.Store that uses the node's own client.
type majority struct {
	own      *client.Client
	keyspace *client.Keyspace
}

func (m majority) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	item, err := m.keyspace.Get(ctx, key, client.At(store.Strong))
	if err != nil || !item.Found {
		return nil, 0, err
	}
	return item.Value, item.Revision, nil
}

func (m majority) Put(ctx context.Context, key string, value []byte, cond store.Condition) error {
	_, err := m.keyspace.Write(ctx, store.Command{Op: store.Put, Key: key, Value: value, If: cond})
	return err
}

func (m majority) Delete(ctx context.Context, key string, revision uint64) error {
	_, err := m.keyspace.Delete(ctx, key, client.IfRevision(revision))
	return err
}

func (m majority) Write(ctx context.Context, c store.Command) (store.Result, error) {
	session, err := m.own.ResumeSession("")
	if err != nil {
		return store.Result{}, err
	}
	return m.keyspace.Write(ctx, c, client.In(session))
}

// followCatalog updates the topology whenever the catalog changes, until ctx ends. groups.follow
// may be closing a replica meanwhile, which takes time.
func (n *Node) followCatalog(ctx context.Context) error {
	for {
		next := n.catalog.Next()
		n.refresh()
		for floor := n.catalog.Floor(); n.catalog.Next() == next; floor = n.catalog.Floor() {
			n.raiseRevision(floor.Revision())
			select {
			case <-floor.Next():
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// raiseRevision notes that the topology is the same at a later revision of the catalog.
func (n *Node) raiseRevision(revision uint64) {
	n.refreshing.Lock()
	defer n.refreshing.Unlock()
	if t := n.Topology(); t.Revision < revision {
		t.Revision = revision
		n.topology.Store(&t)
	}
}

// refresh updates the topology that the node returns to others: its copy of the catalog, the
// catalog's own keyspace, and the leaders that it knows.
func (n *Node) refresh() {
	n.refreshing.Lock() // so that nobody stores an older one over a newer one
	defer n.refreshing.Unlock()
	t := n.catalog.Topology()
	t.Cluster, t.Epoch, t.Node = n.id.Cluster, epoch, n.cfg.Node
	if n.system.Status().Leader == "" { // nobody can tell the catalog that a node has moved
		t.Nodes = n.book.correct(t.Nodes)
	}
	t.Keyspaces = append([]shard.Keyspace{n.systemKeyspace()}, serving(t.Keyspaces)...)
	t.Leaders = make(map[store.GroupID]string)
	note := func(s store.Status) {
		if s.Leader != "" {
			t.Leaders[s.Group] = s.Leader
		}
	}
	note(n.system.Status())
	for _, run := range n.groups.list() {
		if r, ok := run.replica(); ok {
			note(r.Status())
		}
	}
	n.topology.Store(&t)
	n.checkReady()
}

// serving returns the keyspaces as clients should see them, without joining members.
func serving(keyspaces []shard.Keyspace) []shard.Keyspace {
	out := slices.Clone(keyspaces)
	for i := range out {
		placement := make([][]string, len(out[i].Placement))
		for s := range placement {
			placement[s] = out[i].Serving(uint32(s))
		}
		out[i].Placement = placement
	}
	return out
}

func (n *Node) systemKeyspace() shard.Keyspace {
	members := n.system.Status().Members
	if len(members) == 0 {
		members = n.book.names()
		slices.Sort(members)
	}
	return shard.Keyspace{ID: store.CatalogKeyspace, Name: store.CatalogName, Mode: store.CP, Groups: 1, Placement: [][]string{members}}
}
