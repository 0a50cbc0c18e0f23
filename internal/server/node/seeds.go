package node

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/membership"
)

const (
	seedTimeout = 2 * time.Second // for a seed to say where it is
	seedPause   = time.Second     // between two rounds of questions
)

// findSeeds asks the seeds for their names until the catalog's majority has this node's record. If
// all nodes have moved, the catalog has only old addresses, and can't be changed before a majority
// has found each other.
func (n *Node) findSeeds(ctx context.Context) error {
	for !n.known.Load() {
		var all sync.WaitGroup
		for _, seed := range n.cfg.Join {
			all.Go(func() { n.findSeed(ctx, seed) })
		}
		all.Wait()
		select {
		case <-time.After(seedPause):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// findSeed notes the addresses of the node at a seed's address, if it belongs to this cluster.
func (n *Node) findSeed(ctx context.Context, seed string) {
	ctx, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	cc, err := protocol.Dial(seed, func(ctx context.Context, _ string) (net.Conn, error) { return n.cfg.Network.DialSeed(ctx, seed) })
	if err != nil {
		return
	}
	defer cc.Close()
	s, err := kvpb.NewAdminClient(cc).Status(ctx, &kvpb.StatusRequest{})
	if err != nil || s.GetCluster() != n.id.Cluster || s.GetNode() == n.cfg.Node || s.GetSelf() == nil {
		return
	}
	n.book.noteAddresses(s.GetNode(), s.GetSelf().GetAddr(), s.GetSelf().GetGossip(), s.GetStart())
	n.refresh()
}

// noteMember notes what gossip says of another node, and updates the topology for clients.
func (n *Node) noteMember(m membership.Member) {
	n.book.noteGossip(m)
	said := decodeMeta(m.Meta)
	if err := n.endpoint.Wrote(m.Name, said.start, said.written); err != nil {
		n.cfg.Logger.Warn("what a node wrote to its directory could not be noted", "node", n.cfg.Node, "other", m.Name, "error", err)
	}
	n.refresh()
}
