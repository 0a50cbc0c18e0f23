// Package catalog provides typed access to the system keyspace that describes a cluster: its nodes,
// its keyspaces, and which nodes hold which group.
//
// A node reads the catalog from its own replica and follows its changes. A node that is cut off
// continues with its last copy. Changes go to the catalog's majority through a [Store]. So a
// failure of the catalog stops changes of the cluster. Reads and writes of data go on, except
// those of sessions that need the [Floor].
package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

// Keys of the catalog's records.
const (
	nodePrefix     = "node/"
	keyspacePrefix = "keyspace/"
	closedPrefix   = "closed/"
	afterClosed    = "closed0" // the first key after those with closedPrefix
	userPrefix     = "user/"
	rolePrefix     = "role/"
	floorPrefix    = "seen/"
	readerPrefix   = "floor-reader/"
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
	ChangesAfter(ctx context.Context, e store.Entry) ([]store.Change, store.Entry, error)
	Status() store.Status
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

// view is one state of the catalog.
type view struct {
	shard.Topology
	removed []string // names of the nodes that are out
	closed  map[store.GroupID][]Closure
	users   []auth.User
	roles   []auth.Role
	access  *auth.Table // of users and roles
	gossip  GossipKeys
	signing *token.SigningKey
	step    clusterversion.Step   // of which Topology.Version is the version
	paused  bool                  // balancing is paused
	readers []string              // nodes with a record for release 0.3.0: see MirrorVersion
	backup  time.Time             // when the last recorded backup began; zero without a record
	gates   map[uint64]logpb.Gate // by keyspace
	floor   *Floor
	next    chan struct{} // closed when there is a newer view that differs in more than the floor

	defaultName string // as recorded: see DefaultKeyspace
}

// New returns a catalog over the node's own replica. Follow fills it.
func New(local Local, remote Store) *Catalog {
	c := &Catalog{Clock: time.Now, local: local, remote: remote, synced: make(chan struct{})}
	c.view.Store(&view{
		next: make(chan struct{}), step: clusterversion.First.Step(),
		access: auth.NewTable(nil, nil), floor: newFloor(nil, nil, token.Deps{}),
	})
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

// advance returns the current view. Closures and the floor change often, and there may be many closures, so it applies
// their changes instead of reading them again.
func (c *Catalog) advance(ctx context.Context) (*view, error) {
	old := c.view.Load()
	if old.Revision == 0 {
		return load(ctx, c.local.Read, store.Query{})
	}
	v := *old
	changes, current, err := c.local.ChangesAfter(ctx, old.floor.state())
	switch {
	case err != nil:
		return load(ctx, c.local.Read, store.Query{})
	case !onlyUnder(changes, floorPrefix, closedPrefix):
		return c.reload(ctx, old)
	case !onlyUnder(changes, floorPrefix):
		v.next = make(chan struct{})
		if v.closed, err = applyToClosures(v.closed, changes); err != nil {
			return nil, err
		}
	}
	if v.floor, err = v.floor.apply(changes, current); err != nil {
		return nil, err
	}
	v.Revision = v.floor.at.Revision
	return &v, nil
}

// onlyUnder reports whether each changed key has one of the prefixes.
func onlyUnder(changes []store.Change, prefixes ...string) bool {
	for _, c := range changes {
		for _, e := range c.Events {
			if !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(e.Key, prefix) }) {
				return false
			}
		}
	}
	return true
}

// reload reads all records except closures, which it derives from those of the old view.
func (c *Catalog) reload(ctx context.Context, old *view) (*view, error) {
	v, err := load(ctx, c.local.Read, store.Query{Key: afterClosed}, store.Query{To: closedPrefix})
	if err != nil {
		return nil, err
	}
	changes, _, err := c.local.ChangesAfter(ctx, old.floor.state())
	if err != nil {
		return load(ctx, c.local.Read, store.Query{})
	}
	// A later closure may belong to a keyspace that v lacks, and would be taken for that of a deleted one.
	changes = slices.DeleteFunc(changes, func(c store.Change) bool { return c.Revision > v.Revision })
	v.closed, err = applyToClosures(old.closed, changes)
	return v, err
}

