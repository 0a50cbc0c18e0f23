package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/store"
)

// checkDecode compares Decode, which uses the cache, with Get, which does not. It reads often enough for
// the row to be cached.
func checkDecode(t interface{ Errorf(string, ...any) }, v *View, key []byte) {
	want, exists, err := v.Get(key)
	if err != nil {
		t.Errorf("%s: %v", key, err)
	}
	for range 3 {
		var got string
		found, err := v.Decode(key, func(value []byte) error { got = string(value); return nil })
		if err != nil || found != exists || got != string(want) {
			t.Errorf("%s: %q, %v, %v; want %q, %v", key, got, found, err, want, exists)
		}
	}
}

func TestCachedRowsAreRightForViewsOfAllAges(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	spaces := rapid.SampledFrom([]*Space{e.Space(store.GroupID{}, 1), e.Space(store.GroupID{}, 2), e.Space(store.GroupID{Shard: 1}, 1)})
	keys := rapid.SampledFrom([][]byte{{'a'}, {'b'}, {'c'}})
	writes := 0
	rapid.Check(t, func(r *rapid.T) {
		e.rows = newRowCache(rapid.SampledFrom([]int64{200, 1 << 16}).Draw(r, "size"))
		var views []*View
		for range 20 {
			s := spaces.Draw(r, "space")
			if rapid.IntRange(0, 9).Draw(r, "unread") == 9 {
				e.rows.space(s.hash.own).unread.Store(maxUnread)
			}
			b := s.Batch()
			switch key := keys.Draw(r, "key"); rapid.IntRange(0, 5).Draw(r, "operation") {
			case 4:
				b.Delete(key)
			case 5:
				b.DeleteRange(key, nil)
			default:
				writes++
				b.Set(key, fmt.Append(nil, writes))
			}
			commit(t, b)
			if rapid.IntRange(0, 9).Draw(r, "drop") == 9 {
				if err := e.Drop(store.GroupID{}); err != nil {
					r.Fatal(err)
				}
			}
			v := spaces.Draw(r, "viewed").View()
			defer v.Close()
			views = append(views, v)
			key := keys.Draw(r, "read")
			checkDecode(r, v, key)
			checkDecode(r, views[rapid.IntRange(0, len(views)-1).Draw(r, "view")], key)
		}
	})
}

func TestCachedRowsAreRightDuringCommits(t *testing.T) {
	s := inMemory(t, vfs.NewMem()).Space(store.GroupID{}, 1)
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for range 5000 {
				v := s.View()
				checkDecode(t, v, []byte("k"))
				v.Close()
			}
		})
	}
	for i := range 5000 {
		set(t, s, "k", fmt.Sprint(i))
	}
	readers.Wait()
}

func TestRowStaysCachedWhileOthersAreWritten(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	s := e.Space(store.GroupID{}, 1)
	set(t, s, "k", "v")
	v := s.View()
	defer v.Close()
	checkDecode(t, v, []byte("k"))
	set(t, s, "other", "w")
	if value, ok := e.rows.get(s.hash, s.key([]byte("k")), e.rows.visible.Load()); !ok || string(value) != "v" {
		t.Errorf("the cache has %q, %v", value, ok)
	}
}

func TestIdleSpaceIsCachedBesideBusyOnes(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	e.rows = newRowCache(1 << 18)
	idle, key := e.Space(store.GroupID{}, 1), []byte("k")
	set(t, idle, "k", "v")
	v := idle.View()
	defer v.Close()

	for _, busy := range []*Space{e.Space(store.GroupID{}, 2), e.Space(store.GroupID{Shard: 1}, 1)} {
		b := busy.Batch()
		b.DeleteRange(nil, nil)
		for i := range 20 * len(e.rows.slots) { // so that every slot is written
			b.Set(fmt.Append(nil, i), nil)
		}
		commit(t, b)
	}
	if err := e.Drop(store.GroupID{Shard: 1}); err != nil {
		t.Fatal(err)
	}

	checkDecode(t, v, key)
	if value, ok := e.rows.get(idle.hash, idle.key(key), e.rows.effectiveCommit(idle.hash, v.commit)); !ok || string(value) != "v" {
		t.Errorf("the cache has %q, %v", value, ok)
	}
}

func TestOldViewDoesNotCacheDroppedRow(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	s := e.Space(store.GroupID{}, 1)
	set(t, s, "k", "v")
	before := s.View()
	defer before.Close()
	if err := e.Drop(store.GroupID{}); err != nil {
		t.Fatal(err)
	}
	after := s.View()
	defer after.Close()
	checkDecode(t, before, []byte("k"))
	checkDecode(t, after, []byte("k"))
}

func TestRowCacheIsBounded(t *testing.T) {
	const limit = 64 << 10
	c, value := newRowCache(limit), []byte(strings.Repeat("v", 1000))
	for i := range 1000 {
		key := fmt.Append(nil, i)
		for offers, want := range []bool{false, true} {
			c.offer(key, value, 0)
			if _, cached := c.get(spaceHash{}, key, 0); cached != want {
				t.Fatalf("key %s after %d offers: cached is %v", key, offers+1, cached)
			}
		}
	}
	var size int64
	for i := range c.slots {
		size += c.slots[i].row.Load().size()
	}
	if size > limit || size < limit/2 {
		t.Errorf("%d bytes are cached, the limit is %d", size, limit)
	}
}

func TestRowsWithTheSameSlotAreBothCached(t *testing.T) {
	c := newRowCache(64 << 10)
	keys := sameSlot(c, nil, 2)
	for _, key := range keys {
		c.offer(key, key, 0)
		c.offer(key, key, 0)
	}
	for _, key := range keys {
		if value, ok := c.get(spaceHash{}, key, 0); !ok || string(value) != string(key) {
			t.Errorf("key %s: the cache has %q, %v", key, value, ok)
		}
	}
}

func TestWriteInvalidatesRowInAnotherSlot(t *testing.T) {
	e := inMemory(t, vfs.NewMem())
	s := e.Space(store.GroupID{}, 1)
	keys := sameSlot(e.rows, s.prefix, 2)
	for _, value := range []string{"old", "new"} {
		for _, key := range keys {
			set(t, s, string(key), value)
			v := s.View()
			checkDecode(t, v, key)
			v.Close()
		}
	}
}

// sameSlot returns n keys that select the same slot if they follow the prefix.
func sameSlot(c *rowCache, prefix []byte, n int) (keys [][]byte) {
	for i := 0; len(keys) < n; i++ {
		if key := fmt.Append(nil, i); c.slot(xxhash.Sum64(slices.Concat(prefix, key))) == c.slot(0) {
			keys = append(keys, key)
		}
	}
	return keys
}
