// Package join makes a node a member of a cluster, and keeps its record in the catalog current. It also
// guards against the wrong data directory: an old copy, one of another cluster, or an empty one because a
// disk is not mounted (guards.go). It records the steps of an upgrade in the directory (version.go).
package join

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// Config configures a Member.
type Config struct {
	Node, Zone string
	Data       string // the directory, for messages
	// Seeds are addresses of nodes of the cluster to join. Without them an empty directory starts a cluster.
	Seeds []string
	// NewCluster states that starting a cluster is intended.
	NewCluster bool
	// Trial isolates the node from all nodes without it: see trial.go.
	Trial bool
	// OldFormat makes a cluster that this node starts begin at clusterversion.Oldest.
	OldFormat bool
	DialSeed  func(ctx context.Context, addr string) (net.Conn, error)
	AdminAddr func() string

	Engine   *engine.Engine
	Identity datadir.Identity      // as datadir.Open has returned it
	Version  *clusterversion.Local // is raised when the directory has a higher version
	Endpoint *link.Endpoint
	Certs    *certs.Files // nil if nothing is encrypted
	Book     *peers.Book
	Clock    func() time.Time
	Logger   *slog.Logger

	// Moved is called when a seed or gossip has sent the addresses of a node.
	Moved func()
	// Recorded is called when the catalog's majority has accepted or refused the record of this node.
	Recorded func()
}

// Member is a node as a member of its cluster. The caller calls Enter first, and the other methods after it
// has returned.
type Member struct {
	cfg  Config
	runs *datadir.Runs

	// Enter completes these.
	id      datadir.Identity
	follows uint64 // id.Start, as it was in the directory

	step      atomic.Uint32 // the clusterversion.Step on disk, which may be further than that of id
	alone     atomic.Bool   // it has started its cluster, and no other node has joined
	confirmed atomic.Bool   // the catalog's majority has its record
}

// New returns the member, and draws the date of this start. It writes nothing.
func New(cfg Config) *Member {
	m := &Member{cfg: cfg, runs: datadir.OpenRuns(cfg.Engine), id: cfg.Identity, follows: cfg.Identity.Start}
	m.id.BeginStart(cfg.Clock())
	m.useStep(m.id.Step())
	if m.id.Cluster == "" { // a member introduces itself in announceMember
		cfg.Endpoint.Introduce(m.introduction())
	}
	return m
}

// Close waits for writes to the engine, and allows no more. If another node has refused the directory as an old
// copy, it records that. It must be called after all other methods have returned, and before the engine is closed.
func (m *Member) Close() error {
	m.runs.Close()
	rejection := m.cfg.Endpoint.Rejection()
	if rejection.Lacks == 0 {
		return nil
	}
	if mutant.TrustRefusedStart {
		return datadir.RenewIdentity(m.cfg.Engine, m.cfg.Clock())
	}
	return datadir.MarkOldCopy(m.cfg.Engine, rejection)
}

// Identity returns the identity of the node, with the date of this start. In a trial it has the trial's cluster.
func (m *Member) Identity() datadir.Identity {
	id := m.id
	id.Cluster = m.cluster()
	return id
}

// FirstStart reports whether the data directory was empty at this start, so that the node has missed nothing.
func (m *Member) FirstStart() bool { return m.follows == 0 }

// Confirmed reports whether the catalog's majority has the record of this node.
func (m *Member) Confirmed() bool { return m.confirmed.Load() }

const (
	joinTimeout = 5 * time.Second        // of one attempt at one seed
	joinPause   = 200 * time.Millisecond // between rounds of attempts
	recordPause = time.Second            // before a record that was changed is written again
)

// Self returns the record of this node for the catalog.
func (m *Member) Self() shard.Node {
	return shard.Node{Name: m.cfg.Node, Addr: m.cfg.Endpoint.Addr(), Gossip: m.cfg.Endpoint.GossipAddr(), Admin: m.cfg.AdminAddr(), Zone: m.cfg.Zone, Disk: m.id.Disk}
}

