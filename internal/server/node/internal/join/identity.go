package join

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// Step returns the step of an upgrade that the data directory has on disk.
func (m *Member) Step() clusterversion.Step { return clusterversion.Step(m.step.Load()) }

// save writes the identity, and only then lets the node use the version that it names.
func (m *Member) save(id datadir.Identity) error {
	if err := id.Save(m.cfg.Engine); err != nil {
		return err
	}
	m.cfg.Version.Raise(id.Step().Version())
	m.step.Store(uint32(id.Step()))
	return nil
}

// datesPerMinute limits how many nodes of a cluster date their directories in a minute. Every node hears of
// each date, and syncs it to its disk.
const datesPerMinute = 25

// dateEvery returns how often a running node dates its directory, in a cluster of so many nodes.
func dateEvery(nodes int) time.Duration {
	return max(time.Minute, time.Duration(nodes)*time.Minute/datesPerMinute)
}

// RenewIdentity writes the identity again after each dateEvery, when the catalog has a later step than the
// directory, when another process uses the node's name, and when ctx ends. Each time it writes a later date and
// tells the others. So they also recognize copies that were made since the last start, except for those since
// the last date.
func (m *Member) RenewIdentity(ctx context.Context, c *catalog.Catalog, gossip *membership.Members) error {
	for id := m.id; ; {
		was := m.Step()
		wait, cancel := context.WithTimeout(ctx, dateEvery(len(c.Topology().Nodes)))
		go func() {
			select {
			case <-m.cfg.Endpoint.Contested():
				cancel()
			case <-wait.Done():
			}
		}()
		c.Await(wait, func() bool { return c.Step() > was })
		cancel()
		// A process that has hung may have been replaced. A new date would then make its successor stale at
		// the nodes that have not met it yet.
		if err := m.askOthers(context.WithoutCancel(ctx), verdictGrace); err != nil {
			return err
		}
		id.Start = datadir.StartAfter(id.Start, m.cfg.Clock())
		if ctx.Err() != nil {
			if m.save(id) == nil { // the last date only helps to recognize copies
				m.tellDate(context.WithoutCancel(ctx), id.Start)
			}
			return nil
		}
		id.RaiseStep(c.Step())
		if err := m.save(id); err != nil {
			m.cfg.Logger.Warn("the identity could not be written to the data directory", "node", m.cfg.Node, "error", err)
			_ = sleep.For(ctx, recordPause) // the loop checks ctx
			continue
		}
		if id.Step() > was {
			m.cfg.Logger.Info("the data directory was upgraded, and releases without the required version refuse it",
				"node", m.cfg.Node, "cluster_version", id.Step().Version(), "required", id.Step().Required())
		}
		// Earlier releases hear of the date only by gossip.
		if err := gossip.SetMeta(peers.Meta{Start: m.id.Start, Written: id.Start}.Encode()); err != nil && ctx.Err() == nil {
			return err
		}
		m.tellDate(ctx, id.Start)
	}
}

// tellDate tells the other nodes a date that is on disk.
func (m *Member) tellDate(ctx context.Context, date uint64) {
	m.cfg.Endpoint.SetDate(date)
	_ = m.askOthers(ctx, contactGrace) // a refusal also closes the endpoint, which stops the node
}

// askOthers contacts all other nodes, and returns an error if one of them expels this process.
func (m *Member) askOthers(ctx context.Context, grace time.Duration) error {
	others := slices.DeleteFunc(m.cfg.Book.Names(), func(name string) bool { return name == m.cfg.Node })
	return m.contact(ctx, others, grace, m.cfg.Endpoint.Ask)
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
	if protocol.NewestOfJoiner(r) < step.Required() {
		return 0, &store.Error{
			Code: store.Denied, Op: "join", Node: m.cfg.Node,
			Msg: fmt.Sprintf("the joining node runs an earlier release, which does not know cluster version %d", step.Required()),
			Try: "kvnode of the release that the other nodes run",
		}
	}
	return step, nil
}
