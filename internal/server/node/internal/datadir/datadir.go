// Package datadir opens the data directory of a node, and refuses one that has lost data: see [Open]. It
// stores what a node records about itself, beside the data of its replicas: its [Identity] with the cluster
// version, the [Groups] of which it has data, and the [Runs] of other nodes that it has met. [TrimLogs] frees
// space in the directory.
package datadir

import (
	"encoding/binary"
	"fmt"
	"net"
	"sync"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

// Kinds of the engine's spaces that belong to no group.
const (
	groupsKind   = 1
	runsKind     = 2
	identityKind = 3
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

// Generation returns the generation of a group's data. known is false if the group is not listed, or if its
// row is from an older release, which stored none.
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
