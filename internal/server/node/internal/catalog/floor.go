package catalog

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// Limits of the floor. A spill beyond them is refused until the floor was compacted.
const (
	maxFloorRecords = 2048
	maxFloorBytes   = store.MaxValue * 3 / 4 // of all records, which must fit into one value
	// maxFloorComponents limits the entry of one group. Concurrent spills stay below what an entry can have.
	maxFloorComponents = 2048
)

// batchSteps limits the records that one transaction changes, so that it does not delay other writes of the catalog.
const batchSteps = 128

// Floor holds dependencies for which sessions and groups had no room (ADR 0013). They keep a mark
// instead: an epoch and a revision of the catalog, which stands for the floor as of that revision.
//
// The floor is the join of its records. A dependency only ever moves into a record that was created
// earlier, and is removed only when nobody needs to wait for it. So a floor at or after a mark has
// everything that the mark still stands for, in the records that were created up to the mark.
//
// A Floor is immutable.
type Floor struct {
	// Deps is the join of all records.
	Deps token.Deps

	at      token.Mark
	records []floorRecord // in the order of their creation
	changed uint64        // the last revision that wrote one of the records
	bytes   int           // of the records
	next    chan struct{}
}

type floorRecord struct {
	key              string
	created, changed uint64 // revisions
	bytes            int
	deps             token.Deps
}

// newFloor returns the floor in a state of the catalog. deps is the join of the records.
func newFloor(state store.Entry, records []floorRecord, deps token.Deps) *Floor {
	f := &Floor{Deps: deps, records: records, next: make(chan struct{})}
	if at, err := token.DecodeEntry(state); err == nil && len(at) == 1 {
		f.at = token.Mark{Epoch: at[0].ID, Revision: at[0].N}
	}
	for _, r := range records {
		f.changed, f.bytes = max(f.changed, r.changed), f.bytes+r.bytes
	}
	return f
}

func joinRecords(records []floorRecord) token.Deps {
	all := make([]token.Deps, len(records))
	for i, r := range records {
		all[i] = r.deps
	}
	return token.JoinAll(all)
}

func (f *Floor) state() store.Entry { return f.at.Entries().Of(contract.CatalogGroup) }

// apply returns the floor after changes of the catalog, which have led to the state.
func (f *Floor) apply(changes []contract.Change, state store.Entry) (*Floor, error) {
	records, onlyAdded := slices.Clone(f.records), true
	for _, c := range changes {
		for _, e := range c.Events {
			if !strings.HasPrefix(e.Key, floorPrefix) {
				continue
			}
			deps, err := token.DecodeParts(e.Value)
			if err != nil {
				return nil, fmt.Errorf("catalog: %s: %w", e.Key, err)
			}
			i := slices.IndexFunc(records, func(r floorRecord) bool { return r.key == e.Key })
			switch onlyAdded = onlyAdded && i < 0; {
			case i >= 0 && e.Deleted:
				records = slices.Delete(records, i, i+1)
			case i >= 0:
				records[i] = floorRecord{e.Key, records[i].created, c.Revision, len(e.Value), deps}
			case !e.Deleted:
				records = append(records, floorRecord{e.Key, c.Revision, c.Revision, len(e.Value), deps})
			}
		}
	}
	if onlyAdded {
		return newFloor(state, records, f.Deps.Join(joinRecords(records[len(f.records):]))), nil
	}
	return newFloor(state, records, joinRecords(records)), nil
}

// Floor returns the floor as this node knows it.
func (c *Catalog) Floor() *Floor { return c.view.Load().floor }

// ReadFloor returns the floor of any replica of the catalog.
func ReadFloor(ctx context.Context, read ReadFunc) (*Floor, error) {
	v, err := load(ctx, read, store.Query{Prefix: floorPrefix})
	if err != nil {
		return nil, err
	}
	return v.floor, nil
}

// Position returns the epoch and the revision of the catalog that the floor belongs to.
func (f *Floor) Position() token.Mark { return f.at }

// Revision returns the revision of the catalog that the floor belongs to.
func (f *Floor) Revision() uint64 { return f.at.Revision }

// Mark returns a mark that stands for all of this floor. It is empty if the floor is.
func (f *Floor) Mark() token.Mark { return token.Mark{Epoch: f.at.Epoch, Revision: f.changed} }

