package admin

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// FinishUpgrade raises the format of the cluster step by step: see [datadir.Format]. It changes nothing
// unless all nodes that are not marked dead answer and know the new format. It returns when all of them
// have that format, or after confirmWait. Another call continues.
func (a *Server) FinishUpgrade(ctx context.Context, r *kvpb.FinishUpgradeRequest) (*kvpb.FinishUpgradeResponse, error) {
	for began := time.Now(); ; {
		resp, err := a.formats(ctx)
		if err != nil || resp.Finished {
			return resp, err
		}
		// The connection to a node that has just restarted may need a moment.
		allAnswer := !slices.ContainsFunc(resp.Nodes, func(n *kvpb.NodeFormat) bool { return !n.Answers })
		switch {
		case r.GetDryRun() && allAnswer:
			return resp, nil
		case leastFormat(resp.Nodes) >= resp.Format:
			err = a.cfg.Catalog.RaiseFormat(ctx, datadir.Format(resp.Format)+1)
		case time.Since(began) > confirmWait, sleep.For(ctx, servePause) != nil:
			return resp, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// formats returns the format of the cluster, and of each node that is not marked dead.
//
// It reads the list of nodes again after they have answered. A node that has joined meanwhile then
// counts as one that does not answer. A node that joins later gets the format from its seed, which has
// answered before.
func (a *Server) formats(ctx context.Context) (*kvpb.FinishUpgradeResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	answers := a.cfg.Peers.Statuses(ctx, a.livingNodes())
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	resp := &kvpb.FinishUpgradeResponse{Format: kvpb.Format(a.cfg.Catalog.Format())}
	for _, name := range a.livingNodes() {
		s := answers[name]
		resp.Nodes = append(resp.Nodes, &kvpb.NodeFormat{Node: name, Answers: s != nil, Version: s.GetVersion(), Format: s.GetFormat()})
	}
	if len(resp.Nodes) == 0 { // the founder has not recorded itself yet
		return nil, a.noCatalog()
	}
	resp.Finished = min(resp.Format, leastFormat(resp.Nodes)) == kvpb.Format_FORMAT_NEW
	return resp, nil
}

// leastFormat returns the earliest format of the nodes, and at most the new one.
func leastFormat(nodes []*kvpb.NodeFormat) kvpb.Format {
	least := kvpb.Format_FORMAT_NEW
	for _, n := range nodes {
		least = min(least, n.GetFormat())
	}
	return least
}
