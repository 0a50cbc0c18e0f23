package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// fullKey describes a key that is at the limits of its policy.
type fullKey struct {
	policy          store.Policy
	siblings, bytes int
}

var fullKeys = []fullKey{
	{store.Set, store.MaxFields, store.MaxValue},
	{store.Map, store.MaxFields, store.MaxValue},
	{store.Siblings, maxSiblings, maxSiblingBytes},
	{store.LWW, maxSiblingBytes / store.MaxValue, maxSiblingBytes},
}

// The actor of the values of full keys, and that of a peer's later writes.
const filler, remoteActor = 3, 5

func (k fullKey) dot(key, i int) causal.Dot {
	return causal.Dot{Actor: filler, N: uint64(key*k.siblings + i + 1)}
}

func (k fullKey) field(i int) string {
	switch k.policy {
	case store.Set:
		return fmt.Sprintf("%0*d", k.bytes/k.siblings, i)
	case store.Map:
		return fmt.Sprintf("%04d", i)
	}
	return ""
}

// fill stores full keys. The first sibling of each has the deadline. It runs on the applier.
func (k fullKey) fill(a *Applier, keys int, deadline uint64) error {
	a.cfg.Policy = k.policy
	value := make([]byte, k.bytes/k.siblings-len(k.field(0)))
	for key := range keys {
		siblings := make([]causal.Sibling, k.siblings)
		for i := range siblings {
			siblings[i] = causal.Sibling{Dot: k.dot(key, i), Field: k.field(i), Value: value}
			a.state.vector.Set(siblings[i].Dot)
		}
		siblings[0].Deadline = deadline
		a.state.begin()
		a.state.store(fmt.Sprint(key), nil, siblings, engine.ValueID{})
		if err := a.state.commit(false); err != nil {
			return err
		}
	}
	return nil
}

// write returns a tiny write to a full key. It replaces a sibling, deletes one, or deletes all. If beyond is set, it
// exceeds the limits.
func (k fullKey) write(rng *rand.Rand, key int, beyond bool) *Write {
	i := rng.IntN(k.siblings)
	w := &Write{Cmd: store.Command{Op: store.Put, Key: fmt.Sprint(key), Field: k.field(i)}, done: make(chan struct{})}
	if !k.policy.Fields() {
		w.Context = &causal.Context{Seen: causal.VectorOf(k.dot(key, i)), Exact: true}
	}
	switch choice := rng.IntN(3); {
	case beyond && k.policy.Fields():
		w.Cmd.Field = "one more"
	case beyond:
		w.Cmd.Blind, w.Cmd.Value, w.Context = true, []byte("v"), nil
	case choice == 0:
		w.Cmd.Op = store.Delete
	case choice == 1:
		w.Cmd.Op, w.Cmd.Field, w.Context = store.Delete, "", &causal.Context{Seen: causal.VectorOf(k.dot(key, k.siblings-1))}
	}
	return w
}

// commitBounded commits one batch, and checks its work and its allocations. A batch may exceed batchWork by one write,
// which looks its row up twice, writes it twice and logs it. It runs on the applier.
func (k fullKey) commitBounded(t *testing.T, a *Applier, g *group) error {
	synctest.Wait() // for the engine, which allocates too
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	a.state.begin()
	changed, err := a.gather(g)
	runtime.ReadMemStats(&after)
	if work, most := a.state.work(), 2*batchWork+5*k.bytes; work > most {
		t.Errorf("a batch has the work %d, the bound is %d", work, most)
	}
	if allocated, most := int(after.TotalAlloc-before.TotalAlloc), 4*batchWork+10*k.bytes; allocated > most {
		t.Errorf("a batch has allocated %d bytes, the bound is %d", allocated, most)
	}
	if err != nil || !changed {
		a.state.drop()
		return err
	}
	defer a.state.remember()
	return a.state.batch.Commit(false)
}

