package token

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

// manyDeps draws of few groups, cp and ap, so that what is drawn overlaps.
func manyDeps() *rapid.Generator[Deps] {
	return rapid.Custom(func(t *rapid.T) Deps {
		small := rapid.Uint64Range(0, 2)
		d := Deps{
			Mark:     Mark{small.Draw(t, "epoch"), small.Draw(t, "revision")},
			Receipts: rapid.MapOfN(rapid.Uint64Range(2, 3), small, 0, 2).Draw(t, "receipts"),
			Losses:   rapid.MapOfN(rapid.Uint64Range(2, 3), rapid.Uint64Range(1, 2), 0, 2).Draw(t, "losses"),
		}
		for range rapid.IntRange(0, 4).Draw(t, "entries") {
			group := store.GroupID{Keyspace: rapid.Uint64Range(2, 3).Draw(t, "keyspace"), Shard: uint32(rapid.IntRange(0, 1).Draw(t, "shard"))}
			id := rapid.Uint64Range(0, 2).Draw(t, "epoch")
			if group.Shard == 1 { // of an ap keyspace
				id += MaxEpoch
			}
			one, err := DepsOf(group, EncodeEntry([]Component{{id, rapid.Uint64Range(1, 3).Draw(t, "n")}}))
			if err != nil {
				t.Fatal(err)
			}
			d = d.Join(one)
		}
		return d
	})
}

func same(a, b Deps) bool { return bytes.Equal(a.Encode(), b.Encode()) }

func TestDependenciesAreJoined(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b, c := manyDeps().Draw(t, "a"), manyDeps().Draw(t, "b"), manyDeps().Draw(t, "c")
		ab := a.Join(b)
		switch {
		case !same(ab, b.Join(a)):
			t.Error("not commutative")
		case !same(ab.Join(c), a.Join(b.Join(c))):
			t.Error("not associative")
		case !same(a.Join(a), a):
			t.Error("not idempotent")
		case !a.Beyond(ab).Empty() || !b.Beyond(ab).Empty():
			t.Error("a part is beyond the whole")
		case !same(a.Beyond(b).Join(b), ab):
			t.Error("what is beyond, and the rest, are not the whole")
		}
	})
}

func TestDependenciesAreReadAsTheyWereWritten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := manyDeps().Draw(t, "deps")
		b := d.Encode()
		got, err := DecodeDeps(b)
		if err != nil || !same(got, d) {
			t.Fatalf("%x reads as %x, %v", b, got.Encode(), err)
		}
		if len(b) == 0 {
			return
		}
		// There is no checksum: where it lies, and when it travels, there is one around it.
		bad := bytes.Clone(b)
		bad[rapid.IntRange(0, len(b)-1).Draw(t, "byte")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		if got, err := DecodeDeps(bad); err == nil && !bytes.Equal(got.Encode(), bad) {
			t.Errorf("%x is read, and would be written %x", bad, got.Encode())
		}
		if _, err := DecodeDeps(append(bytes.Clone(b), 0)); !errors.Is(err, store.Invalid) {
			t.Errorf("with a byte left over: %v", err)
		}
	})
}

func FuzzDependenciesFromTheWire(f *testing.F) {
	one, _ := DepsOf(store.GroupID{Keyspace: 7}, EncodeEntry([]Component{{1, 9}}))
	two, _ := DepsOf(store.GroupID{Keyspace: 8, Shard: 3}, EncodeEntry([]Component{{MaxEpoch, 9}, {MaxEpoch + 1, 2}}))
	f.Add([]byte(one.Join(two).Encode()))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := DecodeDeps(b)
		switch {
		case err != nil && !errors.Is(err, store.Invalid):
			t.Error(err)
		case err == nil && !d.Empty():
			if !bytes.Equal(d.Encode(), b) {
				t.Errorf("%x is read, and would be written %x", b, d.Encode())
			}
		}
	})
}

