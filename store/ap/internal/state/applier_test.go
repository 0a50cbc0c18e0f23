package state

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

func TestCommitWaitsOnlyForCallersWhoAreExpected(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		answered, come, gathered int
		awaited                  bool
		took, wait               time.Duration
	}{
		"all callers return":      {answered: 16, took: ms, come: 16, gathered: 16, wait: ms},
		"one is missing":          {answered: 16, took: ms, come: 15, gathered: 15, wait: 2 * ms},
		"slow disk":               {answered: 16, took: time.Second, wait: 3 * ms},
		"few callers":             {answered: 7, took: ms, come: 1},
		"callers wait for others": {answered: 16, took: ms, come: 16, awaited: true},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a := &Applier{local: newWriteQueue(nil), Tracker: tracker.New(tracker.NewPlaced(tracker.Placement{}, "n1", true), time.Now, nil, false)}
			if c.awaited {
				a.Tracker.Acks.Awaited.Add(1)
			}
			began := time.Now()
			g := &group{now: began}
			a.expect(c.answered, c.took)
			time.AfterFunc(ms, func() {
				for range c.come {
					a.local.Put(new(Write))
				}
			})
			for w := a.nextLocal(g); w != nil; w = a.nextLocal(g) {
				g.writes = append(g.writes, w)
			}
			if len(g.writes) != c.gathered || time.Since(began) != c.wait {
				t.Errorf("%s: %d writes after %v, want %d after %v", name, len(g.writes), time.Since(began), c.gathered, c.wait)
			}
			if c.gathered > 0 && g.now.Sub(began) != ms {
				t.Errorf("%s: the writes came after %v, and are stamped after %v", name, ms, g.now.Sub(began))
			}
		})
	}
}

func TestRequestsBelowTheLowestOpenOneAreForgotten(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		write := func(value string, number, lowest uint64) error {
			request := store.Request{Session: 9, Number: number, Lowest: lowest}
			_, err := a.Write(t.Context(), &Write{Cmd: store.Command{Op: store.Put, Key: "k", Value: []byte(value), Request: request}})
			return err
		}
		for n := range uint64(10) {
			if err := write("v", n+1, n+1); err != nil {
				t.Fatal(err)
			}
		}
		if err := write("straggler", 4, 1); !errors.Is(err, store.SessionExpired) {
			t.Errorf("the error is %v, want %s", err, store.SessionExpired)
		}
		if err := a.run(func() (failed error) {
			if n := a.state.requests.count; n != 1 {
				t.Errorf("%d requests are remembered", n)
			}
			for key := range a.state.rows(rowRequest, &failed) {
				t.Errorf("the request %x has a row", key)
			}
			siblings, err := a.state.committed("k")
			if len(siblings) != 1 || string(siblings[0].Value) != "v" {
				t.Errorf("the key holds %v", siblings)
			}
			return errors.Join(failed, err)
		}); err != nil {
			t.Error(err)
		}
	})
}

func TestMergeThatCannotReadItsFirstRowIsEnded(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		if err := a.run(func() error {
			defer a.publish()
			b := a.space.Batch()
			b.Set(keyRow("k"), []byte{0xff})
			return b.Commit(false)
		}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, err := a.Merge(Summary{Vector: causal.Vector{7: 1}.History()}); err == nil || errors.Is(err, errMerging) {
				t.Errorf("Merge returned %v, want the error of the row", err)
			}
		}
	})
}

func TestSessionsThatWereIdleLongestAreForgottenFirst(t *testing.T) {
	q := newRequests()
	forgotten := map[uint64]int{}
	forget := func(session, _ uint64) { forgotten[session]++ }
	for i := range uint64(maxAnswers) {
		q.record(store.Request{Session: 1 + i%4, Number: 1 + i}, Result{}, true, forget)
	}
	q.record(store.Request{Session: 1, Number: maxAnswers + 1}, Result{}, true, forget)
	if len(forgotten) != 1 || forgotten[2] != maxAnswers/4 || q.count != maxAnswers*3/4+1 {
		t.Errorf("%v were forgotten, %d are left", forgotten, q.count)
	}
	if _, _, err := q.find(store.Request{Session: 2, Number: 2, Retry: true}); store.AsError(err).Code != store.Unknown {
		t.Errorf("the retry of a forgotten request: %v", err)
	}
	for i := range uint64(2 * maxAnswers) { // one session that never says what it is done with
		q.record(store.Request{Session: 5, Number: 1 + i}, Result{}, true, forget)
	}
	if q.count != maxAnswers || len(q.sessions) != 1 || q.idle.Len() != 1 {
		t.Errorf("%d answers of %d sessions are left", q.count, len(q.sessions))
	}
}

