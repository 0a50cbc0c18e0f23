package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/store"
)

// Health returns the health of the node. It never waits.
func (n *Node) Health() gateway.Health {
	h := gateway.Health{Node: n.cfg.Node, Draining: n.draining.Load(), Reasons: []string{}, Groups: []gateway.GroupHealth{}}
	if !n.joined.Load() {
		h.Reasons = append(h.Reasons, "this node belongs to no cluster yet")
		return h
	}
	h.Cluster = n.id.Cluster
	if n.ending.Load() {
		h.Reasons = append(h.Reasons, "this node is stopping")
	}
	if n.engine.Err() != nil {
		h.Reasons = append(h.Reasons, "the storage of this node has failed, and it ends")
	}
	h.Reasons = append(h.Reasons, n.reasons()...)
	h.Ready = len(h.Reasons) == 0
	h.Reasons = append(h.Reasons, n.refusedClusters()...) // a node serves beside them
	h.Reasons = append(h.Reasons, n.certWarnings()...)
	h.Reasons = append(h.Reasons, n.gossipWarnings()...)
	h.Reasons = append(h.Reasons, n.rightsWarnings()...)
	for _, g := range n.placed() {
		h.Groups = append(h.Groups, gateway.GroupHealth{
			Group: g.status.Group.String(), Keyspace: g.keyspace, Mode: g.status.Mode.String(),
			Ready: g.lacks() == "", Role: g.status.Role, Leader: g.status.Leader, Detail: g.detail(),
		})
	}
	return h
}

// placedGroup is a group of which the node has, or should have, a replica.
type placedGroup struct {
	keyspace string
	status   store.Status
	closed   string // why no replica is open; "" if one is
	unneeded bool   // nobody relies on this replica: it is on its way in, or out
}

// name returns the name of the keyspace and the number of the group.
func (g placedGroup) name() string {
	return fmt.Sprintf("%s group %v", strings.TrimPrefix(g.keyspace, "_"), g.status.Group)
}

// lacks returns why a replica does not serve; "" if it does.
func (g placedGroup) lacks() string {
	switch {
	case g.closed != "":
		return fmt.Sprintf("%s %s", g.name(), g.closed)
	case !g.status.Ready:
		return fmt.Sprintf("%s: %s", g.name(), g.status.Detail)
	case g.status.Mode == store.CP && g.status.Leader == "":
		return g.name() + " has no leader"
	}
	return ""
}

// detail is lacks without the name of the group. For a replica that serves it returns its remarks.
func (g placedGroup) detail() string {
	if g.closed != "" {
		return g.closed
	}
	return g.status.Detail
}

// placed returns the catalog's group and the groups that the catalog places on this node.
func (n *Node) placed() []placedGroup {
	all := []placedGroup{{keyspace: store.CatalogName, status: n.system.Status()}}
	for id, k := range placedHere(n.catalog.Topology(), n.cfg.Node) {
		m := k.Move(id.Shard)
		g := placedGroup{
			keyspace: k.Name, status: store.Status{Group: id, Mode: k.Mode},
			unneeded: slices.Contains(m.Joining, n.cfg.Node) || slices.Contains(m.Leaving, n.cfg.Node),
		}
		if run, ok := n.groups.get(id); !ok {
			g.closed = "is not open yet"
		} else if r, ok := run.replica(); ok {
			g.status = r.Status()
		} else {
			g.closed = fmt.Sprintf("is not open: %v", *run.failed.Load())
		}
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b placedGroup) int { return compareIDs(a.status.Group, b.status.Group) })
	return all
}

// reasons returns why the node is not ready; nothing if it is.
func (n *Node) reasons() []string {
	var why []string
	if _, ok := n.catalog.Topology().ByName(n.cfg.Node); !ok {
		why = append(why, "the catalog does not name this node yet")
	}
	if !n.known.Load() {
		why = append(why, "the catalog's majority has not confirmed this node yet")
	}
	if left, ok := n.certLeft(); ok && left <= 0 {
		why = append(why, "the certificate has ended, so no client or node can connect")
	}
	if n.misplaced() {
		why = append(why, "this node has started a new cluster on an empty directory, and another cluster misses it")
	}
	if had := n.catalog.Recorded(); had < n.cfg.Expect {
		why = append(why, fmt.Sprintf("the cluster has %d of %d nodes", had, n.cfg.Expect))
	}
	for _, g := range n.placed() {
		if lacks := g.lacks(); lacks != "" && !g.unneeded {
			why = append(why, lacks)
		}
	}
	slices.Sort(why)
	return why
}
