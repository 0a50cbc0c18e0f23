package engine

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// tableBytes returns the size of the tables and blob files.
func tableBytes(t *testing.T, disk vfs.FS) (size int) {
	t.Helper()
	names, err := disk.List("data/pebble")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := disk.Stat("data/pebble/" + name); err == nil && (strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, blobSuffix)) {
			size += int(info.Size())
		}
	}
	return size
}

const loadedBytes = 1 << 20

// loaded returns a space with loadedBytes in rows of the given size, all of them in tables.
func loaded(t *testing.T, disk vfs.FS, size int) *Space {
	t.Helper()
	s := inMemory(t, disk).Space(store.GroupID{Keyspace: 7}, 1)
	for i := range loadedBytes / size {
		set(t, s, string(rowKey(i)), string(noise(i, size)))
	}
	if err := s.e.db.Flush(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSpaceComesBackWithoutFurtherWrites(t *testing.T) {
	for name, remove := range map[string]func(s *Space, b *Batch, size int) error{
		"group": func(s *Space, _ *Batch, _ int) error { return s.e.Drop(s.group) },
		"range": func(_ *Space, b *Batch, size int) error {
			b.DeleteRange(rowKey(loadedBytes/size/8), nil)
			return nil
		},
		"scattered rows": func(_ *Space, b *Batch, size int) error {
			for i := range loadedBytes / size {
				if i%8 != 0 {
					b.DeleteSized(rowKey(i), size)
				}
			}
			return nil
		},
	} {
		for _, size := range []int{LargeValue / 2, 4 * LargeValue} {
			linktest.Bubble(t, func(t *testing.T) {
				disk := vfs.NewMem()
				s := loaded(t, disk, size)
				b := s.Batch()
				if err := remove(s, b, size); err != nil {
					t.Fatal(err)
				}
				commit(t, b)
				<-time.After(3 * reclaimEvery)
				if left := tableBytes(t, disk); left > loadedBytes/4 {
					t.Errorf("%s with rows of %d bytes: %d bytes are left", name, size, left)
				}
			})
		}
	}
}

func TestSpaceComesBackWhenAStaleViewIsClosed(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		disk := vfs.NewMem()
		s := loaded(t, disk, 4*LargeValue)
		v := s.e.Space(store.GroupID{Keyspace: 8}, 1).View()
		if err := s.e.Drop(s.group); err != nil {
			t.Fatal(err)
		}
		<-v.Stale()
		<-time.After(PinIdle)
		v.Close()
		<-time.After(3 * reclaimEvery)
		if left := tableBytes(t, disk); left > loadedBytes/100 {
			t.Errorf("%d bytes are left", left)
		}
	})
}

func TestSpaceComesBackWhenAViewIsClosedAfterAnHour(t *testing.T) {
	for _, size := range []int{LargeValue / 2, 4 * LargeValue} {
		linktest.Bubble(t, func(t *testing.T) {
			disk := vfs.NewMem()
			s := loaded(t, disk, size)
			v := s.View()
			for half := range 2 { // the second deletion comes after a compaction has kept the first for the view
				b, rows := s.Batch(), loadedBytes/size/2
				for i := range rows {
					b.DeleteSized(rowKey(half*rows+i), size)
				}
				commit(t, b)
				<-time.After(MaxStall / 2)
			}
			v.Close()
			<-time.After(3 * reclaimEvery)
			if left := tableBytes(t, disk); left > loadedBytes/100 {
				t.Errorf("rows of %d bytes: %d bytes are left", size, left)
			}
		})
	}
}

// Pebble itself compacts a table again only if a tenth of its rows are deletions.
const fewLarge, manySmall, largeSize = 16, 400, loadedBytes / fewLarge

// mixed returns a space of an engine with loadedBytes in few large rows, among many small ones.
func mixed(t *testing.T, e *Engine) *Space {
	t.Helper()
	s := e.Space(store.GroupID{Keyspace: 7}, 1)
	b := s.Batch()
	for i := range manySmall {
		b.Set(rowKey(i), noise(i, 20))
	}
	for i := range fewLarge {
		b.Set(largeKey(i), noise(i, largeSize))
	}
	commit(t, b)
	<-time.After(untilShrunk)
	return s
}

