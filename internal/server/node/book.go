package node

import (
	"maps"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/membership"
)

// book is the address book of the nodes. What a node says of itself takes precedence over the
// catalog. A wrong address costs only a dial, because a node refuses connections that are meant for
// another.
type book struct {
	// met returns what the node said when it connected, as link.Endpoint.Met does.
	met func(name string) (addr string, start uint64, ok bool)

	mu    sync.Mutex
	addrs map[string]address
}

// address is where a node can be reached.
type address struct {
	addr, gossip string
	said         bool   // the node says so itself
	start        uint64 // at which it said so; 0 if that is not known
}

func newBook() *book {
	return &book{
		addrs: make(map[string]address),
		met:   func(string) (string, uint64, bool) { return "", 0, false },
	}
}

// learn adds the addresses from the catalog for nodes that have not said any themselves.
func (b *book) learn(nodes []shard.Node) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range nodes {
		if !b.addrs[n.Name].said {
			b.addrs[n.Name] = address{addr: n.Addr, gossip: n.Gossip}
		}
	}
}

// noteAddresses notes the addresses that a node has sent, unless it has sent others at a later start.
func (b *book) noteAddresses(name, addr, gossip string, start uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if start >= b.addrs[name].start {
		b.addrs[name] = address{addr: addr, gossip: gossip, said: true, start: start}
	}
}

// heard notes the addresses from gossip, even if they are of an earlier start: the later process
// may have been refused as a copy (see link.DuplicateNode).
func (b *book) noteGossip(m membership.Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addrs[m.Name] = address{addr: m.Addr, gossip: m.Gossip, said: true, start: decodeMeta(m.Meta).start}
}

// forget removes nodes that have left the cluster.
func (b *book) forget(out func(name string) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.addrs, func(name string, _ address) bool { return out(name) })
}

func (b *book) resolve(name string) (addr, gossip string, ok bool) {
	met, start, connected := b.met(name)
	b.mu.Lock()
	defer b.mu.Unlock()
	a, ok := b.addrs[name]
	if connected && start > a.start && (a.start > 0 || !a.said) {
		return met, a.gossip, true
	}
	return a.addr, a.gossip, ok
}

// correct returns the nodes with the addresses that this node uses.
func (b *book) correct(nodes []shard.Node) []shard.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		if addr, gossip, ok := b.resolve(nodes[i].Name); ok {
			nodes[i].Addr, nodes[i].Gossip = addr, gossip
		}
	}
	return nodes
}

func (b *book) names() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := make([]string, 0, len(b.addrs))
	for name := range b.addrs {
		names = append(names, name)
	}
	return names
}
