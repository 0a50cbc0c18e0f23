package nemesis

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// torn kills nodes in the middle of a write, so that their logs end with an incomplete record. All
// acknowledged writes come before it, and the nodes must still have them.
func (n *nemesis) torn(nodes []string) fault {
	f := n.kill(nodes)
	silent, tears := f.effect, []string{}
	kill := f.begin
	f.begin = func(ctx context.Context) error {
		if err := kill(ctx); err != nil {
			return err
		}
		return forEachNode(nodes, func(node string) error {
			where, err := n.cluster.(Disks).Damage(node, engine.Tear(n.dice.rng))
			tears = append(tears, where)
			return err
		})
	}
	f.effect = func(ctx context.Context) string {
		seen := silent(ctx)
		if seen == "" || len(tears) < len(nodes) {
			return ""
		}
		return seen + ", with " + strings.Join(tears, ", ")
	}
	return f
}

// corrupt flips bits on the disk of a node while it is down. The node must detect them when it
// starts or when it reads them, and end instead of serving them. Then a new node replaces it, as
// after any loss of a disk.
func (n *nemesis) corrupt(node string, hold time.Duration) fault {
	disks, killed, found := n.cluster.(Disks), n.kill([]string{node}), ""
	var where, added string
	// find records that the node ended because of corrupt data, if err has the code Corrupt.
	find := func(err error) {
		if errors.Is(err, store.Corrupt) {
			found = fmt.Sprintf("%s found %s and exited", node, where)
		}
	}
	return fault{
		detail: node,
		begin: func(ctx context.Context) (err error) {
			if err = killed.begin(ctx); err != nil {
				return err
			}
			if where, err = disks.Damage(node, n.dice.orCatalogLog(engine.Rot(n.dice.rng), n.dice.rotBoltMeta)); err != nil {
				return err
			}
			starting, cancel := context.WithTimeout(ctx, hold/2)
			defer cancel()
			find(n.cluster.Restart(starting, node))
			return nil
		},
		effect: func(ctx context.Context) string {
			if found == "" {
				n.view.readAll(ctx, node)
				find(disks.Ended(node))
			}
			return found
		},
		heal: func(ctx context.Context) error { return n.replaceDamaged(ctx, &added, node) },
	}
}

// orCatalogLog returns a damage that hits the Raft log of the catalog in one of three cases, if that log
// has a file of its own. Otherwise it is ofEngine.
func (d dice) orCatalogLog(ofEngine engine.Damage, ofFile func(name string) engine.Damage) engine.Damage {
	return func(disk vfs.FS, dir string) (string, error) {
		names, err := disk.List(dir)
		if err != nil {
			return "", err
		}
		slices.Sort(names)
		i := slices.IndexFunc(names, func(name string) bool { return isBoltFile(disk, disk.PathJoin(dir, name)) })
		if i >= 0 && d.rng.IntN(3) == 0 {
			return ofFile(names[i])(disk, dir)
		}
		return ofEngine(disk, dir)
	}
}

// The first meta page of a bbolt file follows a page header and begins with a magic number.
const (
	boltPageHeader = 16
	boltMetaLength = 64
	boltMagic      = 0xED0CDAED
)

// isBoltFile reports whether a file is a bbolt database. By default only the catalog's log is one.
func isBoltFile(disk vfs.FS, path string) bool {
	if info, err := disk.Stat(path); err != nil || info.Size() < boltPageHeader+boltMetaLength {
		return false // also skips the engine's lock file, whose lock a Close could release
	}
	f, err := disk.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	var magic [4]byte
	_, err = f.ReadAt(magic[:], boltPageHeader)
	return err == nil && binary.NativeEndian.Uint32(magic[:]) == boltMagic
}

// rotBoltMeta flips a bit in the first meta page of a bbolt file. Damage to other pages has no effect if
// they are free.
func (d dice) rotBoltMeta(name string) engine.Damage {
	return engine.RotFile(name, boltPageHeader+d.rng.Int64N(boltMetaLength))
}

// replaceDamaged replaces a node whose disk is damaged, as replace does, and verifies that all are ready.
func (n *nemesis) replaceDamaged(ctx context.Context, added *string, node string) error {
	if slices.Contains(n.cluster.Nodes(), node) {
		_ = n.cluster.Kill(ctx, node) // it has already ended if it found the damage
		if _, err := n.replace(ctx, added, node, true); err != nil {
			return err
		}
	}
	n.view.refresh()
	return n.view.allReady(ctx, n.view.nodes)
}

// stopper is a cluster that can shut a node down cleanly.
type stopper interface {
	Stop(ctx context.Context, name string) error
}

// logLost cuts the cluster so that the node and half of the others acknowledge writes. Then it deletes or
// empties the log of the node, or deletes its database, and connects the node to the other half. The node must refuse to start.
func (n *nemesis) logLost(node string, hold time.Duration) fault {
	first, second := n.view.quorums(node)
	end, damage := n.cluster.Kill, engine.Damage(engine.DeleteLogs)
	// A shorter log is certain to be noticed only after a clean shutdown.
	if s, ok := n.cluster.(stopper); ok && n.dice.rng.IntN(2) == 0 {
		end, damage = s.Stop, engine.EmptyLog
	}
	if n.dice.rng.IntN(3) == 0 {
		damage = engine.DeleteDatabase
	}
	var refused, added string
	return fault{
		detail: fmt.Sprintf("%s without its log, beside %s", node, strings.Join(second, ",")),
		begin: func(ctx context.Context) error {
			if err := n.cluster.SetFaults(ctx, n.view.isolateWith(node, first)); err != nil {
				return err
			}
			if err := errors.Join(sleep.For(ctx, hold/2), end(ctx, node)); err != nil {
				return err
			}
			where, err := n.cluster.(Disks).Damage(node, n.dice.orCatalogLog(damage, engine.DeleteFile))
			if err = errors.Join(err, n.cluster.SetFaults(ctx, n.view.isolateWith(node, second))); err != nil {
				return err
			}
			starting, cancel := context.WithTimeout(ctx, hold)
			defer cancel()
			if errors.Is(n.cluster.Restart(starting, node), store.Corrupt) {
				refused = fmt.Sprintf("%s missed %s and did not start", node, where)
			}
			return nil
		},
		effect: func(context.Context) string { return refused },
		heal: func(ctx context.Context) error {
			if err := n.cluster.SetFaults(ctx, nil); err != nil {
				return err
			}
			return n.replaceDamaged(ctx, &added, node)
		},
	}
}

// readAll makes a node read all its data of the keyspaces. It ignores errors: the node itself must
// notice corrupt data.
func (v *view) readAll(ctx context.Context, node string) {
	for _, r := range v.status(ctx, node).GetReplicas() {
		id, err := store.ParseGroupID(r.GetGroup())
		if err != nil || !slices.Contains(v.keyspaces, r.GetKeyspace()) {
			continue
		}
		for from := ""; ; {
			request := &kvpb.DumpRequest{KeyspaceId: id.Keyspace, Shard: id.Shard, From: from}
			page, _ := clusterstate.Call(ctx, v.cluster, node, statusTimeout, kvpb.AdminClient.Dump, request)
			if from = page.GetNext(); from == "" { // also after an error
				break
			}
		}
	}
}
