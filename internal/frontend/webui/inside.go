package webui

import (
	"net/http"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// lookInside returns the state of each replica of the group of a key. The nodes check the rights of the user.
func (p *Page) lookInside(r *http.Request, in keyRequest) (any, error) {
	if err := contract.CheckKey(in.Key); err != nil {
		return nil, err
	}
	k, err := p.keyspace(r.Context(), in.Keyspace)
	if err != nil {
		return nil, err
	}
	request := &kvpb.InspectRequest{KeyspaceId: k.ID, Key: in.Key}
	return clusterstate.Inspect(r.Context(), p.cfg.Cluster, k.Members(k.Shard(in.Key)), statusTimeout, request, &p.actors), nil
}