func largeKey(i int) []byte { return fmt.Appendf(rowKey(manySmall/2), "/%02d", i) }

// removals has the ways to remove the large rows of mixed.
var removals = map[string]func(b *Batch){
	"deleted": func(b *Batch) {
		for i := range fewLarge {
			b.DeleteSized(largeKey(i), largeSize)
		}
	},
	"range": func(b *Batch) { b.DeleteRange(largeKey(0), largeKey(fewLarge)) },
	"overwritten": func(b *Batch) {
		for i := range fewLarge {
			b.Set(largeKey(i), []byte("small"))
		}
	},
}

// removeLarge commits a removal. Only Pebble compacts overwritten rows, so it does that in its place.
func removeLarge(t *testing.T, s *Space, how string) {
	t.Helper()
	b := s.Batch()
	removals[how](b)
	commit(t, b)
	if how == "overwritten" {
		must(s.e.db.Compact(t.Context(), allKeys.lo, allKeys.hi, true))
	}
}

// checkOnlySmallRowsRemain checks the rows and the size of a space of mixed after a removal.
func checkOnlySmallRowsRemain(t *testing.T, s *Space, disk vfs.FS, how string) {
	t.Helper()
	if left := tableBytes(t, disk); left > loadedBytes/10 {
		t.Errorf("%s: %d bytes are left", how, left)
	}
	for i := range manySmall {
		if row, _, err := s.Get(rowKey(i)); !bytes.Equal(row, noise(i, 20)) {
			t.Fatalf("%s: row %d is %q, %v", how, i, row, err)
		}
	}
}

func TestSpaceComesBackAfterTheLastViewOfIt(t *testing.T) {
	// Each function holds views for a while, of which only the first shows the rows.
	for name, hold := range map[string]func(s *Space, first *View) (last *View){
		"long": func(s *Space, first *View) *View {
			<-time.After(6 * time.Minute)
			first.Close()
			return nil
		},
		"followed by a longer one": func(s *Space, first *View) *View {
			<-time.After(6 * time.Minute)
			next := s.View()
			first.Close()
			return next
		},
		"overlapping": func(s *Space, v *View) *View {
			for range 20 {
				next := s.View()
				<-time.After(3 * reclaimEvery)
				v.Close()
				v = next
			}
			return v
		},
	} {
		for how := range removals {
			linktest.Bubble(t, func(t *testing.T) {
				disk := vfs.NewMem()
				s := mixed(t, inMemory(t, disk))
				first := s.e.Space(store.GroupID{Keyspace: 8}, 1).View()
				removeLarge(t, s, how)
				if last := hold(s, first); last != nil {
					defer last.Close()
				}
				<-time.After(3 * reclaimEvery)
				checkOnlySmallRowsRemain(t, s, disk, name+" view, "+how)
			})
		}
	}
}

func TestSpaceComesBackAfterAViewWhileOthersWrite(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := mixed(t, inMemory(t, vfs.NewMem()))
		v, other := s.View(), s.e.Space(store.GroupID{Keyspace: 8}, 1)
		removeLarge(t, s, "deleted")
		write := func(d time.Duration) {
			for range d / reclaimEvery {
				set(t, other, "k", string(make([]byte, 2*s.e.reclaim.least())))
				<-time.After(reclaimEvery)
			}
		}
		write(3 * time.Minute)
		v.Close()
		write(3 * reclaimEvery)
		if left := s.e.GroupSize(s.group); left > loadedBytes/10 {
			t.Errorf("%d bytes are left", left)
		}
	})
}

