package clusterstate

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Cluster gives access to the admin API of each node. Admin returns an error for a node that
// is unknown or cannot be reached.
type Cluster interface {
	Admin(name string) (kvpb.AdminClient, error)
}

// Status returns the status of a node, which may take limit to answer.
func Status(ctx context.Context, c Cluster, node string, limit time.Duration) (*kvpb.StatusResponse, error) {
	admin, err := c.Admin(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, err := admin.Status(ctx, &kvpb.StatusRequest{})
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	return s, nil
}

// Faults returns the faults in force on a node, which may take limit to answer.
func Faults(ctx context.Context, c Cluster, node string, limit time.Duration) (*kvpb.FaultsResponse, error) {
	admin, err := c.Admin(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	f, err := admin.Faults(ctx, &kvpb.FaultsRequest{})
	if err != nil {
		return nil, protocol.FromStatus(err)
	}
	return f, nil
}

// Each calls do for all nodes at once, with the index of each, and returns when all calls have
// returned.
func Each[Node any](nodes []Node, do func(i int, node Node)) {
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { do(i, node) })
	}
	calls.Wait()
}

// Ask asks all nodes at once for their status and returns the state that the answers show.
// Each node may take limit to answer.
func Ask(ctx context.Context, c Cluster, nodes []string, limit time.Duration) State {
	statuses := make([]*kvpb.StatusResponse, len(nodes))
	Each(nodes, func(i int, node string) {
		statuses[i], _ = Status(ctx, c, node, limit) // nil: the node is unreachable
	})
	return New(nodes, statuses)
}
