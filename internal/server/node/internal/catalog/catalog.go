// Package catalog provides typed access to the system keyspace that describes a cluster: its nodes,
// its keyspaces, and which nodes hold which group.
//
// A node reads the catalog from its own replica and follows its changes. A node that is cut off
// continues with its last copy. Changes go to the catalog's majority through a [Store]. So a
// failure of the catalog stops changes of the cluster. Reads and writes of data go on, except
// those of sessions that need the [Floor].
package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Keys of the catalog's records.
const (
	nodePrefix     = "node/"
	keyspacePrefix = "keyspace/"
	closedPrefix   = "closed/"
	userPrefix     = "user/"
	rolePrefix     = "role/"
	floorPrefix    = "seen/"
	nextIDKey      = "next-keyspace-id"
	namesKey       = "keyspace-names"
	defaultKey     = "default-keyspace"
	gossipKey      = "gossip-keys"
	signingKey     = "token-signing-key"
	stepKey        = "format"
	statesKey      = "node-states" // is written with each change of a node's state
	pausedKey      = "balancing-paused"
	restoredPrefix = "restored/"
	lastBackupKey  = "last-backup"
)

// Local is this node's replica of the catalog's group.
type Local interface {
	Read(ctx context.Context, q store.Query) (store.Page, error)
	// Changed returns the revision once it is above since.
	Changed(ctx context.Context, since uint64) (uint64, error)
	// ChangesAfter returns the changes after the state that the entry names, and the entry of the
	// current state. It may return Compacted instead.
	ChangesAfter(ctx context.Context, e store.Entry) ([]contract.Change, store.Entry, error)
	Status() contract.Status
}

// Store reads and writes the catalog through its majority. For an absent key Get returns nil and
// revision 0. If a condition does not hold, the error is Conflict.
type Store interface {
	Get(ctx context.Context, key string) (value []byte, revision uint64, err error)
	Put(ctx context.Context, key string, value []byte, cond store.Condition) error
	Delete(ctx context.Context, key string, revision uint64) error
	// Write writes in a session of its own, so that the command has no dependencies.
	Write(ctx context.Context, c store.Command) (store.Result, error)
}

// Catalog reads and changes the catalog. A method without a context answers from this node's replica, which
// may be behind, and changes nothing. Catalog is safe for concurrent use.
type Catalog struct {
	// Clock is the wall clock. New sets it to time.Now, and the caller may replace it before the first use.
	Clock func() time.Time

	local  Local
	remote Store
	view   atomic.Pointer[view]
	synced chan struct{}
}

// New returns a catalog over the node's own replica. Follow fills it.
func New(local Local, remote Store) *Catalog {
	c := &Catalog{Clock: time.Now, local: local, remote: remote, synced: make(chan struct{})}
	c.view.Store(emptyView())
	return c
}

// Follow keeps the view up to date with the local replica until ctx ends.
func (c *Catalog) Follow(ctx context.Context) error {
	for {
		var next *view
		_, err := c.local.Changed(ctx, c.view.Load().Revision)
		if err == nil {
			if next, err = c.advance(ctx); errors.Is(err, store.Compacted) {
				continue // the view that the first page began is gone
			}
		}
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, store.Unavailable) {
				return nil
			}
			return err
		}
		old := c.view.Swap(next)
		if close(old.floor.next); old.next != next.next {
			close(old.next)
		}
	}
}

// Topology returns the nodes, keyspaces and revision that this node knows. The caller adds the name
// of the node. The result is shared and must not be changed.
func (c *Catalog) Topology() shard.Topology { return c.view.Load().Topology }

// Removed reports whether the node was removed from the cluster.
func (c *Catalog) Removed(node string) bool { return slices.Contains(c.view.Load().removed, node) }

// Recorded returns how many nodes the cluster has had, including removed ones.
func (c *Catalog) Recorded() int {
	v := c.view.Load()
	return len(v.Nodes) + len(v.removed)
}

// CountMembers returns the number of nodes that stay in the cluster.
func CountMembers(t shard.Topology) (count int) {
	for _, n := range t.Nodes {
		if n.State == shard.Member {
			count++
		}
	}
	return count
}

// Next returns a channel that is closed at the next change of the catalog. Changes of the floor do not
// close it, although they raise the revision: see AwaitFloor.
func (c *Catalog) Next() <-chan struct{} { return c.view.Load().next }

