package client_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// delayPages makes each page take so long, and returns a function that lists the limits of all requests.
func (w *cluster) delayPages(s *shelf, delay func() time.Duration) (limits func() []int) {
	var asked []int
	w.each(func(n *node) {
		n.scan = func(group store.GroupID, q store.Query) (store.Page, error) {
			s.mu.Lock()
			asked = append(asked, q.Limit)
			s.mu.Unlock()
			time.Sleep(delay())
			return s.page(n.name, group, q)
		}
	})
	return func() []int {
		synctest.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Clone(asked)
	}
}

func always(d time.Duration) func() time.Duration { return func() time.Duration { return d } }

func TestScanFetchesWhileTheCallerConsumes(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		const page = 512 * time.Millisecond // to fetch one, and to consume one
		s, ks := w.shelve(10*256), w.keyspace()
		w.delayPages(s, always(page))
		began := time.Now()
		for _, err := range ks.Scan(t.Context(), store.Query{}) {
			must(t, err)
			time.Sleep(page / 256)
		}
		if took := time.Since(began); took != 12*page {
			t.Errorf("ten pages took %v, want two fetches and the time to consume all", took)
		}
	})
}

func TestScanIsOnePageAheadAtMost(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		s, ks := w.shelve(6000), w.keyspace()
		limits := w.delayPages(s, always(0))
		for item, err := range ks.Scan(t.Context(), store.Query{}) {
			if must(t, err); item.Key == s.keys[256] {
				time.Sleep(time.Minute)
				break
			}
		}
		if got := limits(); len(got) != 3 {
			t.Errorf("the caller stopped in the second page, and the requests were for %v items", got)
		}
	})
}

func TestPagesOfAScanFitItsCaller(t *testing.T) {
	for name, c := range map[string]struct {
		limit   int
		perItem time.Duration
		want    []int
	}{
		"quick":   {0, 0, []int{256, 1000, 1000}},
		"slow":    {0, 2 * time.Millisecond, slices.Repeat([]int{256}, 7)},
		"limited": {300, 0, []int{256, 44}},
	} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			s, ks := w.shelve(1700), w.keyspace()
			limits := w.delayPages(s, always(0))
			for _, err := range ks.Scan(t.Context(), store.Query{Limit: c.limit}) {
				must(t, err)
				time.Sleep(c.perItem)
			}
			if got := limits(); !slices.Equal(got, c.want) {
				t.Errorf("%s: requests for %v items, want %v", name, got, c.want)
			}
		})
	}
}

func TestEndOfAScanCancelsItsFetch(t *testing.T) {
	for _, byContext := range []bool{false, true} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			s, ks := w.shelve(3000), w.keyspace()
			var pages atomic.Int64
			limits := w.delayPages(s, func() time.Duration { return time.Duration(pages.Add(1)/3) * time.Minute })
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			began := time.Now()
			var last error
			for item, err := range ks.Scan(ctx, store.Query{}) {
				if last = err; item.Key != s.keys[256] {
					continue
				}
				synctest.Wait() // the third page is requested, and hangs
				if !byContext {
					break
				}
				cancel()
			}
			if byContext {
				wantCode(t, last, store.Canceled)
			}
			took := time.Since(began)
			time.Sleep(2 * time.Minute)
			if got := limits(); took > 0 || len(got) != 3 {
				t.Errorf("the loop took %v, and the requests were for %v items", took, got)
			}
		})
	}
}

func TestScannerContinuesAfterABreak(t *testing.T) {
	for _, cancels := range []bool{false, true} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			s, ks := w.shelve(3500), w.keyspace()
			limits := w.delayPages(s, always(time.Millisecond))
			scanner, err := ks.BeginScan(t.Context(), store.Query{})
			must(t, err)
			var keys []string
			for range len(s.keys) / 100 {
				ctx, cancel := context.WithCancel(t.Context())
				for item, err := range scanner.Items(ctx) {
					must(t, err)
					if keys = append(keys, item.Key); len(keys)%100 > 0 {
						continue
					}
					if cancels {
						cancel()
					}
					break
				}
				cancel()
			}
			if got := limits(); !slices.Equal(keys, s.keys) || !cancels && len(got) != 5 {
				t.Errorf("canceled: %v; %d keys from requests for %v items", cancels, len(keys), got)
			}
		})
	}
}

func TestFailedFetchIsReportedAfterTheItemsBefore(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		s := w.shelve(3000)
		var pages atomic.Int64
		w.each(func(n *node) {
			n.scan = func(group store.GroupID, q store.Query) (store.Page, error) {
				if pages.Add(1) > 2 {
					return store.Page{}, &store.Error{Code: store.Compacted}
				}
				return s.page(n.name, group, q)
			}
		})
		keys, err := collect(w.keyspace(), t, store.Query{}, client.At(client.Strong))
		if wantCode(t, err, store.Compacted); !slices.Equal(keys, s.keys[:1256]) {
			t.Errorf("%d keys before the error, want two whole pages", len(keys))
		}
	})
}