func depsOf(t *testing.T, group store.GroupID, components ...Component) Deps {
	t.Helper()
	d, err := DepsOf(group, EncodeEntry(components))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// After a restore nobody can have what was seen before it, so nobody is to wait for it.
func TestOnlyTheNewestEpochOfAGroupIsDependedOn(t *testing.T) {
	orders := store.GroupID{Keyspace: 2}
	old, now := depsOf(t, orders, Component{0, 900}), depsOf(t, orders, Component{1, 5})
	if got := old.Join(now); !same(got, now) {
		t.Errorf("joined they are %x", got.Encode())
	}
	if !old.Beyond(now).Empty() || now.Beyond(old).Empty() {
		t.Error("the old epoch is beyond the new one")
	}
}

func TestSessionTellsWhatItHasSeenOfOthersAndLearns(t *testing.T) {
	orders, carts, notes := store.GroupID{Keyspace: 2}, store.GroupID{Keyspace: 3}, store.GroupID{Keyspace: 4}
	tok := Token{Cluster: "00112233445566778899aabbccddeeff"}
	for _, err := range []error{
		tok.Read(orders, EncodeEntry([]Component{{0, 5}})), tok.Wrote(orders, EncodeEntry([]Component{{0, 7}})),
		tok.Wrote(carts, EncodeEntry([]Component{{MaxEpoch, 3}})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got, want := tok.Others(carts), depsOf(t, orders, Component{0, 7}); !same(got, want) {
		t.Errorf("beside carts it has seen %x, want %x", got.Encode(), want.Encode())
	}
	tok.Learn(carts, depsOf(t, notes, Component{0, 4}))
	if got := tok.For(notes, store.Causal); !bytes.Equal(got, EncodeEntry([]Component{{0, 4}})) {
		t.Errorf("it must cover %x of what it has learned of", got)
	}
	if got := tok.For(notes, store.ReadYourWrites); got != nil {
		t.Errorf("it wrote %x of what it has only learned of", got)
	}
}

func TestGroupDependsOnFewGroupsAndActors(t *testing.T) {
	var d Deps
	for i := range uint64(MaxGroups) {
		if err := d.CheckLimits(false); err != nil {
			t.Fatalf("%d groups: %v", i, err)
		}
		d = d.Join(depsOf(t, store.GroupID{Keyspace: 2 + i}, Component{0, 1}))
	}
	if err := d.CheckLimits(false); !errors.Is(err, store.TooLarge) {
		t.Errorf("%d groups: %v", MaxGroups, err)
	}
	var long []Component
	for i := range uint64(MaxBytes / 16) {
		long = append(long, Component{MaxEpoch + i, 1})
	}
	if err := depsOf(t, store.GroupID{Keyspace: 2}, long...).CheckLimits(false); !errors.Is(err, store.TooLarge) {
		t.Errorf("%d actors: %v", len(long), err)
	}
}

func TestEachPartOfManyDependenciesCanBeSent(t *testing.T) {
	for _, actors := range []uint64{1, 20} {
		var all, joined Deps
		for keyspace := range uint64(2000) {
			for id := range actors {
				all.Entries.add(dependency{store.GroupID{Keyspace: 2 + keyspace}, Component{MaxEpoch + id, 1 << 63}})
			}
		}
		for part := range all.Split() {
			sent, err := DecodeDeps(part.Encode())
			if must(t, err); sent.Len() > MaxPartGroups || len(part.Encode()) > MaxPartBytes {
				t.Errorf("a part has %d groups in %d bytes", sent.Len(), len(part.Encode()))
			}
			joined = joined.Join(sent)
		}
		if _, err := DecodeDeps(all.Encode()); err != nil { // as an ap replica stores them while it catches up
			t.Errorf("with %d actors the whole cannot be read: %v", actors, err)
		}
		if !same(all, joined) || all.Len() != 2000 {
			t.Errorf("with %d actors the parts have %d of %d groups", actors, joined.Len(), all.Len())
		}
	}
}

// A group is asked to settle its dependencies before there is no room for more.
func TestDependenciesOfManyActorsAreCrowded(t *testing.T) {
	for actors, want := range map[uint64]bool{50: false, 150: true} {
		var components []Component
		for id := range actors {
			components = append(components, Component{ID: MaxEpoch + id, N: 1})
		}
		d, err := DepsOf(group, EncodeEntry(components))
		must(t, err)
		if got := d.Entries.Size().Exceeds(Large, true); got != want {
			t.Errorf("with %d actors, crowded is %v", actors, got)
		}
	}
}

// Replicas join and compare the encoded entries, and all of them must agree.
func TestTypedDependenciesBehaveLikeTheirEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := manyDeps().Draw(t, "a"), manyDeps().Draw(t, "b")
		switch x, y := a.pack(), b.pack(); {
		case !same(a.Join(b), unpack(x.Join(y))):
			t.Error("the joins differ")
		case !same(a.Beyond(b), unpack(x.Beyond(y))) || !same(a.Within(b), unpack(x.Within(y))):
			t.Error("the comparisons differ")
		case !a.Empty() && x.Size().Bytes != len(a.Encode()):
			t.Errorf("the size of %x is %+v", a.Encode(), x.Size())
		}
	})
}

func TestDependenciesKeepTheirEncoding(t *testing.T) {
	d := Deps{depsOf(t, orders, Component{1, 9}).Entries, Mark{1, 5}, Counts{3: 1}, Counts{3: 2}}
	const want = "03" + "010017" + "02" + "000000000000000105" + "0000000100000003ffffffff0f" +
		"02000a" + "01000000000000000109" + "0380808080040a" + "01000000000000000002"
	if got, err := DecodeDeps(d.Encode()); fmt.Sprintf("%x", d.Encode()) != want || !reflect.DeepEqual(got, d) {
		t.Errorf("%x is decoded as %+v, %v", d.Encode(), got, err)
	}
}
