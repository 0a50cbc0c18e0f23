// Package datadir stores what a node records about itself in its data directory, beside the data of its
// replicas: its [Identity] with the cluster version, the [Groups] of which it has data, and the [Runs] of other
// nodes that it has met. [TrimLogs] frees space in the directory.
package datadir

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// Identity identifies the node of a data directory. It is written when the node has started or
// joined a cluster, and at every start.
type Identity struct {
	// Version is the cluster version that a release must know to open the directory.
	Version clusterversion.Version `json:"version"`

	Cluster string `json:"cluster"` // 32 hex digits
	Node    string `json:"node"`
	Disk    uint64 `json:"disk"`    // drawn with the directory: a wiped disk is another node
	Founder bool   `json:"founder"` // it is the first member of the catalog's group
	Start   uint64 `json:"start"`   // of the last process; see StartAfter
	// Certified is set for a founder whose certificate has given the cluster its ID.
	Certified bool `json:"certified,omitempty"`
	// Epoch tells apart the clusters that have had this ID; 0 means shard.FirstEpoch.
	Epoch uint64 `json:"epoch,omitempty"`
	// Upgraded is set if Version is in use, and not only prepared.
	Upgraded bool `json:"upgraded,omitempty"`
}

// Incarnation returns the cluster of the directory.
func (id Identity) Incarnation() shard.Incarnation {
	return shard.Incarnation{Cluster: id.Cluster, Epoch: max(id.Epoch, shard.FirstEpoch)}
}

// Step returns how far the directory is upgraded.
func (id Identity) Step() clusterversion.Step {
	switch {
	case id.Version <= clusterversion.First:
		return clusterversion.First.Step()
	case !id.Upgraded:
		return id.Version.Step() - 1
	}
	return id.Version.Step()
}

// RaiseStep sets the step, unless the directory is further already. The caller must save the identity.
func (id *Identity) RaiseStep(s clusterversion.Step) {
	if s > id.Step() {
		id.Version, id.Upgraded = s.Required(), s.Version() == s.Required()
	}
}

const identityFile = "identity.json"

// LoadIdentity reads the identity of a directory. A new directory gets a disk number. A directory
// of another node is an error.
func LoadIdentity(e *engine.Engine, node string) (Identity, error) {
	id, err := readFile(e.FS(), e.Path(identityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Identity{Version: clusterversion.First, Node: node, Disk: rand.Uint64()}, nil
	case err != nil:
		return Identity{}, err
	case id.Node != node:
		return Identity{}, &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("the data directory is of node %s, not %s", id.Node, node),
			Try:  "--id " + id.Node + ", or another --data directory",
		}
	}
	return id, nil
}

// StartAfter returns the number of a new start: the wall clock in milliseconds, but more than the
// last number. So a process on a copy of a running node's directory has the later start. See
// link.DuplicateNode.
func StartAfter(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

// RenewIdentity writes a new start to a directory that is used again on purpose, so that other
// nodes do not take it for an old copy.
func RenewIdentity(e *engine.Engine, now time.Time) error {
	id, err := readFile(e.FS(), e.Path(identityFile))
	if err != nil {
		return err
	}
	id.Start = StartAfter(id.Start, now)
	return id.Save(e)
}

// ReadIdentity reads the identity of a directory without opening its engine. It returns fs.ErrNotExist
// if the directory has none.
func ReadIdentity(fsys vfs.FS, dir string) (Identity, error) {
	return readFile(fsys, fsys.PathJoin(dir, identityFile))
}

func readFile(fsys vfs.FS, path string) (Identity, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	var id Identity
	if err := json.Unmarshal(b, &id); err != nil || id.Version < clusterversion.First || id.Version > clusterversion.Newest {
		return Identity{}, &store.Error{Code: store.Corrupt, Cause: err, Msg: fmt.Sprintf("%s does not say whose directory this is (version %d)", path, id.Version)}
	}
	return id, nil
}

// Save writes the identity atomically. It is on disk when Save returns.
func (id Identity) Save(e *engine.Engine) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	path := e.Path(identityFile)
	f, err := e.FS().Create(path+".part", vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	_, err = f.Write(append(b, '\n'))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = e.FS().Rename(path+".part", path)
	}
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	return e.SyncFolder()
}

