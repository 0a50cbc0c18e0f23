package cp_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// watch begins a watch that must begin.
func (m *member) watch(t *testing.T, q store.WatchQuery) contract.Changes {
	t.Helper()
	w, err := m.replica.Watch(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// seen collects changes up to a revision as "revision key=value …".
func seen(t *testing.T, w contract.Changes, until uint64) []string {
	t.Helper()
	var out []string
	for {
		c, err := w.Next(within(t, 10*time.Second))
		if err != nil {
			t.Fatalf("after %q: %v", out, err)
		}
		line := fmt.Sprint(c.Revision)
		for _, e := range c.Events {
			if line += " " + e.Key; e.Deleted {
				line += " gone"
			} else {
				line += "=" + string(e.Value)
			}
		}
		if len(c.Events) > 0 {
			out = append(out, line)
		}
		if c.Revision >= until {
			return out
		}
	}
}

func TestWatchOfAKeySkipsTheHistoryOnlyIfTheKeyIsUnchanged(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, frequent)
		old := c.put("k", "old").Revision
		changed := c.put("k", "new").Revision
		last := c.put("other", "1").Revision
		for from, want := range map[uint64]uint64{old: old - 1, changed: changed - 1, changed + 1: last} {
			w := c.leader().watch(t, store.WatchQuery{Key: "k", From: from})
			if got := w.(*feed.Watch).Passed(); got != want {
				t.Errorf("the watch from revision %d begins after %d, want %d", from, got, want)
			}
		}
	})
}

// No budget counts a change until it is sent, so a watch must not hold a large one behind others.
func TestLargeChangeIsABatchOfItsOwn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, frequent)
		small := c.put("k", "small").Revision
		large := c.put("k", strings.Repeat("v", 70_000)).Revision
		last := c.put("k", "small").Revision
		w := c.leader().watch(t, store.WatchQuery{Key: "k", From: small})
		defer w.Close()
		for _, until := range []uint64{small, large, last} {
			seen(t, w, until)
			if got := w.(*feed.Watch).Passed(); got != until {
				t.Errorf("the watch has read up to revision %d, want %d", got, until)
			}
		}
	})
}

func TestWatchAsksForMemoryOnlyBeforeItsLargeChanges(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, frequent)
		large := strings.Repeat("v", 70_000)
		c.put("other", large)
		small := c.put("k", "small").Revision
		granted := c.put("k", large).Revision
		c.put("k", large)
		w := c.leader().watch(t, store.WatchQuery{Key: "k", From: 1})
		defer w.Close()
		asked, released := 0, 0
		w.(*feed.Watch).UseMemory(func(int) (func(), error) {
			asked++
			if asked > 1 {
				return nil, &store.Error{Code: store.Overloaded}
			}
			return func() { released++ }, nil
		})
		if got := seen(t, w, small); len(got) != 1 || asked != 0 {
			t.Errorf("for %q the watch has asked %d times", got, asked)
		}
		if got := seen(t, w, granted); len(got) != 1 || asked != 1 || released != 0 {
			t.Errorf("for %.20q the watch has asked %d times, and released %d times", got, asked, released)
		}
		if _, err := w.Next(t.Context()); !errors.Is(err, store.Overloaded) || w.(*feed.Watch).Passed() != granted {
			t.Errorf("without memory, the watch has passed revision %d, and returned %v", w.(*feed.Watch).Passed(), err)
		}
	})
}

func TestWatchFindsItsKeysAmongLargeChangesOfOthers(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, frequent)
		large := strings.Repeat("v", 70_000)
		var want []string
		for _, key := range []string{"other", "k", "other", "other", "k", "other"} {
			revision := c.put(key, large).Revision
			if key == "k" {
				want = append(want, fmt.Sprint(revision, " k=", large))
			}
		}
		last := c.put("k", "last").Revision
		w := c.leader().watch(t, store.WatchQuery{Key: "k", From: 1})
		defer w.Close()
		if got := seen(t, w, last); !slices.Equal(got, append(want, fmt.Sprint(last, " k=last"))) {
			t.Errorf("the watch has seen %.20q", got)
		}
	})
}

func TestWatchOnAFollowerSurvivesASnapshotInstalledUnderIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, frequent)
		first := c.put("a/first", "1")
		away := c.follower()
		if _, err := away.get(within(t, 5*time.Second), "a/first", store.Strong); err != nil {
			t.Fatal(err)
		}
		w := away.watch(t, store.WatchQuery{Prefix: "a/", From: first.Revision + 1})
		var others []string
		for _, n := range c.names {
			if n != away.name {
				others = append(others, n)
			}
		}
		c.cut(away.name + "|" + strings.Join(others, ","))
		var want []string
		var last store.Result
		for i := range 200 {
			key := []string{"a/x", "b/y"}[i%2]
			res, err := c.leader(others...).replica.Write(within(t, 5*time.Second), store.Command{Op: store.Put, Key: key, Value: []byte(fmt.Sprint(i))})
			if err != nil {
				t.Fatal(err)
			}
			if last = res; key == "a/x" {
				want = append(want, fmt.Sprintf("%d a/x=%d", res.Revision, i))
			}
		}
		for _, n := range others {
			if err := c.nodes[n].replica.Snapshot(within(t, 5*time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		c.heal()
		got := seen(t, w, last.Revision)
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("got %d changes, want %d: %q", len(got), len(want), got)
		}
		if names, err := away.fs.List("/data/snapshots/7-0"); err != nil || len(names) == 0 {
			t.Errorf("no snapshot was installed, so this shows nothing: %v, %v", names, err)
		}
	})
}