func TestCursorBeginsNearWhatThePeerLacks(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		for i := range 3*milestone + 10 {
			put(t, a, fmt.Sprint(i), "v")
		}
		v, _, err := a.Views.Acquire()
		if err != nil {
			t.Fatal(err)
		}
		defer a.Views.Release(v)
		for have, want := range map[uint64]uint64{
			0:                0,
			milestone - 1:    0,
			milestone:        milestone,
			2*milestone + 17: 2 * milestone,
			3*milestone + 10: 3*milestone + 10,
		} {
			got, err := v.CursorOf(causal.Vector{a.Tracker.Actors.Own(): have}.History())
			if err != nil || got != want {
				t.Errorf("with %d the cursor begins behind %d, want %d (%v)", have, got, want, err)
			}
		}
	})
}

func TestDeadlineIsNeverBeforeTheTTLIsOver(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		now := time.Unix(rapid.Int64Range(0, 1<<33).Draw(t, "s"), rapid.Int64Range(0, 1e9-1).Draw(t, "ns"))
		ttl := time.Duration(rapid.Int64Range(int64(store.MinTTL), int64(store.MaxTTL)).Draw(t, "ttl"))
		ends := time.UnixMilli(int64(deadlineOf(now, ttl)))
		if d := ends.Sub(now) - ttl; d < 0 || d >= time.Millisecond {
			t.Fatalf("put at %v for %v, it ends at %v", now, ttl, ends)
		}
	})
}

// smallWrites is the number of small values that a test adds to a key with a large one.
const smallWrites = 10

// Each write to a key puts all its siblings into the batch, so the size of the writes does not bound a commit.
func TestCommitsToALargeKeyAreBounded(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	for name, c := range map[string]struct {
		members []string
		write   func(t *testing.T, a *Applier)
		want    int // siblings in the end
	}{
		"clients": {[]string{"n1"}, func(t *testing.T, a *Applier) { putSmall(t, a, 0) }, 1 + smallWrites},
		"expiry":  {[]string{"n1"}, func(t *testing.T, a *Applier) { putSmall(t, a, time.Second) }, 1},
		"peer": {[]string{"n1", "n2"}, func(t *testing.T, a *Applier) {
			if err := a.Replicate("n2", smallEntries()); err != nil {
				t.Error(err)
			}
		}, 1 + smallWrites},
		"backup": {[]string{"n1"}, loadSmall, 1 + smallWrites},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				a := start(t, "n1", c.members...)
				a.cfg.Committed = func(writes, _ int, _ time.Duration) {
					if writes > 2 {
						t.Errorf("a commit has %d writes", writes)
					}
				}
				put(t, a, "k", string(make([]byte, store.MaxValue)))
				c.write(t, a)
				time.Sleep(2 * time.Second)
				v, _, err := a.Views.Acquire()
				if err != nil {
					t.Fatal(err)
				}
				defer a.Views.Release(v)
				if siblings, err := v.Siblings("k"); len(siblings) != c.want {
					t.Errorf("the key has %d siblings, want %d: %v", len(siblings), c.want, err)
				}
			})
		})
	}
}

// putSmall adds small values to the key k. All puts are queued before the applier takes the first.
func putSmall(t *testing.T, a *Applier, ttl time.Duration) {
	var puts sync.WaitGroup
	defer puts.Wait()
	err := a.run(func() error {
		for range smallWrites {
			puts.Go(func() {
				c := store.Command{Op: store.Put, Key: "k", Value: []byte("v"), Blind: true, TTL: ttl}
				if _, err := a.Write(t.Context(), &Write{Cmd: c}); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// smallEntries returns concurrent puts of another actor to the key k.
func smallEntries() []codec.Entry {
	entries := make([]codec.Entry, smallWrites)
	for i := range entries {
		entries[i] = codec.Entry{Key: "k", Write: causal.Write{Dot: causal.Dot{Actor: 5, N: uint64(i + 1)}, Value: []byte("v")}}
		entries[i].Encode()
	}
	return entries
}

// loadSmall restores small values of the key k, and reports each commit.
func loadSmall(t *testing.T, a *Applier) {
	for entries := smallEntries(); len(entries) > 0; {
		_, rest, err := a.Load(entries)
		if err != nil {
			t.Fatal(err)
		}
		a.cfg.Committed(len(entries)-len(rest), 0, 0)
		entries = rest
	}
}

// start runs the applier of a node until the test ends. The test must be in a bubble.
func start(t *testing.T, node string, members ...string) *Applier {
	e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem(), MemTable: 256 << 10, Cache: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	a, err := Open(Config{
		Node: node, Placement: tracker.Placement{Members: members}, Policy: store.LWW, Durability: store.OS, LogBytes: 64 << 20,
		Engine: e, Clock: time.Now, Ready: func() {}, Committed: func(int, int, time.Duration) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- a.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, e.Close()); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	return a
}

// put writes a value, and returns the dot of the write.
func put(t *testing.T, a *Applier, key, value string) causal.Dot {
	t.Helper()
	did, err := a.Write(t.Context(), &Write{Cmd: store.Command{Op: store.Put, Key: key, Value: []byte(value)}})
	if err != nil {
		t.Fatal(err)
	}
	return did.Dot
}