// Kinds of the engine's spaces that belong to no group.
const (
	groupsKind = 1
	runsKind   = 2
)

// Groups lists the groups of which this node has, or may have, data. It is stored in the
// engine, so that data of groups that were deleted or moved while the node was down is found.
type Groups struct{ space *engine.Space }

// OpenGroups returns the list in an engine.
func OpenGroups(e *engine.Engine) Groups {
	return Groups{e.Space(store.GroupID{}, groupsKind)}
}

func groupKey(id store.GroupID) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, id.Keyspace), id.Shard)
}

// Generation returns the generation of a group's data. known is false if the group is not listed, or if an
// earlier release has added it.
func (g Groups) Generation(id store.GroupID) (generation uint64, known bool, err error) {
	value, _, err := g.space.Get(groupKey(id))
	if err != nil || len(value) != 8 {
		return 0, false, err
	}
	return binary.BigEndian.Uint64(value), true, nil
}

// Add adds a group before any of its data is written. It needs no sync, because a crash keeps a
// prefix of the engine's writes.
func (g Groups) Add(id store.GroupID, generation uint64) error {
	b := g.space.Batch()
	b.Set(groupKey(id), binary.BigEndian.AppendUint64(nil, generation))
	return b.Commit(false)
}

// Remove removes a group after its data was deleted.
func (g Groups) Remove(id store.GroupID) error {
	b := g.space.Batch()
	b.Delete(groupKey(id))
	return b.Commit(false)
}

// List returns the groups in order.
func (g Groups) List() (ids []store.GroupID, err error) {
	view := g.space.View()
	defer view.Close()
	for key := range view.Scan(nil, nil, &err) {
		if len(key) != 12 {
			return nil, fmt.Errorf("node: the list of held groups has a key of %d bytes", len(key))
		}
		ids = append(ids, store.GroupID{Keyspace: binary.BigEndian.Uint64(key), Shard: binary.BigEndian.Uint32(key[8:])})
	}
	return ids, err
}

// Runs stores the last process that this node has met of each other node. It is in the engine, so
// that an old copy of a directory is recognized even after a restart of the whole cluster.
type Runs struct {
	space *engine.Space

	mu      sync.Mutex
	closed  bool
	writing sync.WaitGroup
}

// OpenRuns returns the table in an engine.
func OpenRuns(e *engine.Engine) *Runs { return &Runs{space: e.Space(store.GroupID{}, runsKind)} }

// begin reports whether a row may be written. The caller must then call writing.Done.
func (r *Runs) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.writing.Add(1)
	}
	return !r.closed
}

// Close waits for the rows that are being written. It must be called before the engine is closed,
// because other nodes connect until the end.
func (r *Runs) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.writing.Wait()
}

const runNumbers = 4 * 8 // a row is Start, Run, Follows and Written, eight bytes each, and the address

// Put writes a row. It is durable when Put returns.
func (r *Runs) Put(node string, run link.Run) error {
	if !r.begin() {
		return net.ErrClosed
	}
	defer r.writing.Done()
	row := make([]byte, 0, runNumbers+len(run.Addr))
	for _, n := range []uint64{run.Start, run.Run, run.Follows, run.Written} {
		row = binary.BigEndian.AppendUint64(row, n)
	}
	b := r.space.Batch()
	b.Set([]byte(node), append(row, run.Addr...))
	return b.Commit(true)
}

// List returns the last process of each node, by its name.
func (r *Runs) List() (all map[string]link.Run, err error) {
	all = make(map[string]link.Run)
	view := r.space.View()
	defer view.Close()
	for node, row := range view.Scan(nil, nil, &err) {
		if len(row) < runNumbers {
			return nil, &store.Error{Code: store.Corrupt, Msg: fmt.Sprintf("the list of nodes that were met has %d bytes for %q", len(row), node)}
		}
		number := func(i int) uint64 { return binary.BigEndian.Uint64(row[8*i:]) }
		all[string(node)] = link.Run{
			Incarnation: link.Incarnation{Start: number(0), Run: number(1)}, Follows: number(2), Written: number(3), Addr: string(row[runNumbers:]),
		}
	}
	return all, err
}
