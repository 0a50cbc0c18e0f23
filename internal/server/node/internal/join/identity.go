package join

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/membership"
)

// save writes the identity, and only then lets the node use the version that it names.
func (m *Member) save(id datadir.Identity) error {
	if err := id.Save(m.cfg.Engine); err != nil {
		return err
	}
	m.useStep(id.Step())
	return nil
}

// datesPerMinute limits how many nodes of a cluster date their directories in a minute. Every node hears of
// each date, and syncs it to its disk.
const datesPerMinute = 25

// dateEvery returns how often a running node dates its directory, in a cluster of so many nodes.
func dateEvery(nodes int) time.Duration {
	return max(time.Minute, time.Duration(nodes)*time.Minute/datesPerMinute)
}

// RenewIdentity writes the identity again after each dateEvery, when the catalog or a strict peer has a later
// step than the directory, when another process uses the node's name, and when ctx ends. Each time it writes a
// later date and tells the others. So they also recognize copies that were made since the last start, except for
// those since the last date.
func (m *Member) RenewIdentity(ctx context.Context, c *catalog.Catalog, gossip *membership.Members) error {
	for id := m.id; ; {
		was := m.Step()
		var strictPeer <-chan struct{}
		if was < strictStep {
			strictPeer = m.cfg.Endpoint.StrictPeer()
		}
		wait, cancel := context.WithTimeout(ctx, dateEvery(len(c.Topology().Nodes)))
		go func() {
			select {
			case <-m.cfg.Endpoint.Contested():
				cancel()
			case <-strictPeer:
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
		if wake.Closed(strictPeer) {
			id.RaiseStep(strictStep)
		}
		if err := m.save(id); err != nil {
			m.cfg.Logger.Warn("the identity could not be written to the data directory", "node", m.cfg.Node, "error", err)
			_ = sleep.For(ctx, recordPause) // the loop checks ctx
			continue
		}
		if id.Step() > was {
			m.cfg.Logger.Info("the data directory was upgraded, and releases without the required version refuse it",
				"node", m.cfg.Node, "cluster_version", id.Step().Version(), "required", id.Step().Required())
		}
		// Gossip takes the date to the nodes that tellDate does not reach.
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
