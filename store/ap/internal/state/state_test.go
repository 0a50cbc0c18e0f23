package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

func TestEndOfTheLogInMemoryIsThatOnDisk(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	e, err := engine.Open(engine.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	s, err := load(e.Space(store.GroupID{Keyspace: 1}, 'a'), 1<<20, 0)
	if err != nil {
		t.Fatal(err)
	}
	const writes = 100
	value := bytes.Repeat([]byte("v"), 4*recentBytes/writes)
	for n := uint64(1); n <= writes; n++ {
		if n%7 == 1 {
			s.begin()
		}
		w := &codec.Entry{Key: fmt.Sprint("key", n%5), Write: causal.Write{Dot: causal.Dot{Actor: 5, N: n}, Stamp: 1, Value: value}}
		w.Encode()
		if err := s.apply(w); err != nil {
			t.Fatal(err)
		}
		if n%7 != 0 && n < writes {
			continue
		}
		if err := s.commit(false); err != nil {
			t.Fatal(err)
		}
	}
	inMemory := newView(s.space.View(), s)
	onDisk := *inMemory
	onDisk.recent = nil
	if n := len(inMemory.recent); n == 0 || n > writes/2 {
		t.Errorf("%d of %d writes are in memory", n, writes)
	}
	for from := uint64(1); from <= writes+1; from += 3 {
		if got, want := logFrom(t, inMemory, from), logFrom(t, &onDisk, from); !slices.EqualFunc(got, want, bytes.Equal) || len(want) != int(writes+1-from) {
			t.Errorf("from %d on the log has %d entries in memory and %d on disk", from, len(got), len(want))
		}
	}
	inMemory.snap.Close()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

func logFrom(t *testing.T, v *View, from uint64) (entries [][]byte) {
	err := v.Read(t.Context(), func(r Reader) (failed error) {
		for position, entry := range v.Entries(from, &failed) {
			raw := slices.Clone(entry.Raw)
			_, err := r.decodeSiblingsRow(position, func(row []byte) error {
				raw = append(raw, row...)
				return nil
			})
			if err != nil {
				return err
			}
			entries = append(entries, raw)
		}
		return failed
	})
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

// A crash in the middle of an install, at every point of it.
func TestInstallThatWasInterruptedIsEndedBeforeAnythingIsServed(t *testing.T) {
	const keys = 12
	theirs := causal.Vector{8: keys}
	deps, err := token.DepsOf(store.GroupID{Keyspace: 100}, token.EncodeEntry([]token.Component{{N: 4}}))
	if err != nil {
		t.Fatal(err)
	}
	for done := range keys + 1 {
		fs := vfs.NewMem()
		e, err := engine.Open(engine.Config{Dir: "data", FS: fs, MemTable: 256 << 10, Cache: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		space := e.Space(store.GroupID{Keyspace: 7}, 'a')
		s := staged(t, space, keys, theirs)
		dependent := codec.ProtoVector(theirs)
		dependent.Deps = deps.Encode()
		note, _ := proto.Marshal(dependent)
		s.begin()
		s.batch.Set([]byte{rowInstall}, note)
		for i := range done { // of which so many are merged already
			row, _, err := space.Get(append([]byte{rowStaged}, fmt.Sprintf("k%02d", i)...))
			if err != nil {
				t.Fatal(err)
			}
			if err := s.mergeRow(fmt.Sprintf("k%02d", i), row, theirs.History()); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.batch.Commit(true); err != nil {
			t.Fatal(err)
		}
		again, err := load(space, 1<<20, 0)
		if err != nil {
			t.Fatal(err)
		}
		if !again.vector.Covers(theirs.History()) || again.vector.Get(5) != keys {
			t.Errorf("after %d rows and a restart the vector is %s", done, again.vector)
		}
		if !bytes.Equal(again.deps.Encode(), deps.Encode()) {
			t.Errorf("after %d rows and a restart it depends on %x", done, again.deps.Encode())
		}
		for i := range keys {
			again.begin()
			siblings, err := again.siblings(fmt.Sprintf("k%02d", i))
			again.drop()
			if err != nil || len(siblings) != 1 || siblings[0].Dot.Actor != 8 {
				t.Errorf("after %d rows and a restart k%02d is %v, %v", done, i, siblings, err)
			}
		}
		if _, found, _ := space.Get([]byte{rowInstall}); found {
			t.Error("the note is still there")
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// staged is a state with keys of actor 5, of which a peer has superseded all by keys of
// actor 8, whose rows are staged.
func staged(t *testing.T, space *engine.Space, keys int, theirs causal.Vector) *state {
	s, err := load(space, 1<<20, 0)
	if err != nil {
		t.Fatal(err)
	}
	s.begin()
	for i := range keys {
		key := fmt.Sprintf("k%02d", i)
		e := &codec.Entry{Key: key, Write: causal.Write{Dot: causal.Dot{Actor: 5, N: uint64(i + 1)}, Stamp: 1, Value: []byte("old")}}
		e.Encode()
		if err := s.apply(e); err != nil {
			t.Fatal(err)
		}
		row := codec.AppendSiblings(nil, []causal.Sibling{{Dot: causal.Dot{Actor: 8, N: uint64(i + 1)}, Stamp: 2, Value: []byte("new")}})
		s.batch.Set(append([]byte{rowStaged}, key...), row)
	}
	theirs[5] = uint64(keys)
	if err := s.commit(true); err != nil {
		t.Fatal(err)
	}
	return s
}

// Data directories of cluster version 1 have a large value in the row of its key.
func TestLargeValueWithoutALinkIsReadAndReplaced(t *testing.T) {
	e, err := engine.Open(engine.Config{Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	old := causal.Sibling{Dot: causal.Dot{Actor: 8, N: 1}, Stamp: 1, Value: bytes.Repeat([]byte("a"), engine.LargeValue)}
	space := e.Space(store.GroupID{Keyspace: 7}, 'a')
	b := space.Batch()
	defer b.Close()
	b.Set([]byte{rowKey, 'k'}, codec.AppendSiblings(nil, []causal.Sibling{old}))
	if err := b.Commit(true); err != nil {
		t.Fatal(err)
	}
	s, err := load(space, 1<<20, 0)
	if err != nil {
		t.Fatal(err)
	}
	want := func(value []byte) {
		t.Helper()
		s.begin()
		if got, err := s.siblings("k"); err != nil || len(got) != 1 || !bytes.Equal(got[0].Value, value) {
			t.Fatalf("got %d siblings and %v, want the value of %c", len(got), err, value[0])
		}
	}
	want(old.Value)

	next := &codec.Entry{Key: "k", Write: causal.Write{
		Dot: causal.Dot{Actor: 5, N: 1}, Stamp: 2, Supersedes: []causal.Dot{old.Dot}, Value: bytes.Repeat([]byte("b"), engine.LargeValue),
	}}
	next.Encode()
	if err := errors.Join(s.apply(next), s.commit(true)); err != nil {
		t.Fatal(err)
	}
	want(next.Value)
	s.drop()
}