func TestSpaceComesBackAfterARestart(t *testing.T) {
	for how := range removals {
		for _, wait := range []time.Duration{0, 6 * time.Minute} { // before and after the first compaction
			linktest.Bubble(t, func(t *testing.T) {
				disk := vfs.NewCrashableMem()
				s := mixed(t, inMemory(t, disk))
				v := s.View()
				defer v.Close()
				removeLarge(t, s, how)
				<-time.After(wait)

				after := disk.CrashClone(vfs.CrashCloneCfg{})
				s = inMemory(t, after).Space(s.group, 1)
				<-time.After(3 * reclaimEvery)
				checkOnlySmallRowsRemain(t, s, after, fmt.Sprint(how, " ", wait, " before"))
			})
		}
	}
}

func TestOldValuesOfASingleRowAreRemoved(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		disk := vfs.NewMem()
		s := inMemory(t, disk).Space(store.GroupID{Keyspace: 7}, 1)
		var views []*View
		for i := range fewLarge {
			set(t, s, "k", string(noise(i, largeSize)))
			views = append(views, s.View())
		}
		<-time.After(2 * untilShrunk)
		for _, v := range views {
			v.Close()
		}
		<-time.After(3 * reclaimEvery)
		row, _, err := s.Get([]byte("k"))
		if left := tableBytes(t, disk); left > 2*largeSize || !bytes.Equal(row, noise(fewLarge-1, largeSize)) {
			t.Errorf("%d bytes are left, and the row has %d; %v", left, len(row), err)
		}
	})
}

func TestOpenViewCausesNoRepeatedCompactions(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := mixed(t, inMemory(t, vfs.NewMem()))
		v := s.View()
		defer v.Close()
		removeLarge(t, s, "deleted")
		<-time.After(2 * untilShrunk)
		before := s.e.db.Metrics().Compact.Count
		<-time.After(10 * time.Minute)
		row, _, err := v.Get(largeKey(0))
		if more := s.e.db.Metrics().Compact.Count - before; more > 0 || len(row) != largeSize {
			t.Errorf("%d more compactions, and the view has a row of %d bytes; %v", more, len(row), err)
		}
	})
}

func TestFewDeletesCauseNoCompaction(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		disk := vfs.NewMem()
		s := loaded(t, disk, LargeValue/2)
		<-time.After(untilShrunk)
		before, b := tableBytes(t, disk), s.Batch()
		for i := range loadedBytes / LargeValue / reclaimShare { // half of the share
			b.DeleteSized(rowKey(i), LargeValue/2)
		}
		commit(t, b)
		<-time.After(time.Hour)
		if after := tableBytes(t, disk); after < before {
			t.Errorf("the tables were compacted from %d to %d bytes", before, after)
		}
	})
}

// A compaction that began a log outside the gate would hold a mutex of Pebble, and stop virtual time.
func TestWritesGoOnWhileSpaceIsReclaimedFromASlowDisk(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		d, under := new(disk), vfs.NewMem()
		s := loaded(t, d.wrap(under), 4*LargeValue)
		d.slow(t, 70*time.Millisecond)
		if err := s.e.Drop(s.group); err != nil {
			t.Fatal(err)
		}
		for began := time.Now(); time.Since(began) < 3*reclaimEvery; <-time.After(10 * time.Millisecond) {
			set(t, s, "k", "v")
		}
		if left := tableBytes(t, under); left > loadedBytes/100 {
			t.Errorf("%d bytes are left", left)
		}
	})
}

func TestManyReadsEmptyLevel0(t *testing.T) {
	for reads, emptied := range map[int]bool{100: false, 3000: true} {
		linktest.Bubble(t, func(t *testing.T) {
			const size = LargeValue / 2
			s := loaded(t, vfs.NewMem(), size)
			time.Sleep(2 * reclaimEvery) // reads do not count in a round with many writes
			v := s.View()
			for i := range reads {
				if _, err := v.Decode(rowKey(i%(loadedBytes/size)), func([]byte) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			v.Close()
			time.Sleep(3 * reclaimEvery)

			if left := s.e.Figures().Sublevels; (left == 0) != emptied {
				t.Errorf("after %d reads, level 0 has %d sublevels", reads, left)
			}
		})
	}
}
