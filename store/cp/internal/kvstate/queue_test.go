package kvstate

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

func latest(t *testing.T, m *Machine) *View {
	t.Helper()
	v, err := m.Latest()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Close)
	return v
}

func pageOf(t *testing.T, v *View, q store.Query) store.Page {
	t.Helper()
	page, _, err := v.Page(t.Context(), q, "")
	if err != nil {
		t.Fatal(err)
	}
	return page
}

func TestScanOfAQueueBeginsAfterItsDeletedKeys(t *testing.T) {
	m := started(t)
	for i := range 10 {
		key := fmt.Sprint("q/", i)
		created := applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_PUT, Key: key}})[0].Revision
		v := latest(t, m)
		if ahead, known, err := v.Ahead("q/", key, created); ahead != "" || !known || err != nil {
			t.Errorf("ahead of %s is %q, %v, %v", key, ahead, known, err)
		}
		if start := m.heads.start(v, "q/"); start != key {
			t.Errorf("a scan begins at %q, want %q", start, key)
		}
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_DELETE, Key: key}})
		if _, known, err := latest(t, m).Ahead("q/", key, created); known || err != nil {
			t.Errorf("the deleted key %s has a place: %v, %v", key, known, err)
		}
	}
}

func TestCachedHeadsAreLimited(t *testing.T) {
	var heads queueHeads
	for i := range 3 * maxHeads {
		heads.raise(&View{}, fmt.Sprint(i, "/"), fmt.Sprint(i, "/a"))
		if len(heads.byPrefix) > maxHeads {
			t.Fatalf("%d heads are cached", len(heads.byPrefix))
		}
	}
}

func TestCachedHeadsEndWithTheirGeneration(t *testing.T) {
	var heads queueHeads
	old, restored := &View{}, &View{Generation: 1}
	heads.raise(old, "q/", "q/5")
	heads.advance(restored)
	heads.raise(old, "q/", "q/5")
	if start := heads.start(restored, "q/"); start != "" {
		t.Errorf("a scan of the restored state begins at %q", start)
	}
	heads.raise(restored, "q/", "q/7")
	if start := heads.start(old, "q/"); start != "" {
		t.Errorf("a scan of the old state begins at %q", start)
	}
}

// Readers use views of several ages while keys come and go in any order.
func TestCachedHeadsChangeNoResult(t *testing.T) {
	m, random := started(t), rand.New(rand.NewPCG(1, 2))
	prefixes := []string{"q/", "q/3/"}
	var views []*View
	for range 1000 {
		c := &logpb.Command{Op: logpb.Command_OP_DELETE, Key: fmt.Sprint(prefixes[random.IntN(2)], random.IntN(6))}
		if random.IntN(3) == 0 {
			c.Op = logpb.Command_OP_PUT
		}
		applyEach(t, m, []*logpb.Command{c})
		views = append(views, latest(t, m))
		v, prefix := views[max(0, len(views)-1-random.IntN(4))], prefixes[random.IntN(2)]
		uncached := *v
		uncached.heads = nil
		for _, q := range []store.Query{{Limit: 99}, {Limit: 99, Reverse: true}, {Limit: 99, To: prefix + "2"}, {Count: true}} {
			q.Prefix = prefix
			if got, want := pageOf(t, v, q), pageOf(t, &uncached, q); !reflect.DeepEqual(got, want) {
				t.Fatalf("%+v reads %+v, want %+v", q, got, want)
			}
		}
		checkAhead(t, v, prefix, pageOf(t, &uncached, store.Query{Prefix: prefix, Limit: 99}).Items)
	}
}

// checkAhead checks View.Ahead for each of the items, which are all that have the prefix.
func checkAhead(t *testing.T, v *View, prefix string, items []store.Item) {
	t.Helper()
	for _, own := range items {
		var want store.Item
		for _, item := range items {
			nested := strings.Contains(item.Key[len(prefix):], "/")
			if !nested && want.Created < item.Created && item.Created < own.Created {
				want = item
			}
		}
		if got, known, err := v.Ahead(prefix, own.Key, own.Created); got != want.Key || !known || err != nil {
			t.Fatalf("ahead of %s is %q, %v, %v; want %q", own.Key, got, known, err, want.Key)
		}
	}
}