// Reached reports whether the floor is at or after the mark. A mark from before a forced recovery
// of the catalog is reached, because nothing more of its epoch will arrive.
func (f *Floor) Reached(mark token.Mark) bool { return f.at.Covers(mark) }

// Needs reports whether a mark may still stand for something.
func (f *Floor) Needs(mark token.Mark) bool {
	return !f.Reached(mark) || len(f.records) > 0 && f.records[0].created <= mark.Revision
}

// RecordsAfter returns the number of records that were created after a revision.
func (f *Floor) RecordsAfter(revision uint64) int { return len(f.createdIn(revision, f.at.Revision)) }

// createdIn returns the records that were created after one revision, and up to another.
func (f *Floor) createdIn(after, upTo uint64) []floorRecord {
	return slices.DeleteFunc(slices.Clone(f.records), func(r floorRecord) bool { return r.created <= after || r.created > upTo })
}

// Spill adds dependencies to the floor, and returns a mark that stands for them. The caller must have
// proved them. The error is Overloaded if the floor is full.
func (c *Catalog) Spill(ctx context.Context, d token.Entries) (mark token.Mark, err error) {
	value := token.Deps{Entries: d}.EncodeParts()
	if f := c.Floor(); len(f.records) >= maxFloorRecords || f.bytes+len(value) > maxFloorBytes ||
		!f.Deps.Entries.LongerThan(maxFloorComponents).Empty() {
		return mark, &store.Error{
			Code: store.Overloaded,
			Msg:  fmt.Sprintf("the catalog holds %d bytes of dependencies in %d records, and is full", f.bytes, len(f.records)),
		}
	}
	result, err := c.remote.Write(ctx, store.Command{Op: store.Put, Key: floorPrefix + rand.Text(), Value: value})
	if err != nil {
		return mark, err
	}
	written, err := token.DepsOf(contract.CatalogGroup, result.Entry)
	return written.Mark, err
}

// Touch adds an entry to the catalog's log that changes no key.
func (c *Catalog) Touch(ctx context.Context) error {
	_, err := c.remote.Write(ctx, store.Command{Op: store.Delete, Key: floorPrefix})
	return err
}

// CompactFloor merges the records that were created after one revision and up to another, and removes
// the settled dependencies from them. It leaves records alone that have changed meanwhile.
func (c *Catalog) CompactFloor(ctx context.Context, after, upTo uint64, settled token.Deps) error {
	return c.mergeAll(ctx, c.Floor().createdIn(after, upTo), settled, token.Deps{})
}

// ReplaceInFloor merges the first records of f, removes the dependencies in old, and adds others in their place. Those
// go into the oldest record, for which every mark stands. It changes nothing if one of the records has changed since f.
func (c *Catalog) ReplaceInFloor(ctx context.Context, f *Floor, old, by token.Deps) error {
	if old.Empty() {
		return nil
	}
	return c.mergeAll(ctx, f.records[:min(len(f.records), batchSteps)], old, by) // one transaction, so that by is never missing
}

func (c *Catalog) mergeAll(ctx context.Context, all []floorRecord, settled, added token.Deps) error {
	for records := range slices.Chunk(all, batchSteps) {
		if txn := mergeRecords(records, settled, added); txn != nil {
			if _, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: txn}); err != nil {
				return err
			}
		}
	}
	return nil
}

// mergeRecords returns a transaction that moves all that is not settled into the oldest record that has
// some of it. added goes into the oldest of all. It returns nil if nothing would change.
func mergeRecords(records []floorRecord, settled, added token.Deps) *store.Txn {
	all := joinRecords(records)
	if len(records) == 1 && all.Within(settled).Empty() {
		return nil
	}
	txn, merged := new(store.Txn), false
	for _, r := range records {
		step := store.Step{Op: store.Delete, Key: r.key}
		if !merged && !r.deps.Beyond(settled).Join(added).Empty() {
			step.Op, step.Value, merged = store.Put, all.Beyond(settled).Join(added).EncodeParts(), true
		}
		txn.If = append(txn.If, store.Compare{Key: r.key, Target: store.TargetChanged, Relation: store.Equal, Number: r.changed})
		txn.Then = append(txn.Then, step)
	}
	return txn
}