// Tiny writes expand to the rows of their keys, whether they come from clients, peers or deadlines.
func TestWorkOfEachBatchIsBounded(t *testing.T) {
	linktest.Bulk(t)
	sources := map[string]func(t *testing.T, a *Applier, k fullKey, rng *rand.Rand, keys []int) error{
		"clients": func(t *testing.T, a *Applier, k fullKey, rng *rand.Rand, keys []int) error {
			return writeToFullKeys(t, a, k, rng, keys, false)
		},
		"refused": func(t *testing.T, a *Applier, k fullKey, rng *rand.Rand, keys []int) error {
			return writeToFullKeys(t, a, k, rng, keys, true)
		},
		"peer":   replicateToFullKeys,
		"expiry": expireFullKeys,
	}
	for seed, k := range fullKeys {
		for name, source := range sources {
			t.Run(fmt.Sprint(k.policy, "/", name), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					rng := rand.New(rand.NewPCG(uint64(seed), uint64(len(name))))
					count := 5
					if name == "refused" { // they are quick
						count = 6 + (16<<20)/k.bytes
					}
					keys := append(rng.Perm(count), rng.IntN(count), rng.IntN(count))
					members, deadline := []string{"n1"}, uint64(0)
					switch name {
					case "peer":
						members = append(members, "n2")
					case "expiry":
						deadline = deadlineOf(time.Now(), -time.Hour)
					}
					a := start(t, "n1", members...)
					if err := a.run(func() error {
						if err := k.fill(a, count, deadline); err != nil {
							return err
						}
						if rng.IntN(2) == 0 { // as after a restart
							a.state.cache.Reset()
							a.state.wasEmpty = false
						}
						return source(t, a, k, rng, keys)
					}); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

func writeToFullKeys(t *testing.T, a *Applier, k fullKey, rng *rand.Rand, keys []int, beyond bool) error {
	var writes []*Write
	for _, key := range keys {
		writes = append(writes, k.write(rng, key, beyond))
		a.local.Put(writes[len(writes)-1])
	}
	for left := len(writes); left > 0; {
		g := new(group)
		if err := k.commitBounded(t, a, g); err != nil {
			return err
		}
		left -= len(g.writes)
	}
	for _, w := range writes {
		refused := errors.Is(w.err, store.TooLarge) || errors.Is(w.err, store.TooManySiblings)
		if refused != beyond {
			t.Errorf("a write returned %v; it is beyond the limits: %t", w.err, beyond)
		}
	}
	return nil
}

func replicateToFullKeys(t *testing.T, a *Applier, k fullKey, rng *rand.Rand, keys []int) error {
	var entries []codec.Entry
	for n, key := range keys {
		e := codec.Entry{Key: fmt.Sprint(key), Write: causal.Write{Dot: causal.Dot{Actor: remoteActor, N: uint64(n + 1)}, Delete: true}}
		superseded := []int{1, k.siblings}[rng.IntN(2)]
		for i := range superseded {
			e.Supersedes = append(e.Supersedes, k.dot(key, i))
		}
		e.Encode()
		entries = append(entries, e)
	}
	for len(entries) > 0 {
		b := &remoteBatch{peer: "n2", entries: entries}
		if err := k.commitBounded(t, a, &group{batches: []*remoteBatch{b}}); err != nil || b.err != nil {
			return errors.Join(err, b.err)
		}
		entries = b.rest
	}
	return nil
}

func expireFullKeys(t *testing.T, a *Applier, k fullKey, _ *rand.Rand, _ []int) error {
	expired := 0
	for a.state.next != 0 {
		g := &group{due: true}
		if err := k.commitBounded(t, a, g); err != nil {
			return err
		}
		expired += g.applied
	}
	if expired == 0 {
		t.Error("no value has expired")
	}
	return nil
}

func TestLargeRowWaitsForATurn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		put(t, a, "large", strings.Repeat("v", 2*turnBytes))
		var others []*engine.Batch
		for b := a.space.Batch(); b.TryTurn(); b = a.space.Batch() {
			others = append(others, b)
		}
		put(t, a, "small", "v")
		put(t, a, "replaced", strings.Repeat("v", 2*turnBytes))
		put(t, a, "replaced", strings.Repeat("w", 2*turnBytes))
		done := make(chan error, 1)
		go func() {
			_, err := a.Write(t.Context(), &Write{Cmd: store.Command{Op: store.Put, Key: "large", Blind: true}})
			done <- err
		}()
		time.Sleep(time.Second)
		if len(done) > 0 {
			t.Error("a large value was rewritten without a turn")
		}
		for _, b := range others {
			b.Close()
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A node may have hundreds of groups, so none may keep a large row between its commits.
func TestIdleApplierKeepsNoLargeRows(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := start(t, "n1", "n1")
		k := fullKeys[len(fullKeys)-1]
		if err := a.run(func() error {
			a.state.recent = make([]logged, 0, 100) // as after many small writes
			array := a.state.recent[:100]
			if err := k.fill(a, 1, 0); err != nil {
				return err
			}
			if c, _ := a.state.cache.Get("0"); len(c.siblings) > 0 {
				t.Errorf("the cache has a row of %d bytes", c.size)
			}
			for n := range uint64(2) {
				e := codec.Entry{Key: "0", Write: causal.Write{Delete: true, Supersedes: []causal.Dot{k.dot(0, int(n))}}}
				if _, _, err := a.commitOwn([]codec.Entry{e}); err != nil {
					return err
				}
			}
			if array[1].siblingsRow != nil {
				t.Error("the end of the log still uses an array that refers to a dropped row")
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	})
}