// Enter makes the node a member of a cluster: that of its directory, that of its seeds, or a
// new one. It returns the gossip keys that a seed has sent, if any.
func (m *Member) Enter(ctx context.Context) (*kvpb.GossipKeys, error) {
	m.cfg.Book.Note(m.cfg.Node, m.cfg.Endpoint.Addr(), m.cfg.Endpoint.GossipAddr(), m.id.Start)
	if err := m.checkTrial(); err != nil {
		return nil, err
	}
	switch {
	case len(m.cfg.Seeds) > 0 && m.id.Cluster == "":
		// The number of the directory is saved first: the cluster may record it before the answer
		// arrives, and must find the same number when the node asks again.
		if err := m.id.Save(m.cfg.Engine); err != nil {
			return nil, err
		}
		return m.join(ctx)
	case m.id.Cluster == "":
		if !m.cfg.NewCluster {
			m.cfg.Logger.Warn("the data directory is empty: the node starts a new cluster; if it belongs to one already, stop it and check that its disk is mounted",
				"node", m.cfg.Node, "data", m.cfg.Data, "intended", "--new-cluster or --join")
		}
		m.id.Cluster, m.id.Founder = m.newCluster(), true
		version := clusterversion.Newest
		if m.cfg.OldFormat {
			version = clusterversion.Oldest
		}
		m.id.RaiseStep(version.Step())
	}
	return nil, m.announceMember(ctx)
}

// join asks the seeds in turn until one answers. It returns an error if the cluster refuses this
// node, and goes on if no seed can be reached.
func (m *Member) join(ctx context.Context) (*kvpb.GossipKeys, error) {
	for {
		for _, addr := range m.cfg.Seeds {
			resp, err := m.askSeed(ctx, addr)
			if err == nil {
				m.learn(resp.Nodes)
				m.id.Cluster, m.id.Epoch = resp.Cluster, resp.Epoch
				m.id.RaiseStep(clusterversion.Step(resp.GetUpgradeStep()))
				return resp.GetGossip(), m.announceMember(ctx)
			}
			if !store.AsError(err).Retryable() {
				return nil, err
			}
			m.cfg.Logger.Info("join", "node", m.cfg.Node, "seed", addr, "error", err)
		}
		if sleep.For(ctx, joinPause) != nil {
			return nil, ctx.Err()
		}
	}
}

// learn notes the addresses of nodes that another node has sent.
func (m *Member) learn(nodes []*kvpb.Node) {
	for _, known := range nodes {
		if node, err := protocol.FromNode(known); err == nil {
			m.cfg.Book.Learn([]shard.Node{node})
		}
	}
}

func (m *Member) askSeed(ctx context.Context, addr string) (*kvpb.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	cc, err := m.dialSeed(addr)
	if err != nil {
		return nil, err
	}
	defer cc.Close()
	seed := kvpb.NewAdminClient(cc)
	// The status is checked first, because Join leaves a record in the cluster. Join explains other failures.
	if s, err := seed.Status(ctx, &kvpb.StatusRequest{}); err == nil {
		if err := m.checkSeed(addr, s.GetUpgradeStep()); err != nil {
			return nil, err
		}
	}
	resp, err := seed.Join(ctx, &kvpb.JoinRequest{
		Node: protocol.ToNode(m.Self()), Cluster: m.id.Cluster, NewestVersion: uint32(clusterversion.Newest),
		Rights: true, // nodes of 0.9.0 need this field
	})
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	return resp, m.checkSeed(addr, resp.GetUpgradeStep())
}

// Announce records the node and its addresses in the catalog, and again if another process has
// changed them. A process on a copy of this node's directory does that before it is refused.
func (m *Member) Announce(ctx context.Context, c *catalog.Catalog) error {
	for {
		if err := m.record(ctx, c); err != nil || ctx.Err() != nil {
			return err
		}
		if !c.Await(ctx, func() bool { return !m.isRecorded(c) }) || sleep.For(ctx, recordPause) != nil {
			return nil
		}
	}
}

// isRecorded reports whether this node's copy of the catalog has its current addresses, or no
// record of it yet.
func (m *Member) isRecorded(c *catalog.Catalog) bool {
	known, ok := c.Topology().ByName(m.cfg.Node)
	self := m.Self()
	self.State = known.State
	return !ok || known == self
}

// record writes the node's record through the catalog's majority, until it succeeds. The first node
// of a cluster creates its own record in this way.
//
// It also records the step of the directory. That is ahead of the catalog only in a new cluster, after
// an outdated directory was raised, and after a recovery from a replica of the catalog that had missed the upgrade.
func (m *Member) record(ctx context.Context, c *catalog.Catalog) error {
	for {
		try, cancel := context.WithTimeout(ctx, joinTimeout)
		err := c.AddNode(try, m.Self())
		if err == nil {
			err = c.RaiseStep(try, m.Step())
		}
		cancel()
		if err == nil || errors.Is(err, store.AlreadyExists) || errors.Is(err, store.Denied) {
			m.confirmed.Store(m.confirmed.Load() || err == nil)
			m.cfg.Recorded()
			return err
		}
		if sleep.For(ctx, joinPause) != nil {
			return nil
		}
	}
}