// A watch that begins in the past reads the history in batches of 256 changes.
func TestWatchReturnsEveryChangeOfFullBatches(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		var want []string
		var first, last store.Result
		for i := range 600 {
			last = c.put("k", fmt.Sprint(i))
			if i == 0 {
				first = last
			}
			want = append(want, fmt.Sprintf("%d k=%d", last.Revision, i))
		}
		got := seen(t, c.leader().watch(t, store.WatchQuery{Key: "k", From: first.Revision}), last.Revision)
		if !slices.Equal(got, want) {
			t.Errorf("%d changes, want %d: %q", len(got), len(want), got)
		}
	})
}

func TestWatchEndsWhereNobodyProvesThatItHearsOfChanges(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.put("k", "v")
		m := c.follower()
		if _, err := m.get(within(t, 5*time.Second), "k", store.Strong); err != nil {
			t.Fatal(err)
		}
		w := m.watch(t, store.WatchQuery{All: true})
		if _, err := w.Next(within(t, 5*time.Second)); err != nil { // progress, while all is well
			t.Fatal(err)
		}
		var rest []string
		for _, n := range c.names {
			if n != m.name {
				rest = append(rest, n)
			}
		}
		c.cut(m.name + "|" + strings.Join(rest, ","))
		for range 20 {
			if _, err := w.Next(within(t, 5*time.Second)); err != nil {
				if store.AsError(err).Code != store.Unavailable {
					t.Errorf("the watch ended with %v", err)
				}
				return
			}
		}
		t.Error("a watch that is cut off went on giving notices of progress")
	})
}

// The history is cut by the leader once it is too large; who comes too late is told
// so, and what the oldest is.
func TestWatchFromBelowTheHistoryIsCompacted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Compaction.History = 64 << 10 })
		early := c.put("k", "early")
		w := c.leader().watch(t, store.WatchQuery{All: true, From: early.Revision})
		big := strings.Repeat("x", 1<<10)
		var last store.Result
		for range 80 {
			last = c.put("big", big)
		}
		<-time.After(5 * time.Second)
		for _, m := range c.nodes {
			if _, err := m.get(within(t, 5*time.Second), "k", store.Strong); err != nil {
				t.Fatal(err)
			}
			_, err := m.replica.Watch(t.Context(), store.WatchQuery{All: true, From: early.Revision})
			if e := store.AsError(err); e == nil || e.Code != store.Compacted || e.Try == "" {
				t.Errorf("%s: from a revision long gone: %v", m.name, err)
			}
			m.watch(t, store.WatchQuery{All: true, From: last.Revision})
		}
		if _, err := w.Next(within(t, time.Second)); store.AsError(err) == nil || store.AsError(err).Code != store.Compacted {
			t.Errorf("the watch that fell behind: %v", err)
		}
	})
}

func TestHistoryOlderThanAnHourIsCut(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		early := c.put("k", "1")
		<-time.After(70 * time.Minute)
		last := c.put("k", "2")
		<-time.After(5 * time.Second)
		if _, err := c.leader().replica.Watch(t.Context(), store.WatchQuery{All: true, From: early.Revision}); store.AsError(err) == nil || store.AsError(err).Code != store.Compacted {
			t.Errorf("from a revision of an hour ago: %v", err)
		}
		if got := seen(t, c.leader().watch(t, store.WatchQuery{All: true, From: last.Revision}), last.Revision); len(got) != 1 {
			t.Errorf("the last change: %q", got)
		}
	})
}

func TestWatchFromAFutureRevisionIsInvalidAndFromALateReplicaIsNot(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		late := c.follower()
		last := c.put("k", "v")
		if _, err := late.replica.Watch(t.Context(), store.WatchQuery{All: true, From: last.Revision + 1}); err != nil {
			t.Errorf("behind the last revision, at a replica that may be late: %v", err)
		}
		for _, m := range c.nodes {
			_, err := m.replica.Watch(t.Context(), store.WatchQuery{All: true, From: last.Revision + 10})
			if e := store.AsError(err); e == nil || e.Code != store.Invalid {
				t.Errorf("%s: from a revision that the group has not reached: %v", m.name, err)
			}
		}
	})
}

func TestHistoryIsInTheStateAfterAPowerCut(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, frequent)
		first := c.put("k", "0")
		var last store.Result
		for i := range 50 {
			last = c.put("k", fmt.Sprint(i+1))
		}
		m := c.leader()
		disk := c.crash(m)
		back := c.start(m.name, disk.CrashClone(vfs.CrashCloneCfg{}), c.names)
		c.leader()
		if got := seen(t, back.watch(t, store.WatchQuery{Key: "k", From: first.Revision}), last.Revision); len(got) != 51 {
			t.Errorf("%d of 51 changes: %q", len(got), got)
		}
	})
}

func TestWatchEndsWithItsReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.put("k", "v")
		m := c.leader()
		w := m.watch(t, store.WatchQuery{All: true})
		ended := make(chan error, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		go func() {
			for {
				if _, err := w.Next(ctx); err != nil {
					ended <- err
					return
				}
			}
		}()
		c.stop(m)
		if err := <-ended; store.AsError(err).Code != store.Unavailable {
			t.Errorf("%v", err)
		}
	})
}

func TestWatchIsNotOpenedWhereNothingProvesThatChangesAreHeard(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.put("k", "v")
		alone := c.follower()
		rest := c.others(alone)
		<-time.After(2 * time.Second)
		c.cut(alone.name + "|" + rest[0].name + "," + rest[1].name)
		<-time.After(time.Minute)
		w, err := alone.replica.Watch(within(t, 5*time.Second), store.WatchQuery{All: true})
		if !errors.Is(err, store.Unavailable) {
			t.Errorf("%v, %v, want Unavailable", w, err)
		}
	})
}