// ReadFunc reads from one replica of the catalog.
type ReadFunc func(context.Context, store.Query) (store.Page, error)

// load returns the view of the records in some ranges of keys. Its revision is that of the first range.
func load(ctx context.Context, read ReadFunc, ranges ...store.Query) (*view, error) {
	v := &view{
		next: make(chan struct{}), step: clusterversion.First.Step(),
		closed: make(map[store.GroupID][]Closure), floor: new(Floor),
	}
	var state store.Entry
	for from, first := "", true; len(ranges) > 0; first = false {
		q := ranges[0]
		q.Page, q.Level, q.Limit = from, store.Eventual, store.MaxPage
		page, err := read(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			if err := v.add(item); err != nil {
				return nil, fmt.Errorf("catalog: %s: %w", item.Key, err)
			}
		}
		if first {
			v.Revision, state = page.Revision, page.Entry // what changed since is looked at again
		}
		if from = page.Next; from == "" {
			ranges = ranges[1:]
		}
	}
	v.Version = v.step.Version()
	v.deriveGates()
	v.access = auth.NewTable(v.users, v.roles)
	slices.SortFunc(v.floor.records, func(a, b floorRecord) int { return cmp.Compare(a.created, b.created) })
	v.floor = newFloor(state, v.floor.records, joinRecords(v.floor.records))
	return v, nil
}

func (v *view) add(item store.Item) error {
	switch {
	case item.Key == gossipKey:
		g, err := decodeGossip(item.Values[0])
		v.gossip = g
		return err
	case item.Key == signingKey && len(item.Values[0]) == len(v.signing):
		v.signing = (*token.SigningKey)(item.Values[0])
	case item.Key == stepKey:
		step, err := decodeStep(item.Values[0])
		v.step = step
		return err
	case item.Key == defaultKey:
		v.defaultName = string(item.Values[0])
	case item.Key == pausedKey:
		v.paused = true
	case item.Key == lastBackupKey:
		v.backup = decodeLastBackup(item.Values[0])
	case strings.HasPrefix(item.Key, nodePrefix):
		n, err := decodeNode(item.Values[0])
		if n.State == shard.Removed {
			v.removed = append(v.removed, n.Name)
		} else {
			v.Nodes = append(v.Nodes, n)
		}
		return err
	case strings.HasPrefix(item.Key, keyspacePrefix):
		k, err := decodeKeyspace(item.Values[0])
		k.FromBackup = backup.IsStaging(k.Name) && k.Migration == nil
		v.Keyspaces = append(v.Keyspaces, k)
		return err
	case strings.HasPrefix(item.Key, restoredPrefix): // these keys follow those of the keyspaces
		v.noteRestored(string(item.Values[0]))
	case strings.HasPrefix(item.Key, closedPrefix): // in the order of keys, which is that of numbers
		c, err := decodeClosure(item)
		v.closed[c.Group] = append(v.closed[c.Group], c)
		return err
	case strings.HasPrefix(item.Key, floorPrefix):
		deps, err := token.DecodeParts(item.Values[0])
		v.floor.records = append(v.floor.records, floorRecord{item.Key, item.Created, item.Revision, len(item.Values[0]), deps})
		return err
	case strings.HasPrefix(item.Key, readerPrefix):
		v.readers = append(v.readers, strings.TrimPrefix(item.Key, readerPrefix))
	case strings.HasPrefix(item.Key, userPrefix):
		u, err := decodeUser(item.Values[0])
		v.users = append(v.users, u)
		return err
	case strings.HasPrefix(item.Key, rolePrefix):
		r, err := decodeRole(item.Values[0])
		v.roles = append(v.roles, r)
		return err
	}
	return nil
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
		return shard.Keyspace{}, &store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + quoted, Try: hint.CreateKeyspace.Try("NAME")}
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
		return shard.Keyspace{}, noSuch(fmt.Sprintf("%s with id %d", name, id))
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

func noSuch(name string) error {
	return &store.Error{
		Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + name,
		Try: hint.CreateKeyspace.Try(name),
	}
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
