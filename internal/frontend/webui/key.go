package webui

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// keyspace returns the keyspace with the given name. It fetches the topology if the cached one does
// not contain the name, and returns NoSuchKeyspace if the new one does not either. The cached entry
// of a keyspace that was deleted and created again is out of date. The first operation on it then
// fails.
func (p *Page) keyspace(ctx context.Context, name string) (shard.Keyspace, error) {
	if cached := p.topology.Load(); cached != nil {
		if k, ok := cached.Keyspace(name); ok && k.ID != contract.CatalogKeyspace {
			return k, nil
		}
	}
	return p.currentKeyspace(ctx, name)
}

// currentKeyspace is like keyspace, but always fetches the topology.
func (p *Page) currentKeyspace(ctx context.Context, name string) (shard.Keyspace, error) {
	if err := contract.CheckName("keyspace", name); err != nil {
		return shard.Keyspace{}, err
	}
	t, err := p.fetchTopology(ctx)
	if err != nil {
		return shard.Keyspace{}, err
	}
	if k, ok := t.Keyspace(name); ok {
		return k, nil
	}
	return shard.Keyspace{}, &store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + name, Try: "kvctl keyspace list"}
}

// fetchTopology asks a node for the topology, and caches it.
func (p *Page) fetchTopology(ctx context.Context) (shard.Topology, error) {
	c, err := p.clients.at(ctx, p.cfg.From)
	if err != nil {
		return shard.Topology{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	t, err := c.Topology(ctx)
	if err == nil {
		p.topology.Store(&t)
	}
	return t, err
}

// keyRequest asks what every replica holds of a key.
type keyRequest struct {
	Keyspace string `json:"keyspace"`
	Key      string `json:"key"`
}

// keyView is what one replica holds of a key.
type keyView struct {
	Node     string         `json:"node"`
	Answers  bool           `json:"answers"`
	Why      string         `json:"why,omitempty"`
	Values   []shownValue   `json:"values"`
	Revision uint64         `json:"revision,omitempty"`
	Version  uint64         `json:"version,omitempty"`
	Siblings []shownSibling `json:"siblings,omitempty"`
	Vector   string         `json:"vector,omitempty"`
}

type shownSibling struct {
	Dot   string `json:"dot"`
	Field string `json:"field,omitempty"`
	shownValue
}

// inspect reads the key from each replica of its group directly, without routing.
func (p *Page) inspect(r *http.Request, in keyRequest) (any, error) {
	if err := contract.CheckKey(in.Key); err != nil {
		return nil, err
	}
	k, err := p.keyspace(r.Context(), in.Keyspace)
	if errors.Is(err, store.NoSuchKeyspace) { // also returned while a keyspace is being created
		return map[string]any{"keyspace": in.Keyspace, "key": in.Key, "replicas": []keyView{}}, nil
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), defaultTimeout)
	defer cancel()
	members := slices.Sorted(slices.Values(k.Members(k.Shard(in.Key))))
	views := make([]keyView, len(members))
	clusterstate.Each(members, func(i int, node string) { views[i] = p.viewOfReplica(ctx, k, node, in.Key) })
	return map[string]any{"keyspace": k.Name, "key": in.Key, "mode": k.Mode.String(), "conflict": policyOf(k), "group": k.Group(in.Key).String(), "replicas": views}, nil
}

func policyOf(k shard.Keyspace) string {
	if k.Mode == store.CP {
		return ""
	}
	return k.Policy.String()
}

// readReplica reads a key from the replica of one node, for the user of ctx.
func (p *Page) readReplica(ctx context.Context, k shard.Keyspace, node, key string) (store.Page, error) {
	api, err := p.cfg.Cluster.KV(node)
	if err != nil {
		return store.Page{}, err
	}
	q := protocol.ToQuery(store.Query{Key: key, Level: store.Eventual, Siblings: k.Mode == store.AP})
	q.Keyspace, q.KeyspaceId, q.Shard, q.User = k.Name, k.ID, k.Shard(key), protocol.UserOf(ctx)
	response, err := api.Read(ctx, q)
	if err != nil {
		return store.Page{}, protocol.FromStatus(err)
	}
	return protocol.FromPage(response)
}

func (p *Page) viewOfReplica(ctx context.Context, k shard.Keyspace, node, key string) keyView {
	view := keyView{Node: node, Values: []shownValue{}}
	page, err := p.readReplica(ctx, k, node, key)
	if err != nil {
		view.Why = store.AsError(err).Error()
		return view
	}
	view.Answers, view.Vector, view.Revision = true, page.Proof.Vector, page.Revision
	for _, item := range page.Items {
		view.Values, view.Revision, view.Version = showValues(item.Values), item.Revision, item.Version
		for _, s := range item.Siblings {
			view.Siblings = append(view.Siblings, shownSibling{s.Dot, s.Field, showValue(s.Value)})
		}
	}
	return view
}
