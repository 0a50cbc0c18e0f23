package sessions

import (
	"context"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/store"
)

// Revisions of the catalog: that of an earlier mark, of the floor's only record, and of a spill.
const earlierRevision, floorRevision, spillRevision = 3, 5, 9

func markAt(revision uint64) token.Deps {
	return token.Deps{Mark: token.Mark{Epoch: 1, Revision: revision}}
}

// fixedCatalog is a replica of the catalog that shows one record of the floor, and then closes.
type fixedCatalog struct {
	catalog.Local
	record token.Deps
}

func (fixedCatalog) Changed(_ context.Context, since uint64) (uint64, error) {
	if since == floorRevision {
		return 0, &store.Error{Code: store.Unavailable}
	}
	return floorRevision, nil
}

func (c fixedCatalog) Read(context.Context, store.Query) (store.Page, error) {
	item := store.Item{Key: "seen/a", Values: [][]byte{c.record.EncodeParts()}, Created: floorRevision, Revision: floorRevision}
	return store.Page{Items: []store.Item{item}, Revision: floorRevision, Entry: markAt(floorRevision).Of(contract.CatalogGroup)}, nil
}

func floorOf(t *testing.T, record token.Deps) *catalog.Floor {
	t.Helper()
	c := catalog.New(fixedCatalog{record: record}, nil)
	if err := c.Follow(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c.Floor()
}

// notingReplica is a replica that has only dependencies.
type notingReplica struct {
	replicas.Replica
	noted token.Deps
}

func (r *notingReplica) Deps() token.Deps { return r.noted }

func (r *notingReplica) Replace(_ context.Context, old, mark token.Deps) error {
	r.noted = r.noted.Beyond(old).Join(mark)
	return nil
}

// The test tries seven sets of dependencies in each of five roles: noted, proved, settled, in the floor, and spillable.
func TestMarkCoversWhatItReplaces(t *testing.T) {
	entry := func(keyspace, id, n uint64) token.Deps {
		d, err := token.DepsOf(store.GroupID{Keyspace: keyspace}, token.EncodeEntry([]token.Component{{ID: id, N: n}}))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	older, newer, restored := entry(2, 1, 1), entry(2, 1, 2), entry(2, 2, 1) // of one cp group
	ap := entry(3, token.MaxEpoch+1, 1)
	sets := []token.Deps{{}, older, newer, restored, ap, older.Join(ap), newer.Join(ap)}

	for _, inFloor := range sets {
		floor := floorOf(t, inFloor)
		for _, settled := range sets {
			for _, spillable := range sets {
				for _, noted := range sets {
					for _, proved := range sets {
						checkReplaceByMark(t, noted, proved, settled, spillable, floor)
						earlier := markAt(earlierRevision)
						checkReplaceByMark(t, noted.Join(earlier), proved.Join(earlier), settled, spillable, floor)
					}
				}
			}
		}
	}
}

func checkReplaceByMark(t *testing.T, noted, proved, settled, spillable token.Deps, floor *catalog.Floor) {
	r := &notingReplica{noted: noted}
	var spilled token.Deps
	carried, err := replaceByMark(t.Context(), r, proved, settled.Entries, floor, func(d token.Entries) (_ token.Entries, mark token.Mark, _ error) {
		spilled.Entries = d.Within(spillable.Entries)
		if !spilled.Empty() {
			mark = markAt(spillRevision).Mark
		}
		return spilled.Entries, mark, nil
	})
	fail := func(problem string) {
		t.Fatalf("%s: noted %v becomes %v, proved %v becomes %v; settled %v, floor %v, spilled %v, error %v",
			problem, noted, r.noted, proved, carried, settled, floor.Deps, spilled, err)
	}
	// covered returns d, joined with the settled dependencies and those that its mark replaces.
	covered := func(d token.Deps) token.Deps {
		revision := d.Mark.Revision
		if revision >= floorRevision {
			d = d.Join(floor.Deps)
		}
		if revision >= spillRevision {
			d = d.Join(spilled)
		}
		return d.Join(settled)
	}
	kept := carried.Join(r.noted).Without(contract.CatalogGroup)
	switch {
	case err != nil:
		fail("an error")
	case !proved.Beyond(covered(carried)).Empty():
		fail("the write has lost a dependency")
	case !noted.Beyond(covered(r.noted)).Empty():
		fail("the replica has lost a dependency")
	case !carried.Without(contract.CatalogGroup).Beyond(proved).Empty():
		fail("the write carries a dependency that was not proved")
	case !kept.Within(settled.Join(floor.Deps).Join(spillable)).Empty():
		fail("a dependency is kept without need")
	}
}
