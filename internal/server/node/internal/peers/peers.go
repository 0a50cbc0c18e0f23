// Package peers finds the other nodes of a cluster: [Book] holds their addresses, [Client] asks for
// their status, and [Links] finds those that cannot be reached.
package peers

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// Book is the address book of the nodes. What a node says of itself takes precedence over the
// catalog. A wrong address costs only a dial, because a node refuses connections that are meant for
// another.
type Book struct {
	// Met returns what the node said when it connected, as link.Endpoint.Met does.
	Met func(name string) (addr string, start uint64, ok bool)
	// NamesOnly makes Learn ignore addresses. In a copy of a cluster, the stored ones lead to the original.
	NamesOnly bool

	mu    sync.Mutex
	addrs map[string]address
}

// address is where a node can be reached.
type address struct {
	addr, gossip string
	said         bool   // the node says so itself
	start        uint64 // at which it said so; 0 if that is not known
}

// NewBook returns an empty book.
func NewBook() *Book {
	return &Book{
		addrs: make(map[string]address),
		Met:   func(string) (string, uint64, bool) { return "", 0, false },
	}
}

// Learn adds the addresses from the catalog for nodes that have not said any themselves.
func (b *Book) Learn(nodes []shard.Node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range nodes {
		if b.NamesOnly {
			n.Addr, n.Gossip = "", ""
		}
		if !b.addrs[n.Name].said {
			b.addrs[n.Name] = address{addr: n.Addr, gossip: n.Gossip}
		}
	}
}

// Note notes the addresses that a node has sent, unless it has sent others at a later start.
func (b *Book) Note(name, addr, gossip string, start uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if start >= b.addrs[name].start {
		b.addrs[name] = address{addr: addr, gossip: gossip, said: true, start: start}
	}
}

// NoteGossip notes the addresses from gossip, even if they are of an earlier start: the later process
// may have been refused as a copy (see link.DuplicateNode).
func (b *Book) NoteGossip(m membership.Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addrs[m.Name] = address{addr: m.Addr, gossip: m.Gossip, said: true, start: DecodeMeta(m.Meta).Start}
}

// Forget removes nodes that have left the cluster.
func (b *Book) Forget(out func(name string) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.addrs, func(name string, _ address) bool { return out(name) })
}

// Resolve returns the newest addresses of a node.
func (b *Book) Resolve(name string) (addr, gossip string, ok bool) {
	met, start, connected := b.Met(name)
	b.mu.Lock()
	defer b.mu.Unlock()
	a, ok := b.addrs[name]
	if connected && start > a.start && (a.start > 0 || !a.said) {
		return met, a.gossip, true
	}
	return a.addr, a.gossip, ok
}

// Correct returns the nodes with the addresses that this node uses.
func (b *Book) Correct(nodes []shard.Node) []shard.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		if addr, gossip, ok := b.Resolve(nodes[i].Name); ok || b.NamesOnly {
			nodes[i].Addr, nodes[i].Gossip = addr, gossip
		}
		if nodes[i].Addr == "" {
			nodes[i].Admin = ""
		}
	}
	return nodes
}

// Names returns the nodes in the book, in no order.
func (b *Book) Names() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.addrs))
}

// Meta is what gossip carries of a node besides its addresses.
type Meta struct {
	Start   uint64 // the number of its start
	Written uint64 // the last number that it wrote to its directory
}

// Encode returns m as gossip carries it.
func (m Meta) Encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.Start), m.Written)
}

// DecodeMeta returns zeros if the data is missing.
func DecodeMeta(b []byte) Meta {
	if len(b) < 16 {
		return Meta{}
	}
	return Meta{Start: binary.BigEndian.Uint64(b), Written: binary.BigEndian.Uint64(b[8:])}
}

// Timeout is how long a node has to answer at all.
const Timeout = 500 * time.Millisecond

// Client asks nodes for their status.
type Client struct {
	Node  string                      // the name of this node
	Local func() *kvpb.StatusResponse // returns the status of this node
	Admin func(node string) (kvpb.AdminClient, error)
	// GroupSizes makes other nodes add the sizes of their replicas.
	GroupSizes bool
	// Slack is added to Timeout.
	Slack time.Duration
}

// Status returns the status of a node, or nil if it does not answer. This node always answers.
func (c Client) Status(ctx context.Context, name string) *kvpb.StatusResponse {
	if name == c.Node {
		return c.Local()
	}
	return c.Call(ctx, name)
}

// Call is like Status, but also asks this node over its link.
func (c Client) Call(ctx context.Context, name string) *kvpb.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, Timeout+c.Slack)
	defer cancel()
	admin, err := c.Admin(name)
	if err != nil {
		return nil
	}
	s, _ := admin.Status(ctx, &kvpb.StatusRequest{GroupSizes: c.GroupSizes}) // nil after an error
	return s
}

// Answers reports whether a node answers.
func (c Client) Answers(ctx context.Context, name string) bool { return c.Status(ctx, name) != nil }

// Statuses requests the status of nodes, all at the same time. Nodes that do not answer are
// missing in the result.
func (c Client) Statuses(ctx context.Context, names []string) map[string]*kvpb.StatusResponse {
	type answer struct {
		name   string
		status *kvpb.StatusResponse
	}
	answers := make(chan answer, len(names))
	for _, name := range names {
		go func() { answers <- answer{name, c.Status(ctx, name)} }()
	}
	all := make(map[string]*kvpb.StatusResponse)
	for range names {
		if a := <-answers; a.status != nil {
			all[a.name] = a.status
		}
	}
	return all
}

// ReplicaOf returns the status of a group's replica on the node with status s, or nil if it has none or s
// is nil.
func ReplicaOf(s *kvpb.StatusResponse, id store.GroupID) *kvpb.ReplicaStatus {
	name := id.String()
	for _, r := range s.GetReplicas() {
		if r.GetGroup() == name {
			return r
		}
	}
	return nil
}
