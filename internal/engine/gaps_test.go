package engine

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func gapSpace(t *testing.T, cfg Config) *Space {
	t.Helper()
	cfg.Memory = true
	e, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() }) // one test fails the engine
	return e.Space(store.GroupID{Keyspace: 7}, 1)
}

func remove(t *testing.T, s *Space, key string) {
	t.Helper()
	b := s.Batch()
	b.Delete([]byte(key))
	commit(t, b)
}

// firstKeys returns the first n keys of a view from either end.
func firstKeys(t *testing.T, v *View, lo, hi string, back bool, n int) (keys []string) {
	t.Helper()
	rows := v.Scan
	if back {
		rows = v.ScanBack
	}
	var err error
	for key := range rows(bound(lo), bound(hi), &err) {
		if keys = append(keys, string(key)); len(keys) == n {
			break
		}
	}
	if err != nil {
		t.Error(err)
	}
	return keys
}

func TestScansDoNotStepOverDeletedRowsAgain(t *testing.T) {
	linktest.Large(t)
	const rounds = 3000
	numbered := func(i int) string { return fmt.Sprintf("j%05d", i) }
	for name, tc := range map[string]struct {
		stays string
		lag   int // rounds between the write of a key and its deletion
		key   func(round int) string
	}{
		"empty queue":         {key: numbered},
		"long queue":          {key: numbered, lag: 500},
		"first job is stuck":  {key: numbered, stays: "a"},
		"descending keys":     {key: func(i int) string { return numbered(rounds - i) }, lag: 3},
		"keys in no order":    {key: func(i int) string { return numbered(i * 7919 % rounds) }},
		"one key is replaced": {key: func(int) string { return "j" }, stays: "z"},
	} {
		for _, back := range []bool{false, true} {
			if back && name == "one key is replaced" {
				continue // Pebble reaches the newest version of a key through all older ones
			}
			s := gapSpace(t, Config{})
			if tc.stays != "" {
				set(t, s, tc.stays, "")
			}
			for i := range rounds {
				set(t, s, tc.key(i), "")
				v := s.View()
				if len(firstKeys(t, v, "", "-", back, 3)) == 0 {
					t.Fatalf("%s: the scan has found nothing", name)
				}
				v.Close()
				if i >= tc.lag {
					remove(t, s, tc.key(i-tc.lag))
				}
			}
			if reads := s.e.Figures().Reads / rounds; reads > 40 {
				t.Errorf("%s, backwards %t: a scan reads %d rows", name, back, reads)
			}
		}
	}
}

// Views of several ages scan any range, while rows come and go in runs.
func TestGapsChangeNoResult(t *testing.T) {
	linktest.Large(t)
	for seed := range uint64(4) {
		s := gapSpace(t, Config{MemTable: []uint64{32 << 10, 4 << 20}[seed%2]})
		random, rows := rand.New(rand.NewPCG(seed, 0)), map[string]bool{}
		var views []*View
		var contents [][]string
		for range 1000 {
			changeRun(t, s, random, rows)
			views, contents = append(views, s.View()), append(contents, slices.Sorted(maps.Keys(rows)))
			i := max(0, len(views)-1-random.IntN(2)*random.IntN(100))
			lo, hi, back := string(rowKey(random.IntN(150))), string(rowKey(150+random.IntN(200))), random.IntN(2) == 0
			expected := slices.DeleteFunc(slices.Clone(contents[i]), func(key string) bool { return key < lo || key >= hi })
			if back {
				slices.Reverse(expected)
			}
			if got := firstKeys(t, views[i], lo, hi, back, 0); !slices.Equal(got, expected) {
				t.Fatalf("seed %d: from %s to %s are %v, want %v", seed, lo, hi, got, expected)
			}
		}
		if n := len(s.e.gaps.list); n == 0 || n > s.e.gaps.limit {
			t.Errorf("seed %d: there are %d gaps, the limit is %d", seed, n, s.e.gaps.limit)
		}
		for _, v := range views {
			v.Close()
		}
	}
}

// changeRun writes a few neighboring rows or deletes many, in s and in rows.
func changeRun(t *testing.T, s *Space, random *rand.Rand, rows map[string]bool) {
	t.Helper()
	b, from := s.Batch(), random.IntN(300)
	if random.IntN(2) == 0 {
		for i := range 1 + random.IntN(3) {
			b.Set(rowKey(from+i), nil)
			rows[string(rowKey(from+i))] = true
		}
	} else {
		for i := range random.IntN(40) {
			b.Delete(rowKey(from + i))
			delete(rows, string(rowKey(from+i)))
		}
	}
	commit(t, b)
}

// Each commit moves the only row, so every view has exactly one.
func TestGapsHideNoRowOfAConcurrentCommit(t *testing.T) {
	s := gapSpace(t, Config{})
	set(t, s, string(rowKey(0)), "")
	done := make(chan struct{})
	var readers sync.WaitGroup
	for i := range 3 {
		readers.Go(func() {
			for !t.Failed() {
				select {
				case <-done:
					return
				default:
				}
				v := s.View()
				if keys := firstKeys(t, v, "", "-", i == 0, 0); len(keys) != 1 {
					t.Errorf("a view has the rows %v", keys)
				}
				v.Close()
			}
		})
	}
	for i := range 3000 {
		b := s.Batch()
		b.Delete(rowKey(i * 37 % 500))
		b.Set(rowKey((i+1)*37%500), nil)
		commit(t, b)
	}
	close(done)
	readers.Wait()
}

func TestWrongGapFailsACheckedEngine(t *testing.T) {
	s := gapSpace(t, Config{CheckCaches: true})
	set(t, s, "b", "")
	s.e.gaps.list = []gap{{keyRange: keyRange{s.key([]byte("a")), s.key([]byte("c"))}}}
	s.e.gaps.any.Store(true)
	v := s.View()
	defer v.Close()

	var err error
	for range v.Scan(nil, nil, &err) {
		t.Error("the scan has a row")
	}

	if !errors.Is(err, ErrWrongCache) || !errors.Is(s.e.Err(), ErrWrongCache) {
		t.Errorf("the scan returns %v, and the engine %v", err, s.e.Err())
	}
}

func TestBatchInAnyOrderSplitsEveryGapOfItsRows(t *testing.T) {
	for seed := range uint64(50) {
		s := gapSpace(t, Config{})
		for _, lo := range []int{3, 8, 9, 15} {
			s.e.gaps.list = append(s.e.gaps.list, gap{keyRange: keyRange{s.key(rowKey(lo)), s.key(rowKey(lo + 1 + lo%2))}})
		}
		s.e.gaps.any.Store(true)
		b, rows := s.Batch(), rand.New(rand.NewPCG(seed, 0)).Perm(20)[:8]
		for _, n := range rows {
			b.Set(rowKey(n), nil)
		}
		commit(t, b)
		for _, n := range rows {
			key := s.key(rowKey(n))
			if first, end := s.e.gaps.within(keyRange{key, successor(key)}); first != end {
				t.Errorf("after the rows %v, row %d is in a gap", rows, n)
			}
		}
	}
}
