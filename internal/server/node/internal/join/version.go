package join

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// strictStep is the step from which on a node refuses older releases: it has prepared version 7.
var strictStep = clusterversion.Version(7).Step() - 1

// tryFullStop is the upgrade step for a cluster whose version is below clusterversion.Oldest.
const tryFullStop = "stop all nodes of the cluster, and then start them with this release. " +
	"To avoid the outage, upgrade them to 0.9.0 one by one, and finish that upgrade first"

// Step returns the step of an upgrade that the data directory has on disk.
func (m *Member) Step() clusterversion.Step { return clusterversion.Step(m.step.Load()) }

// useStep makes the node follow a step that is on disk.
func (m *Member) useStep(step clusterversion.Step) {
	if step >= strictStep {
		m.cfg.Endpoint.SetStrict()
	}
	m.cfg.Version.Raise(step.Version())
	m.step.Store(uint32(step))
}

// checkOlderPeers returns Denied if the directory is outdated and a node of an older release responds. The operator
// has then probably begun a rolling upgrade, and can still return to that release. A trial ignores stored addresses.
func (m *Member) checkOlderPeers(ctx context.Context, met map[string]link.Run) error {
	if !m.id.Outdated() || m.cfg.Trial {
		return nil
	}
	nodes, err := m.storedNodes() // directories of 0.1.0 have no runs
	if err != nil {
		return err
	}
	for name, run := range met {
		nodes = append(nodes, shard.Node{Name: name, Addr: run.Addr})
	}
	limited, cancel := context.WithTimeout(ctx, contactLimit)
	defer cancel()
	older := make([]string, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			if n.Name != m.cfg.Node && m.cfg.Endpoint.RunsOlder(limited, n.Name, n.Addr) {
				older[i] = n.Name
			}
		})
	}
	all.Wait()
	older = slices.DeleteFunc(older, func(name string) bool { return name == "" })
	if len(older) == 0 {
		return ctx.Err()
	}
	slices.Sort(older)
	return &store.Error{
		Code: store.Denied, Op: "start", Node: m.cfg.Node, Try: tryFullStop,
		Msg: fmt.Sprintf("the data directory has cluster version %d, which has no rolling upgrade to this release, and an older release still runs on %s; the directory keeps its version",
			m.id.Step().Version(), strings.Join(slices.Compact(older), ", ")),
	}
}

// storedNodes returns the nodes in this node's replica of the catalog, which must not be open.
func (m *Member) storedNodes() ([]shard.Node, error) {
	cfg := cp.Config{Node: m.cfg.Node, Group: contract.CatalogGroup, Engine: m.cfg.Engine, Version: m.cfg.Version}
	if held, err := cp.Holds(cfg.Engine, cfg.Group); err != nil || !held {
		return nil, err
	}
	return catalog.ReadNodes(func(prefix string) ([]store.Item, error) { return cp.ScanStopped(cfg, prefix) })
}

// checkSeed returns Denied if a seed has a step at which this release cannot run.
func (m *Member) checkSeed(addr string, step uint32) error {
	if clusterversion.Step(step) >= clusterversion.Oldest.Step() {
		return nil
	}
	return &store.Error{
		Code: store.Denied, Op: "join", Node: m.cfg.Node, Try: tryFullStop,
		Msg: fmt.Sprintf("the cluster at %s has a version below %d, so a node of this release cannot join it", addr, clusterversion.Oldest),
	}
}

// stepFor returns the step that a joining node must give its directory. It returns Denied if the node's
// release cannot run at that step.
func (m *Member) stepFor(ctx context.Context, c *catalog.Catalog, r *kvpb.JoinRequest) (clusterversion.Step, error) {
	step := m.Step() // a founder has its step before the catalog has the record
	if step < clusterversion.Newest.Step() {
		recorded, err := c.ReadStep(ctx)
		if err != nil {
			return 0, err
		}
		step = max(step, recorded)
	}
	if clusterversion.Version(r.GetNewestVersion()) < step.Required() {
		return 0, &store.Error{
			Code: store.Denied, Op: "join", Node: m.cfg.Node,
			Msg: fmt.Sprintf("the joining node runs an older release, which does not know cluster version %d", step.Required()),
			Try: "start it with the release that the other nodes run",
		}
	}
	return step, nil
}
