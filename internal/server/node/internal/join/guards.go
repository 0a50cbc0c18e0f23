package join

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// introduction describes this process to the link.
func (m *Member) introduction() link.Introduction {
	return link.Introduction{
		Cluster: m.cluster(), Start: m.id.Start, Resolve: m.cfg.Book.Resolve,
		Follows: m.follows, Gaps: m.id.Gaps, Remember: m.remember,
		DuplicateNode: func(t link.DuplicateNode) {
			m.cfg.Logger.Warn("two processes of one node were met, and the later one is refused",
				"node", t.Node, "kept", t.KeptAddr, "refused", t.RefusedAddr)
		},
		Outsider: m.reportOutsider,
	}
}

// announceMember announces the node as a member of its cluster. It returns an error if others refuse this
// process, or if its certificate is of another cluster. Replicas are opened only afterwards, so that an old
// copy does not vote. Nodes that do not answer delay it by about a second at most, unless it needs them as witnesses.
//
// announceMember first asks the known nodes whether the directory is an old copy, because a node that admits a copy
// then refuses the latest directory. Next it writes the date of the start, and only then introduces the process.
// In the other order, a crash would make the directory look like an old copy.
func (m *Member) announceMember(ctx context.Context) error {
	if m.cfg.Certs != nil {
		if err := m.cfg.Certs.SetCluster(m.id.Cluster); err != nil {
			return err
		}
	}
	met, err := m.runs.List()
	if err != nil {
		return err
	}
	for name, run := range met {
		if m.cfg.Trial {
			run.Addr = ""
			met[name] = run
		}
		m.cfg.Book.Learn([]shard.Node{{Name: name, Addr: run.Addr}})
	}
	m.markSoleMember(met)
	m.cfg.Endpoint.Recall(met)
	m.cfg.Endpoint.Prepare(m.introduction())
	if err := m.checkOlderPeers(ctx, met); err != nil {
		return err
	}
	if err := m.awaitWitnesses(ctx, met); err != nil {
		return err
	}
	known := slices.Collect(maps.Keys(met))
	if err := m.contact(ctx, known, verdictGrace, m.cfg.Endpoint.Ask); err != nil {
		return err
	}
	if m.id.Outdated() {
		m.cfg.Logger.Warn("the data directory has an old cluster version and is raised; older releases will refuse it",
			"node", m.cfg.Node, "from", m.id.Step().Version(), "to", clusterversion.Newest)
		m.id.RaiseOutdated()
	}
	if err := m.save(m.id); err != nil {
		return err
	}
	m.cfg.Endpoint.Introduce(m.introduction())
	return m.contact(ctx, known, contactGrace, m.connect)
}

const (
	contactWait  = 500 * time.Millisecond // for half of the nodes that were met
	contactGrace = 50 * time.Millisecond  // then, for the others
	verdictGrace = 250 * time.Millisecond // the same for the question whether the directory is an old copy
	contactLimit = 3 * time.Second        // for one node
)

// witnessWait is how long a rejected directory waits for its witnesses, which may be starting, too.
const witnessWait = 30 * time.Second

// awaitWitnesses returns nil if the directory was never rejected, or once its witnesses accept it. They do so if they
// run on copies of the same age. It then removes the rejection from the identity, which the caller must save.
func (m *Member) awaitWitnesses(ctx context.Context, met map[string]link.Run) error {
	if m.id.Lacks == 0 {
		return nil
	}
	why, witnesses := m.id.Err(m.cfg.Node), m.id.Witnesses(met)
	if len(witnesses) == 0 {
		return why
	}
	names := strings.Join(witnesses, ", ")
	m.cfg.Logger.Warn("the data directory was rejected before, and waits for other nodes to check it again", "node", m.cfg.Node, "nodes", names)
	why.Try += fmt.Sprintf(". Then start %s within %v of this node, and name new addresses in --join", names, witnessWait)
	wait, cancel := context.WithTimeout(ctx, witnessWait)
	defer cancel()
	for _, name := range witnesses {
		for !m.accepts(wait, name, append([]string{met[name].Addr}, m.cfg.Seeds...)) {
			if m.cfg.Endpoint.Err() != nil || sleep.For(wait, joinPause) != nil {
				return cmp.Or(m.cfg.Endpoint.Err(), ctx.Err(), error(why))
			}
		}
	}
	m.id.Rejection = link.Rejection{}
	return nil
}

// accepts reports whether a node accepts the directory at one of the addresses.
func (m *Member) accepts(ctx context.Context, node string, addrs []string) bool {
	ctx, cancel := context.WithTimeout(ctx, contactLimit)
	defer cancel()
	var accepted atomic.Bool
	var all sync.WaitGroup
	for _, addr := range addrs {
		all.Go(func() {
			if m.cfg.Endpoint.Accepts(ctx, node, addr) {
				accepted.Store(true)
			}
		})
	}
	all.Wait()
	return accepted.Load()
}