func (m *Member) dialSeed(addr string) (*grpc.ClientConn, error) {
	return protocol.Dial(addr, func(ctx context.Context, _ string) (net.Conn, error) { return m.cfg.DialSeed(ctx, addr) })
}

// Admit records a node in the catalog, or finds its record, and returns the addresses of all nodes.
// The catalog's leader then makes it a member.
func (m *Member) Admit(ctx context.Context, c *catalog.Catalog, r *kvpb.JoinRequest) (*kvpb.JoinResponse, error) {
	if r.Cluster != "" && r.Cluster != m.id.Cluster {
		return nil, &store.Error{
			Code: store.TokenMismatch, Op: "join", Node: m.cfg.Node,
			Msg: "the joining node's data directory belongs to cluster " + format.Quote(r.Cluster) + ", this is " + m.id.Cluster,
			Try: "another --data directory, or --join addresses of its own cluster",
		}
	}
	if m.cfg.Trial {
		return nil, m.closedTrial()
	}
	if m.Misplaced(c) {
		return nil, m.refuseJoin()
	}
	joiner, err := protocol.FromNode(r.Node)
	if err != nil {
		return nil, err
	}
	if _, err := m.stepFor(ctx, c, r); err != nil { // a node that is refused leaves no record
		return nil, err
	}
	if err := c.AddNode(ctx, joiner); err != nil {
		return nil, err
	}
	// An upgrade that begins after this read finds the record, and waits for the node.
	step, err := m.stepFor(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if err := m.admitFirst(joiner); err != nil {
		return nil, err
	}
	m.cfg.Book.Learn([]shard.Node{joiner})
	resp := &kvpb.JoinResponse{
		Cluster: m.id.Cluster, Epoch: m.id.Incarnation().Epoch, Nodes: []*kvpb.Node{protocol.ToNode(m.Self())},
		UpgradeStep: uint32(step),
	}
	for _, known := range c.Topology().Nodes {
		if known.Name != m.cfg.Node && known.Name != joiner.Name {
			resp.Nodes = append(resp.Nodes, protocol.ToNode(known))
		}
	}
	return resp, nil
}

const (
	seedTimeout = 2 * time.Second // for a seed to say where it is
	seedPause   = time.Second     // between two rounds of questions
)

// FindSeeds asks the seeds for their names until the catalog's majority has this node's record. If
// all nodes have moved, the catalog has only old addresses, and can't be changed before a majority
// has found each other.
func (m *Member) FindSeeds(ctx context.Context) error {
	for !m.confirmed.Load() {
		var all sync.WaitGroup
		for _, seed := range m.cfg.Seeds {
			all.Go(func() { m.findSeed(ctx, seed) })
		}
		all.Wait()
		if sleep.For(ctx, seedPause) != nil {
			return nil
		}
	}
	return nil
}

// findSeed notes the addresses of the node at a seed's address, if it belongs to this cluster.
func (m *Member) findSeed(ctx context.Context, seed string) {
	ctx, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	cc, err := m.dialSeed(seed)
	if err != nil {
		return
	}
	defer cc.Close()
	s, err := kvpb.NewAdminClient(cc).Status(ctx, &kvpb.StatusRequest{})
	if err != nil || s.GetCluster() != m.cluster() || s.GetNode() == m.cfg.Node || s.GetSelf() == nil {
		return
	}
	m.cfg.Book.Note(s.GetNode(), s.GetSelf().GetAddr(), s.GetSelf().GetGossip(), s.GetStart())
	m.cfg.Moved()
}

// NoteGossip notes what gossip says of another node.
func (m *Member) NoteGossip(other membership.Member) {
	m.cfg.Book.NoteGossip(other)
	said := peers.DecodeMeta(other.Meta)
	if err := m.cfg.Endpoint.Wrote(other.Name, said.Start, said.Written); err != nil {
		m.cfg.Logger.Warn("what a node wrote to its directory could not be noted", "node", m.cfg.Node, "other", other.Name, "error", err)
	}
	m.cfg.Moved()
}
