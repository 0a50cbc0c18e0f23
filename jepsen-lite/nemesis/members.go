package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Members is a cluster that nodes can join and leave.
type Members interface {
	// Add starts one more node and returns its name.
	Add(ctx context.Context, name string) (string, error)
	// Remove removes a node after others have taken over its replicas, and returns the groups that
	// moved. dead is set if the node no longer runs.
	Remove(ctx context.Context, name string, dead bool, progress func(string)) (moved []string, err error)
}

// transfer transfers the leadership of every group of the keyspaces to another member.
func (n *nemesis) transfer(ctx context.Context) fault {
	before := n.view.groups(ctx)
	names := slices.Sorted(maps.Keys(before))
	return fault{
		detail: strings.Join(names, ", "),
		begin: func(ctx context.Context) error {
			if len(before) == 0 {
				return errors.New("no group has a leader")
			}
			for _, name := range names {
				// A member whose log is behind refuses. effect checks whether any transfer
				// succeeded.
				for range transferTries {
					if n.handOver(ctx, before[name]) == nil {
						break
					}
				}
			}
			return nil
		},
		effect: func(ctx context.Context) string {
			for name, now := range n.view.groups(ctx) {
				if was, ok := before[name]; ok && now.Leader != was.Leader {
					return fmt.Sprintf("%s went from %s to %s", name, was.Leader, now.Leader)
				}
			}
			return ""
		},
		heal: func(ctx context.Context) error {
			if len(n.view.groups(ctx)) < len(before) {
				return unhealed("a group has no leader")
			}
			return nil
		},
	}
}

// transferTries is the number of attempts to transfer the leadership of a group.
const transferTries = 3

func (n *nemesis) handOver(ctx context.Context, g ledGroup) error {
	to := slices.DeleteFunc(slices.Clone(g.Members), func(m string) bool { return m == g.Leader })
	if len(to) == 0 {
		return errors.New("the group has one member")
	}
	request := &kvpb.TransferLeaderRequest{Keyspace: g.keyspace, Shard: g.Shard, To: to[n.dice.rng.IntN(len(to))]}
	_, err := clusterstate.Call(ctx, n.cluster, g.Leader, 4*statusTimeout, kvpb.AdminClient.TransferLeader, request)
	return err
}

// membership replaces a node: a new one joins and takes over its replicas, and then it leaves. The
// heal only verifies that all nodes are ready.
func (n *nemesis) membership(node string) fault {
	var added string
	var moved []string
	return fault{
		detail: "a new node in place of " + node,
		begin: func(ctx context.Context) (err error) {
			moved, err = n.replace(ctx, &added, node, false)
			return err
		},
		effect: func(context.Context) string { return tookOver(added, moved, node) },
		heal: func(ctx context.Context) error {
			n.view.refresh()
			return n.view.allReady(ctx, n.view.nodes)
		},
	}
}

// replace adds a node and then removes another. added is the name of the new node; if an earlier
// attempt has set it, no second one is added.
func (n *nemesis) replace(ctx context.Context, added *string, node string, dead bool) (moved []string, err error) {
	members := n.cluster.(Members)
	ctx, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	if *added == "" {
		if *added, err = members.Add(ctx, ""); err != nil {
			return nil, err
		}
	}
	if dead {
		n.setbacks().NoteDead(ctx, node)
	}
	moved, err = members.Remove(ctx, node, dead, nil)
	n.view.refresh()
	return moved, err
}

func tookOver(added string, moved []string, from string) string {
	if len(moved) == 0 {
		return ""
	}
	return fmt.Sprintf("%s took over %s from %s", added, strings.Join(moved, ", "), from)
}

// wipe kills a node and destroys its disk, with all data that no other node has. A new node with
// another name takes its place, and the dead one is removed from the cluster.
func (n *nemesis) wipe(node string) fault {
	f, dies := n.membership(node), n.kill([]string{node})
	var added string
	var moved []string
	silent := ""
	f.detail = node + " and its disk, replaced by a new node"
	f.begin = func(ctx context.Context) (err error) {
		if err := dies.begin(ctx); err != nil {
			return err
		}
		silent = dies.effect(ctx)
		moved, err = n.replace(ctx, &added, node, true)
		return err
	}
	f.effect = func(context.Context) string {
		if silent == "" || len(moved) == 0 {
			return ""
		}
		return silent + "; " + tookOver(added, moved, node)
	}
	whole := f.heal
	f.heal = func(ctx context.Context) error {
		if slices.Contains(n.cluster.Nodes(), node) { // it was not replaced
			return dies.heal(ctx)
		}
		return whole(ctx)
	}
	return f
}
