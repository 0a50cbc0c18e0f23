package join

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// Format returns the format that the data directory has on disk.
func (m *Member) Format() datadir.Format { return datadir.Format(m.format.Load()) }

// save writes the identity, and only then lets the engine use the format that it names.
func (m *Member) save(id datadir.Identity) error {
	if err := id.Save(m.cfg.Engine); err != nil {
		return err
	}
	if !id.Legacy() {
		m.cfg.Engine.Upgrade()
	}
	m.format.Store(uint32(id.Format()))
	return nil
}

// datesPerMinute limits how many nodes of a cluster date their directories in a minute. Every node hears of
// each date by gossip, and syncs it to its disk.
const datesPerMinute = 25

// dateEvery returns how often a running node dates its directory, in a cluster of so many nodes.
func dateEvery(nodes int) time.Duration {
	return max(time.Minute, time.Duration(nodes)*time.Minute/datesPerMinute)
}

// RenewIdentity writes the identity again after each dateEvery, and when the catalog has a later format than
// the directory. Each time it writes a larger number of the start and tells the others. So they also
// recognize copies that were made since the last start, except for the latest.
func (m *Member) RenewIdentity(ctx context.Context, c *catalog.Catalog, gossip *membership.Members) error {
	for id := m.id; ; {
		was := m.Format()
		wait, cancel := context.WithTimeout(ctx, dateEvery(len(c.Topology().Nodes)))
		c.Await(wait, func() bool { return c.Format() > was })
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		id.Start = datadir.StartAfter(id.Start, m.cfg.Clock())
		id.RaiseFormat(c.Format())
		if err := m.save(id); err != nil {
			m.cfg.Logger.Warn("the identity could not be written to the data directory", "node", m.cfg.Node, "error", err)
			_ = sleep.For(ctx, recordPause) // the loop checks ctx
			continue
		}
		if id.Format() > was {
			m.cfg.Logger.Info("the data directory was upgraded, and earlier releases refuse it", "node", m.cfg.Node, "format", kvpb.Format(id.Format()))
		}
		if err := gossip.SetMeta(peers.Meta{Start: m.id.Start, Written: id.Start}.Encode()); err != nil {
			return err
		}
	}
}

// formatFor returns the format that a joining node must give its directory. It returns Denied if the
// node's release does not know that format.
func (m *Member) formatFor(ctx context.Context, c *catalog.Catalog, r *kvpb.JoinRequest) (datadir.Format, error) {
	f := m.Format() // a founder has its format before the catalog has the record
	if f < datadir.NewFormat {
		recorded, err := c.ReadFormat(ctx)
		if err != nil {
			return 0, err
		}
		f = max(f, recorded)
	}
	if f > datadir.OldFormat && r.GetNewestFormat() < kvpb.Format_FORMAT_NEW {
		return 0, &store.Error{
			Code: store.Denied, Op: "join", Node: m.cfg.Node,
			Msg: "the joining node is of an earlier release, which cannot read the format of this cluster's data",
			Try: "kvnode of the release that the other nodes run",
		}
	}
	return f, nil
}
