package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// storedGroups lists the groups of which this node has, or may have, data. It is stored in the
// engine, so that data of groups that were deleted or moved while the node was down is found.
type storedGroups struct{ space *engine.Space }

const heldKind = 1

func openStoredGroups(e *engine.Engine) storedGroups {
	return storedGroups{e.Space(store.GroupID{}, heldKind)}
}

func heldKey(id store.GroupID) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, id.Keyspace), id.Shard)
}

// note adds a group before any of its data is written. It needs no sync, because a crash keeps a
// prefix of the engine's writes.
func (h storedGroups) note(id store.GroupID) error {
	if _, ok, err := h.space.Get(heldKey(id)); ok || err != nil {
		return err
	}
	b := h.space.Batch()
	b.Set(heldKey(id), nil)
	return b.Commit(false)
}

func (h storedGroups) drop(id store.GroupID) error {
	b := h.space.Batch()
	b.Delete(heldKey(id))
	return b.Commit(false)
}

func (h storedGroups) list() (ids []store.GroupID, err error) {
	view := h.space.View()
	defer view.Close()
	for key := range view.Scan(nil, nil, &err) {
		if len(key) != 12 {
			return nil, fmt.Errorf("node: the list of held groups has a key of %d bytes", len(key))
		}
		ids = append(ids, store.GroupID{Keyspace: binary.BigEndian.Uint64(key), Shard: binary.BigEndian.Uint32(key[8:])})
	}
	return ids, err
}

// forget deletes the data of a group, whose replica must be closed.
func (n *Node) forget(id store.GroupID) error {
	// The engine comes first. Its sync also makes the catalog's record of the deletion durable, and
	// a state without its log could not be opened again.
	if err := n.engine.Drop(id); err != nil {
		return err
	}
	if err := n.memory.drop(id); err != nil {
		return err
	}
	if err := cp.Remove(n.engine, id); err != nil {
		return err
	}
	return n.held.drop(id)
}

// awaitCurrentCatalog returns once the node's copy of the catalog is known to be current.
func (n *Node) awaitCurrentCatalog(ctx context.Context) error {
	for pause := joinPause; !n.refreshCatalog(ctx); pause = min(2*pause, reopenMost) {
		if sleep.For(ctx, pause) != nil {
			return nil
		}
	}
	close(n.heard)
	return nil
}

// sweep deletes, once after each start, the data of groups that were deleted or moved while the
// node was down. The copy of the catalog must be current: after a crash it may be older than the
// data, and lack a new group.
func (g *groups) sweep(t shard.Topology) error {
	ids, err := g.node.held.list()
	if err != nil {
		return err
	}
	wanted := placedHere(t, g.node.cfg.Node)
	for _, id := range ids {
		_, open := g.get(id)
		if _, ok := wanted[id]; ok || open {
			continue
		}
		g.node.cfg.Logger.Info("data of a group that is not placed here any more is dropped", "node", g.node.cfg.Node, "group", id.String())
		if err := g.node.forget(id); err != nil {
			return err
		}
	}
	return nil
}

const hearWait = 3 * time.Second // for the catalog's majority

// refreshCatalog updates the node's copy of the catalog to the state of the majority.
func (n *Node) refreshCatalog(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, hearWait)
	defer cancel()
	page, err := n.system.Read(ctx, store.Query{Key: n.cfg.Node, Level: store.Strong})
	if err != nil {
		return false
	}
	for {
		next := n.catalog.Floor().Next()
		if n.catalog.Topology().Revision >= page.Revision {
			return true
		}
		select {
		case <-next:
		case <-ctx.Done():
			return false
		}
	}
}
