package admin

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// FinishUpgrade raises the cluster to the newest version, one [clusterversion.Step] at a time. It changes
// nothing unless all nodes that are not marked dead answer and know that version. It returns when all of
// them use it, or after confirmWait. Another call continues.
func (a *Server) FinishUpgrade(ctx context.Context, r *kvpb.FinishUpgradeRequest) (*kvpb.FinishUpgradeResponse, error) {
	for began := time.Now(); ; {
		u, err := a.readUpgrade(ctx)
		if err != nil {
			return nil, err
		}
		// The connection to a node that has just restarted may need a moment.
		allAnswer := !slices.Contains(u.statuses, nil)
		switch {
		case u.finished(), r.GetDryRun() && allAnswer:
			return u.response(), nil
		case u.allHaveStep():
			err = a.cfg.Catalog.RaiseStep(ctx, u.step+1)
		case time.Since(began) > confirmWait, sleep.For(ctx, servePause) != nil:
			return u.response(), nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// upgrade is the progress of the cluster, and of each node that is not marked dead.
type upgrade struct {
	step     clusterversion.Step // in the catalog
	nodes    []string
	statuses []*kvpb.StatusResponse // of nodes; nil if one has not answered
}

// readUpgrade asks the catalog's majority and the nodes for their progress.
//
// It reads the list of nodes again after they have answered. A node that has joined meanwhile then
// counts as one that does not answer. A node that joins later gets the step from its seed, which has
// answered before.
func (a *Server) readUpgrade(ctx context.Context) (upgrade, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return upgrade{}, a.noCatalog()
	}
	answers := a.cfg.Peers.Statuses(ctx, a.livingNodes())
	if !a.cfg.Catalog.Sync(ctx) {
		return upgrade{}, a.noCatalog()
	}
	u := upgrade{step: a.cfg.Catalog.Step(), nodes: a.livingNodes()}
	if len(u.nodes) == 0 { // the founder has not recorded itself yet
		return upgrade{}, a.noCatalog()
	}
	for _, name := range u.nodes {
		u.statuses = append(u.statuses, answers[name])
	}
	return u, nil
}

// allHaveStep reports whether all nodes know the newest version, and have taken the step of the cluster.
func (u upgrade) allHaveStep() bool {
	return !slices.ContainsFunc(u.statuses, func(s *kvpb.StatusResponse) bool {
		return !knowsNewest(s) || protocol.StepOf(s) < u.step
	})
}

func (u upgrade) finished() bool { return u.step == clusterversion.Newest.Step() && u.allHaveStep() }

func knowsNewest(s *kvpb.StatusResponse) bool {
	return clusterversion.Version(s.GetNewestVersion()) >= clusterversion.Newest
}

func (u upgrade) response() *kvpb.FinishUpgradeResponse {
	resp := &kvpb.FinishUpgradeResponse{
		Format: progressOf(u.step), Finished: u.finished(),
		ClusterVersion: uint32(u.step.Version()), NewestVersion: uint32(clusterversion.Newest),
	}
	for i, s := range u.statuses {
		n := &kvpb.NodeFormat{Node: u.nodes[i], Answers: s != nil, Version: s.GetVersion()}
		if s != nil {
			n.ClusterVersion = uint32(protocol.StepOf(s).Version())
		}
		if knowsNewest(s) {
			n.Format = progressOf(protocol.StepOf(s))
		}
		resp.Nodes = append(resp.Nodes, n)
	}
	return resp
}

// progressOf returns how far a step is on the way to the newest version.
func progressOf(step clusterversion.Step) kvpb.Format {
	switch {
	case step.Version() >= clusterversion.Newest:
		return kvpb.Format_FORMAT_NEW
	case step.Required() >= clusterversion.Newest:
		return kvpb.Format_FORMAT_PREPARED
	}
	return kvpb.Format_FORMAT_OLD
}
