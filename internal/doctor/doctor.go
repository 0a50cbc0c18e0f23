// Package doctor examines a cluster and reports what is wrong with it and what to try.
package doctor

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/clusterstate"
	"github.com/dialkv/dialkv/internal/kvpb"
)

// Examination is the observed state of a cluster. The caller sets how its nodes run, because that
// decides what a user can try.
type Examination struct {
	clusterstate.State
	Faults  []*kvpb.FaultsResponse // by node; nil if it did not answer
	Metrics []Metrics              // by node; nil if they could not be read

	OwnProcesses bool // kvctl started the nodes, and can start them again
	InProcess    bool // the nodes run in this process, and show no metrics
}

// Examine asks the nodes that answered when s was taken for their faults and metrics. Each may
// take limit to answer.
func Examine(ctx context.Context, c clusterstate.Cluster, s clusterstate.State, limit time.Duration) Examination {
	e := Examination{State: s, Faults: make([]*kvpb.FaultsResponse, len(s.Nodes)), Metrics: make([]Metrics, len(s.Nodes))}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	clusterstate.Each(s.Nodes, func(i int, n clusterstate.Node) {
		if n.Status == nil {
			return
		}
		e.Faults[i], _ = clusterstate.Faults(ctx, c, n.ID, limit) // nil if it no longer answers
		if at := n.Status.GetSelf().GetAdmin(); at != "" {
			// The diagnosis names nodes without metrics. A loopback address may lead to another node.
			if m, err := readMetrics(ctx, clusterstate.TLS(c), at); err == nil && m.belongTo(n.ID) {
				e.Metrics[i] = m
			}
		}
	})
	return e
}
