package kvstate

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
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

func TestAheadDoesNotStepOverEarlierHolders(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	const holders = 2000
	for i := range holders {
		key := fmt.Sprintf("q/%04d", i)
		created := applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_PUT, Key: key}})[0].Revision
		if ahead, known, err := m.Current().Ahead("q/", key, created); ahead != "" || !known || err != nil {
			t.Errorf("ahead of %s is %q, %v, %v", key, ahead, known, err)
		}
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_DELETE, Key: key}})
		if _, known, err := m.Current().Ahead("q/", key, created); known || err != nil {
			t.Errorf("the deleted key %s has a place: %v, %v", key, known, err)
		}
	}
	if reads := m.cfg.Engine.Figures().Reads; reads > 50*holders {
		t.Errorf("%d holders have read %d rows", holders, reads)
	}
}

// Readers use views of several ages while keys come and go in any order.
func TestAheadIsTheYoungestOlderKey(t *testing.T) {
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
		checkAhead(t, v, prefix, pageOf(t, v, store.Query{Prefix: prefix, Limit: 99}).Items)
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
