package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Mounts is a cluster whose nodes can be started on other disks than their own.
type Mounts interface {
	// Unmount replaces the disk of a node that is down by an empty one.
	Unmount(name string) error
	// Mount gives a node that is down its own disk back.
	Mount(name string) error
	// Backup copies the disk of a running node. MountBackup replaces the disk of a node that is
	// down by this copy.
	Backup(name string) error
	MountBackup(name string) error
	// StartAlone starts a node that is down without the address of any other node. It does not wait
	// until the node is ready.
	StartAlone(ctx context.Context, name string) error
}

// Clones is a cluster that can run two processes of one node.
type Clones interface {
	// FailOver makes a running node hang, and leaves it down with a copy of its disk. resume lets the
	// original process run until it exits or ctx ends, and returns the error with which it has exited.
	FailOver(name string) (resume func(ctx context.Context) error, err error)
}

// exchangeTime is how long a node may communicate with the nodes that it reaches before the next
// change of links.
const exchangeTime = time.Second

// unmounted starts a node on an empty directory, as if its disk were not mounted, so that it
// bootstraps a new cluster under its old name and address. Half of the other nodes need it for a
// majority, and must not accept its votes. Then the node gets its disk back and goes on with the
// other half. With certificates the new cluster has the ID of the old one, and the node may end.
func (n *nemesis) unmounted(node string) fault {
	mounts := n.cluster.(Mounts)
	first, second := n.view.quorums(node)
	back := false
	return fault{
		detail: fmt.Sprintf("%s without its disk, beside %s", node, strings.Join(first, ",")),
		begin: func(ctx context.Context) error {
			if err := n.cluster.Kill(ctx, node); err != nil {
				return err
			}
			if err := mounts.Unmount(node); err != nil {
				return err
			}
			if err := mounts.StartAlone(ctx, node); err != nil {
				return err
			}
			if err := sleep.For(ctx, exchangeTime); err != nil { // so that the leaders reach it
				return err
			}
			return n.cluster.SetFaults(ctx, n.view.isolateWith(node, first))
		},
		effect: func(ctx context.Context) string {
			if disks, ok := n.cluster.(Disks); ok && errors.Is(disks.Ended(node), store.Denied) {
				return node + " was refused"
			}
			own, theirs := n.view.status(ctx, node), n.view.status(ctx, first[0])
			if own.GetCluster() == "" || theirs.GetCluster() == "" || own.GetCluster() == theirs.GetCluster() && !aloneInCatalog(own) {
				return ""
			}
			return fmt.Sprintf("%s started cluster %.8s", node, own.GetCluster())
		},
		heal: func(ctx context.Context) error {
			if !back {
				_ = n.cluster.Kill(ctx, node) // it may have ended by itself
				if err := mounts.Mount(node); err != nil {
					return err
				}
				back = true
				if err := n.cluster.SetFaults(ctx, n.view.isolateWith(node, second)); err != nil {
					return err
				}
			}
			return n.rejoin(ctx, node)
		},
	}
}

// aloneInCatalog reports whether a node takes itself for the only member of the catalog's group.
func aloneInCatalog(s *kvpb.StatusResponse) bool {
	return slices.ContainsFunc(s.GetReplicas(), func(r *kvpb.ReplicaStatus) bool {
		return r.GetKeyspace() == contract.CatalogName && len(r.GetMembers()) == 1
	})
}

// backup starts a node on an old copy of its disk. The copy lacks what the node has since
// acknowledged together with half of the others. The other half needs the node for a majority, and
// must refuse it. Then the node gets its own disk back.
func (n *nemesis) backup(node string, hold time.Duration) fault {
	mounts := n.cluster.(Mounts)
	first, second := n.view.quorums(node)
	refused, back := "", false
	return fault{
		detail: fmt.Sprintf("%s on an old copy of its disk, beside %s", node, strings.Join(second, ",")),
		begin: func(ctx context.Context) error {
			if err := mounts.Backup(node); err != nil {
				return err
			}
			if err := n.restartBeside(ctx, node, first, hold/2); err != nil {
				return err
			}
			if err := n.cluster.Kill(ctx, node); err != nil {
				return err
			}
			if err := mounts.MountBackup(node); err != nil {
				return err
			}
			if err := n.cluster.SetFaults(ctx, n.view.isolateWith(node, second)); err != nil {
				return err
			}
			starting, cancel := context.WithTimeout(ctx, hold/2)
			defer cancel()
			for range 2 { // as a service manager does
				if !errors.Is(n.cluster.Restart(starting, node), store.Denied) {
					return nil
				}
			}
			refused = node + " was refused twice"
			return nil
		},
		effect: func(context.Context) string { return refused },
		heal: func(ctx context.Context) error {
			if !back {
				_ = n.cluster.Kill(ctx, node) // it has already ended if it was refused
				if err := mounts.Mount(node); err != nil {
					return err
				}
				back = true
			}
			return n.rejoin(ctx, node)
		},
	}
}

// clone replaces a hung node by a copy of its disk, which acknowledges writes together with half of the others.
// Then the original wakes up. The other half needs the node for a majority, and must fence the original.
func (n *nemesis) clone(node string, hold time.Duration) fault {
	first, second := n.view.quorums(node)
	fenced := ""
	return fault{
		detail: fmt.Sprintf("%s fails over to a copy, and the original wakes up beside %s", node, strings.Join(second, ",")),
		begin: func(ctx context.Context) error {
			resume, err := n.cluster.(Clones).FailOver(node)
			if err != nil {
				return err
			}
			if err := n.restartBeside(ctx, node, first, hold/2); err != nil {
				return err
			}
			if err := n.cluster.SetFaults(ctx, n.view.isolateWith(node, second)); err != nil {
				return err
			}
			awake, cancel := context.WithTimeout(ctx, hold)
			defer cancel()
			if errors.Is(resume(awake), store.Denied) {
				fenced = "the original of " + node + " was fenced"
			}
			return nil
		},
		effect: func(context.Context) string { return fenced },
		heal:   func(ctx context.Context) error { return n.rejoin(ctx, node) },
	}
}

// restartBeside restarts a node, lets all nodes connect to the new process, and then isolates it with some of them
// for a while.
func (n *nemesis) restartBeside(ctx context.Context, node string, others []string, hold time.Duration) error {
	if err := n.cluster.Restart(ctx, node); err != nil {
		return err
	}
	if err := sleep.For(ctx, exchangeTime); err != nil {
		return err
	}
	return n.runPhases(ctx, phase{n.view.isolateWith(node, others), hold})
}

// rejoin starts a node again if it does not answer, lets it serve with the nodes that it reaches,
// and heals all links.
func (n *nemesis) rejoin(ctx context.Context, node string) error {
	if n.view.status(ctx, node) == nil {
		if err := n.cluster.Restart(ctx, node); err != nil {
			return err
		}
		if err := sleep.For(ctx, exchangeTime); err != nil {
			return err
		}
	}
	if err := n.cluster.SetFaults(ctx, nil); err != nil {
		return err
	}
	if err := n.view.ready(ctx, node); err != nil {
		return err
	}
	return n.view.verifyLinks(ctx)
}
