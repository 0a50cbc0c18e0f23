package kvstate

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// countAll adds up the pages of a count.
func countAll(t *testing.T, v *View, q store.Query) (sum uint64) {
	t.Helper()
	q.Count = true
	for after := ""; ; q.Page = "later" {
		page, more, err := v.Page(t.Context(), q, after)
		if err != nil || q.CountStep > 0 && page.Count > uint64(q.CountStep) || q.CountStep == 0 && more != "" {
			t.Fatalf("%+v: a page has %d keys, and %q is next: %v", q, page.Count, more, err)
		}
		if sum, after = sum+page.Count, more; more == "" {
			return sum
		}
	}
}

func TestSecondCountReadsOnlyTheChanges(t *testing.T) {
	m := startedWith(t, engine.Config{Memory: true}, nil)
	putAll(t, m, 5000)
	countAll(t, m.Current(), store.Query{})
	applyEach(t, m, []*logpb.Command{
		{Op: logpb.Command_OP_PUT, Key: "new"}, {Op: logpb.Command_OP_PUT, Key: "newer"},
		{Op: logpb.Command_OP_PUT, Key: "7"}, {Op: logpb.Command_OP_DELETE, Key: "8"}, {Op: logpb.Command_OP_DELETE, Key: "absent"},
	})
	before := m.cfg.Engine.Figures().Reads

	n := countAll(t, m.Current(), store.Query{})

	if reads := m.cfg.Engine.Figures().Reads - before; n != 5001 || reads > 10 {
		t.Errorf("the count is %d, and has read %d rows", n, reads)
	}
}

// Views of several ages count while keys come and go, the history is cut, and snapshots replace the state.
func TestKeptCountsChangeNoResult(t *testing.T) {
	linktest.Large(t)
	m, random := started(t), rand.New(rand.NewPCG(3, 4))
	var views []*View
	for round := range 600 {
		applyEach(t, m, randomEntry(random, round))
		switch random.IntN(60) {
		case 0:
			reinstall(t, m)
		case 1:
			applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_TRIM, ExpectRevision: m.Current().Revision}})
		}
		views = append(views, latest(t, m))
		v := views[max(0, len(views)-1-random.IntN(2)*random.IntN(4))]
		q := store.Query{Prefix: fmt.Sprint(1 + random.IntN(2)), CountStep: uint32(30 * random.IntN(2))}
		if got, want := countAll(t, v, q), len(pageOf(t, v, store.Query{Prefix: q.Prefix, Limit: 1 << 20, KeysOnly: true}).Items); got != uint64(want) {
			t.Fatalf("round %d: %+v counts %d keys, want %d", round, q, got, want)
		}
	}
}
