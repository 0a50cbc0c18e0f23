package storetest

import (
	"time"

	"github.com/dialkv/dialkv/store"
)

var ttlTests = []contractTest{
	{name: "a change of a TTL is a write of the same value", mode: store.CP, check: func(g *group) {
		put := g.put("k", "v")
		w := g.watch(g.home, store.WatchQuery{Key: "k", From: put.Revision + 1})
		defer w.Close()
		set := g.do(store.Command{Op: store.SetTTL, Key: "k", TTL: time.Hour})
		if item := g.holds("k", "v").Items[0]; !set.Found || item.Revision != set.Revision || item.Version != 2 || item.Created != put.Revision {
			g.Errorf("after %+v the key is %+v", set, item)
		}
		if e := w.next().Events[0]; !sameEvent(e, store.Event{Key: "k", Value: []byte("v"), Replaced: put.Revision, Version: 2, Lease: set.Lease}) {
			g.Errorf("a watch sees %+v", e)
		}
		g.refused(store.Conflict, store.Command{Op: store.RemoveTTL, Key: "k", If: store.Condition{Kind: store.IfRevision, Revision: put.Revision}})
		g.wantRemaining("k", time.Hour)
		if r := g.do(store.Command{Op: store.RemoveTTL, Key: "k"}); r.Replaced != set.Revision {
			g.Errorf("the removal of the TTL returns %+v", r)
		}
		g.wantRemaining("k", 0)
	}},
	{name: "an absent key gets no TTL, and a key without one loses none", mode: store.CP, check: func(g *group) {
		if r := g.do(store.Command{Op: store.SetTTL, Key: "k", TTL: time.Hour}); r.Found || r.Lease != 0 {
			g.Errorf("the TTL of an absent key: %+v", r)
		}
		g.holds("k")
		put := g.put("k", "v")
		if r := g.do(store.Command{Op: store.RemoveTTL, Key: "k"}); !r.Found || r.Replaced != 0 || g.holds("k", "v").Items[0].Revision != put.Revision {
			g.Errorf("the removal of no TTL: %+v", r)
		}
		g.wantLeases(g.home, 9, nil)
	}},
	{name: "a write that keeps the TTL gives one only to a new key", mode: store.CP, check: func(g *group) {
		for _, op := range []store.Op{store.Put, store.Increment} {
			g.do(store.Command{Op: op, Key: op.String(), TTL: time.Hour, KeepTTL: true})
			g.do(store.Command{Op: op, Key: op.String(), TTL: 2 * time.Hour, KeepTTL: true})
			g.do(txnOf(store.Step{Op: op, Key: op.String(), KeepTTL: true}))
			g.wantRemaining(op.String(), time.Hour)
			g.do(store.Command{Op: op, Key: op.String(), TTL: 2 * time.Hour})
			g.wantRemaining(op.String(), 2*time.Hour)
			g.put("stays", "1")
			g.do(store.Command{Op: op, Key: "stays", TTL: time.Hour, KeepTTL: true})
			g.wantRemaining("stays", 0)
		}
	}},
	{name: "each key of a txn has its own TTL, and leaves no lease", mode: store.CP, check: func(g *group) {
		g.put("c", "v")
		for range 3 {
			g.do(txnOf(
				store.Step{Op: store.Put, Key: "a", TTL: time.Minute}, store.Step{Op: store.Put, Key: "a", TTL: time.Hour},
				store.Step{Op: store.Increment, Key: "b", TTL: store.MaxKeyTTL}, store.Step{Op: store.SetTTL, Key: "c", TTL: 3 * time.Hour},
			))
		}
		g.wantRemaining("a", time.Hour)
		g.wantRemaining("b", store.MaxKeyTTL)
		g.wantRemaining("c", 3*time.Hour)
		if leases := g.leases(g.home, 9); len(leases) != 3 {
			g.Errorf("three keys have the leases %+v", leases)
		}
		g.do(txnOf(putStep("a", "v"), deleteStep("b"), store.Step{Op: store.RemoveTTL, Key: "c"}))
		g.wantLeases(g.home, 9, nil)
	}},
	{name: "a TTL takes a key from its lease, and the other keys stay", mode: store.CP, check: func(g *group) {
		lease := g.grant(time.Hour).Lease
		g.attach("a", lease)
		g.attach("b", lease)
		g.wantRemaining("a", time.Hour)
		set := g.do(store.Command{Op: store.SetTTL, Key: "a", TTL: store.MinKeyTTL})
		w := g.watch(g.home, store.WatchQuery{All: true, From: set.Revision + 1})
		defer w.Close()
		if events := w.next().Events; len(events) != 1 || events[0].Key != "a" || !events[0].Expired {
			g.Errorf("a watch sees %+v", events)
		}
		g.wantLeases(g.home, 9, []store.Lease{{ID: lease, TTL: time.Hour, Keys: 1}})
	}},
	{name: "on ap only a put has a TTL", mode: store.AP, check: func(g *group) {
		g.refused(store.Unsupported, store.Command{Op: store.SetTTL, Key: "k", TTL: time.Hour})
		g.refused(store.Unsupported, store.Command{Op: store.Put, Key: "k", KeepTTL: true})
		g.do(store.Command{Op: store.Put, Key: "k", TTL: store.MaxKeyTTL})
		if left := g.read(g.home, store.Query{Key: "k"}).Items[0].Remaining; len(left) != 1 || left[0] < store.MaxKeyTTL-timeLimit {
			g.Errorf("%v are left of %v", left, store.MaxKeyTTL)
		}
	}},
	{name: "a counter has no TTL", mode: store.AP, policy: store.Counter, check: func(g *group) {
		g.refused(store.Unsupported, store.Command{Op: store.Increment, Key: "k", Delta: 1, TTL: time.Hour})
	}},
}

// wantRemaining checks that a get step, and a get and a scan at each replica, report a TTL that began a
// moment ago. 0 stands for none.
func (g *group) wantRemaining(key string, ttl time.Duration) {
	g.Helper()
	got := []time.Duration{g.do(txnOf(getStep(key))).Steps[0].Remaining}
	for i := range g.replicas {
		for _, q := range []store.Query{{Key: key}, {Key: key, Limit: 1}} {
			got = append(got, append(g.read(i, q).Items[0].Remaining, 0)[0])
		}
	}
	for _, left := range got {
		if left > ttl || left < ttl-timeLimit {
			g.Fatalf("%q has %v left, want %v", key, got, ttl)
		}
	}
}
