package localcluster

import (
	"net/http"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Node is a *node.Node that runs in this process. It is an interface to shorten builds: Go would compile the
// server's generic types again in every package that can reach them through a field or a method of Memory.
type Node interface {
	Ready() <-chan struct{}
	Metrics() http.Handler
	Topology() shard.Topology
	DefaultKeyspace() string
	CatalogMembers() []string
	Replicas() []*kvpb.ReplicaStatus
	Peek(keyspace, key string) ([]store.Item, error)
	Inspect(keyspace, key string) (*kvpb.InspectResponse, error)
}

// The methods of this file look at the nodes directly. They send no message and do not wait.

// Tap returns the tap to which the nodes report. It can observe the operations of the clients that Client
// returns.
func (m *Memory) Tap() *tap.Tap { return &m.tap }

// Replicas returns the state of a node's replicas, except that of the catalog. up is false if the node does not run.
func (m *Memory) Replicas(name string) (list []*kvpb.ReplicaStatus, up bool) {
	r, err := m.get(name)
	if err != nil || r.ended() {
		return nil, false
	}
	return r.node.Replicas(), true
}

// Node returns a node that was started and not stopped.
func (m *Memory) Node(name string) (Node, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return r.node, nil
}

// CatalogMembers returns the members of the catalog's group that a node knows, or nil if the node does not run.
func (m *Memory) CatalogMembers(name string) []string {
	r, err := m.get(name)
	if err != nil || r.ended() {
		return nil
	}
	return r.node.CatalogMembers()
}

// Topology returns the topology that a node knows. It is empty if the node does not run.
func (m *Memory) Topology(name string) shard.Topology {
	r, err := m.get(name)
	if err != nil || r.ended() {
		return shard.Topology{}
	}
	return r.node.Topology()
}

// Peek returns the item of a key in the replica of a node, as node.Node.Peek does.
func (m *Memory) Peek(name, keyspace, key string) ([]store.Item, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return r.node.Peek(keyspace, key)
}

// GroupOf returns the group of a key. known is false if no running node knows the keyspace.
func (m *Memory) GroupOf(keyspace, key string) (_ store.GroupID, known bool) {
	for _, name := range m.Nodes() {
		if r, err := m.get(name); err == nil && !r.ended() {
			if k, ok := r.node.Topology().Keyspace(keyspace); ok {
				return k.Group(key), true
			}
		}
	}
	return store.GroupID{}, false
}

// Inspect describes a node's replica of the group of a key, as node.Node.Inspect does.
func (m *Memory) Inspect(name, keyspace, key string) (*kvpb.InspectResponse, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return r.node.Inspect(keyspace, key)
}

// Links returns the link rules in force, and the latency of a link to which none applies.
func (m *Memory) Links() (rules []link.Rule, latency time.Duration) {
	return m.net.Rules().List(), m.cfg.Latency
}

// Usage returns the dials and bytes of the links that match, as link.Network.Usage does.
func (m *Memory) Usage(match func(from, to string, kind link.Kind) bool) link.Usage {
	return m.net.Usage(match)
}

// Connections returns the number of open connections of a node, or 0 if it does not run.
func (m *Memory) Connections(name string) int {
	r, err := m.get(name)
	if err != nil {
		return 0
	}
	return r.endpoint.Connections()
}
