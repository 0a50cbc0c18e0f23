package catalog

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// history is a catalog's group of one that has revisions, and keeps its changes.
type history struct {
	shelf
	items   map[string]store.Item
	changes []contract.Change
	reads   int
}

func (h *history) entry() store.Entry {
	return token.EncodeEntry([]token.Component{{N: uint64(len(h.changes))}})
}

func (h *history) Read(context.Context, store.Query) (store.Page, error) {
	h.reads++
	return store.Page{Items: slices.Collect(maps.Values(h.items)), Revision: uint64(len(h.changes)), Entry: h.entry()}, nil
}

func (h *history) ChangesAfter(_ context.Context, e store.Entry) ([]contract.Change, store.Entry, error) {
	revision, err := token.Sum(e)
	return h.changes[revision:], h.entry(), err
}

func (h *history) Put(ctx context.Context, key string, value []byte, _ store.Condition) error {
	_, err := h.Write(ctx, store.Command{Op: store.Put, Key: key, Value: value})
	return err
}

func (h *history) Write(_ context.Context, c store.Command) (store.Result, error) {
	change := contract.Change{Revision: uint64(len(h.changes)) + 1}
	steps := []store.Step{{Op: c.Op, Key: c.Key, Value: c.Value}}
	if c.Txn != nil {
		steps = c.Txn.Then
	}
	for _, s := range steps {
		item, ok := h.items[s.Key]
		if !ok {
			item.Created = change.Revision
		}
		item.Key, item.Values, item.Revision = s.Key, [][]byte{s.Value}, change.Revision
		if h.items[s.Key] = item; s.Op == store.Delete {
			delete(h.items, s.Key)
		}
		change.Events = append(change.Events, store.Event{Key: s.Key, Value: s.Value, Deleted: s.Op == store.Delete})
	}
	h.changes = append(h.changes, change)
	return store.Result{Entry: h.entry()}, nil
}

// catchUp fails with err, or brings the view up to date as Follow does.
func catchUp(t *testing.T, c *Catalog, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	v, err := c.advance(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.view.Store(v)
}

func newHistory(t *testing.T) (*history, *Catalog) {
	t.Helper()
	h := &history{items: map[string]store.Item{}}
	c := New(h, h)
	catchUp(t, c, h.Put(t.Context(), stepKey, []byte("3"), store.Condition{}))
	return h, c
}

func spillOne(t *testing.T, c *Catalog, keyspace uint64) (seen token.Deps, mark token.Mark) {
	t.Helper()
	seen, err := token.DepsOf(store.GroupID{Keyspace: keyspace}, token.EncodeEntry([]token.Component{{N: 5}}))
	if err == nil {
		mark, err = c.Spill(t.Context(), seen.Entries)
	}
	if c.Floor().Reached(mark) {
		t.Error("the floor has reached a mark before it has the record")
	}
	catchUp(t, c, err)
	return seen, mark
}

func TestFloorChangesWithoutAReload(t *testing.T) {
	h, c := newHistory(t)
	reads, next := h.reads, c.Next()
	spillOne(t, c, 10)
	_, mark := spillOne(t, c, 11)
	catchUp(t, c, c.CompactFloor(t.Context(), 0, c.Floor().Revision(), token.Deps{}))
	if f := c.Floor(); f.Deps.Len() != 2 || f.RecordsAfter(0) != 1 || !f.Reached(mark) || c.Topology().Revision != f.Revision() {
		t.Errorf("the floor has %d groups in %d records at revision %d", f.Deps.Len(), f.RecordsAfter(0), f.Revision())
	}
	if h.reads != reads || c.Next() != next {
		t.Error("the catalog was read again")
	}
	catchUp(t, c, h.Put(t.Context(), pausedKey, nil, store.Condition{}))
	if c.Next() == next || c.Floor().Deps.Len() != 2 {
		t.Error("another change was not announced, or has changed the floor")
	}
}

func TestMarkEndsWithTheRecordsUpToIt(t *testing.T) {
	_, c := newHistory(t)
	first, oldest := spillOne(t, c, 10)
	_, middle := spillOne(t, c, 11)
	third, newest := spillOne(t, c, 12)
	catchUp(t, c, c.CompactFloor(t.Context(), 0, c.Floor().Revision(), first.Join(third)))
	if f := c.Floor(); f.Needs(oldest) || !f.Needs(middle) || !f.Needs(newest) || f.Deps.Len() != 1 {
		t.Errorf("needed: %v, %v, %v; the floor has %d groups", f.Needs(oldest), f.Needs(middle), f.Needs(newest), f.Deps.Len())
	}
}
