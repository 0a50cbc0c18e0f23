package lab

import (
	"context"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
)

// lookInside returns the state of each replica of a key, by node.
func lookInside(ctx context.Context, c *call) (any, error) {
	name, key := c.splitKey()
	k, err := c.keyspace(name)
	if err != nil {
		return nil, err
	}
	out := map[string]inside.Replica{}
	for _, r := range c.world.inspect(ctx, k, key) {
		out[r.Node] = r
	}
	return out, nil
}

// inspect returns the state of each replica of a key, sorted by node.
func (w *world) inspect(ctx context.Context, k shard.Keyspace, key string) []inside.Replica {
	request := &kvpb.InspectRequest{KeyspaceId: k.ID, Key: key}
	return clusterstate.Inspect(ctx, w.cluster, k.Members(k.Shard(key)), statusTimeout, request, &w.actors)
}