// Keyspace returns a keyspace by its ID or, if that is 0, by its name. If the local copy does not
// have it, the majority is asked, because only that can say that it does not exist. For an unknown
// ID without a name the error is Unavailable.
func (c *Catalog) Keyspace(ctx context.Context, id uint64, name string) (shard.Keyspace, error) {
	t := c.Topology()
	k, ok := t.KeyspaceByID(id)
	if id == 0 {
		k, ok = t.Keyspace(name)
	}
	if ok {
		return k, nil
	}
	if k, _ := t.Keyspace(name); k.MigratedFrom(id) {
		return shard.Keyspace{}, migrated(name)
	}
	if name == "" {
		return shard.Keyspace{}, cannotAsk(fmt.Sprintf("with id %d", id), nil)
	}
	if quoted := format.Quote(name); quoted != name { // no keyspace can have this name, so nobody is asked
		return shard.Keyspace{}, hint.CreateKeyspace.On(&store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + quoted}, "NAME")
	}
	b, _, err := c.remote.Get(ctx, keyspacePrefix+name)
	switch {
	case err != nil:
		return shard.Keyspace{}, cannotAsk(name, err)
	case b == nil:
		return shard.Keyspace{}, noSuch(name)
	}
	k, err = decodeKeyspace(b)
	if err == nil && id != 0 && k.ID != id {
		e := noSuch(name)
		e.Msg += fmt.Sprintf(" with id %d", id)
		return shard.Keyspace{}, e
	}
	return k, err
}

// Known returns the keyspace with the ID in the node's copy, or nil. The caller must not change it.
func (c *Catalog) Known(id uint64) *shard.Keyspace {
	all := c.view.Load().Keyspaces
	for i := range all {
		if all[i].ID == id {
			return &all[i]
		}
	}
	return nil
}

func noSuch(name string) *store.Error {
	return hint.CreateKeyspace.On(&store.Error{
		Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + name,
	}, name)
}

func cannotAsk(name string, cause error) error {
	return &store.Error{
		Code: store.Unavailable, Keyspace: name, Cause: cause,
		Msg: "this node does not know the keyspace " + name + ", and cannot reach a majority to look it up",
	}
}

const (
	syncWait  = 3 * time.Second        // for the catalog's majority
	syncPause = 200 * time.Millisecond // between the attempts of SyncOnce; it is short because replicas wait
	syncKey   = "sync"                 // has no record: Sync needs only the revision
)

// Sync updates the node's copy of the catalog to the state of the majority. It reports whether it
// has succeeded.
func (c *Catalog) Sync(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, syncWait)
	defer cancel()
	page, err := c.local.Read(ctx, store.Query{Key: syncKey, Level: store.Strong})
	if err != nil {
		return false
	}
	_, ok := c.AwaitFloor(ctx, func(*Floor) bool { return c.Topology().Revision >= page.Revision })
	return ok
}

// SyncOnce calls Sync until it succeeds or ctx ends. A node calls it once, after its start.
func (c *Catalog) SyncOnce(ctx context.Context) error {
	for !c.Sync(ctx) {
		if sleep.For(ctx, syncPause) != nil {
			return nil
		}
	}
	close(c.synced)
	return nil
}

// Synced returns a channel that is closed when SyncOnce has succeeded. Until then the copy may be older
// than the node's other data.
func (c *Catalog) Synced() <-chan struct{} { return c.synced }

// HasLeader reports whether this node knows a leader of the catalog's group.
func (c *Catalog) HasLeader() bool { return c.local.Status().Leader != "" }

// Expelled reports whether a node was removed and has left the catalog's group. Until then it needs its
// rights to learn of the removal.
func (c *Catalog) Expelled(name string) bool {
	return c.Removed(name) && !slices.Contains(c.local.Status().Members, name)
}

// Await calls done now and after each change of the catalog, until it returns true. Await returns false
// if ctx ends first. It ignores changes of the floor.
func (c *Catalog) Await(ctx context.Context, done func() bool) bool {
	for next := c.Next(); !done(); next = c.Next() {
		select {
		case <-next:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// AwaitFloor is like Await, but calls done after every change, and passes it the floor. It also returns
// the last floor that it has passed.
func (c *Catalog) AwaitFloor(ctx context.Context, done func(*Floor) bool) (f *Floor, ok bool) {
	for f = c.Floor(); !done(f); f = c.Floor() {
		select {
		case <-f.next:
		case <-ctx.Done():
			return f, false
		}
	}
	return f, true
}