// connect makes a node admit or refuse this process.
func (m *Member) connect(ctx context.Context, node string) error {
	c, err := m.cfg.Endpoint.Dial(ctx, node, link.Calls)
	if err == nil {
		_ = c.Close()
	}
	return err
}

// contact calls all nodes at once. It waits for contactWait, or for grace once half of them have
// answered; slower calls go on. It returns an error if this process is refused: see link.Endpoint.Expelled.
func (m *Member) contact(ctx context.Context, nodes []string, grace time.Duration, call func(context.Context, string) error) error {
	answers := make(chan error, len(nodes))
	for _, name := range nodes {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, contactLimit)
			defer cancel()
			answers <- call(ctx, name)
		}()
	}
	patience := time.NewTimer(contactWait)
	defer patience.Stop()
	answered := 0
	for range nodes {
		select {
		case err := <-answers:
			if err != nil {
				continue
			}
			if answered++; answered == (len(nodes)+1)/2 {
				patience.Reset(grace)
			}
		case <-patience.C:
			return m.cfg.Endpoint.Err()
		case <-m.cfg.Endpoint.Expelled():
			return m.cfg.Endpoint.Err()
		}
	}
	return m.cfg.Endpoint.Err()
}

// A new cluster gets the ID that the certificate of its first node names. If the disk of that node is
// not mounted later, the node starts the same cluster again, and has forgotten its votes. So until
// another node joins, the first node reports 1 as its previous start. Nodes that have met a later start
// refuse it, and it ends when a node connects that has not joined through it.

// newCluster returns the ID for the cluster that this node starts: that of its certificate, or a
// random one. An earlier cluster may have had the ID of the certificate, so the time becomes the epoch.
func (m *Member) newCluster() string {
	if m.cfg.Certs == nil || m.cfg.Certs.Cluster() == "" {
		return certs.NewCluster()
	}
	m.id.Certified, m.id.Epoch = true, uint64(m.cfg.Clock().UnixMilli())
	return m.cfg.Certs.Cluster()
}

// markSoleMember notes whether the node is the first of its cluster, and has met no other yet.
func (m *Member) markSoleMember(met map[string]link.Run) {
	if m.id.Certified && len(met) == 0 {
		m.alone.Store(true)
		m.follows = 1
	}
}

// remember stores the last process that was met of another node. If that node cannot be of the
// cluster that this one has started, this one ends.
func (m *Member) remember(name string, run link.Run) error {
	if m.alone.Load() {
		err := &store.Error{
			Code: store.Denied, Op: "start", Node: m.cfg.Node,
			Msg: fmt.Sprintf("cluster %s exists, and %s is a member of it; this node has started it again with an empty data directory", m.id.Cluster, name),
			Try: "check that the data directory of " + m.cfg.Node + " is mounted, and start the node again; a new cluster needs a CA of its own",
		}
		m.cfg.Endpoint.Expel(err)
		return err
	}
	return m.runs.Put(name, run)
}

// admitFirst records durably that a node joins the cluster, if it is the first to do so.
func (m *Member) admitFirst(joiner shard.Node) error {
	if !m.alone.Load() {
		return nil
	}
	if err := m.runs.Put(joiner.Name, link.Run{Addr: joiner.Addr}); err != nil {
		return err
	}
	m.alone.Store(false)
	return nil
}

// reportOutsider logs that a process of another cluster or an older release was refused.
func (m *Member) reportOutsider(other link.Outsider) {
	why := other.Err(m.cfg.Node)
	msg := "a connection with a node of another cluster is refused"
	if other.Older {
		msg = "a connection with a node of an older release is refused"
	}
	m.cfg.Logger.Warn(msg, "node", m.cfg.Node, "peer", other.Node, "addr", other.Addr, "reason", why.Msg, "try", why.Try)
}

// Warnings returns which nodes of other clusters or older releases were refused lately, and what to do.
func (m *Member) Warnings() []string {
	var list []string
	if m.cfg.Trial {
		list = append(list, "runs with --trial")
	}
	for _, other := range m.cfg.Endpoint.Outsiders() {
		why := other.Err(m.cfg.Node)
		list = append(list, why.Msg+"; "+why.Try)
	}
	return list
}

// Misplaced reports whether this node has probably started with the wrong directory: it started a
// new cluster without --new-cluster, is alone in it, and nodes of another cluster look for it.
func (m *Member) Misplaced(c *catalog.Catalog) bool {
	if !m.id.Founder || m.cfg.NewCluster || c.Recorded() > 1 {
		return false
	}
	return slices.ContainsFunc(m.cfg.Endpoint.Outsiders(), func(other link.Outsider) bool { return other.Called && !other.Older })
}

// refuseJoin returns the error for a node that wants to join a misplaced node.
func (m *Member) refuseJoin() error {
	return &store.Error{
		Code: store.Unavailable, Op: "join", Node: m.cfg.Node,
		Msg: "this node has started a new cluster, and nodes of another cluster look for it: its data directory may not be mounted",
		Try: "stop " + m.cfg.Node + ", check that its data directory is mounted, and start it again; if the new cluster is intended, start it with --new-cluster",
	}
}
