package storetest

import (
	"bytes"
	"slices"

	"github.com/dialkv/dialkv/store"
)

var onceTests = []contractTest{
	{name: "a repeated request is applied once and answered the same", mode: store.CP, check: func(g *group) {
		id := g.session()
		first := putRequest("k", "1", id, 1)
		wrote := g.do(first)
		g.put("k", "2")
		g.wantSame(g.do(repeated(first)), wrote)
		g.holds("k", "2")

		gone := store.Command{Op: store.Delete, Key: "k", Request: request(id, 2)}
		deleted := g.do(gone)
		g.put("k", "3")
		g.wantSame(g.do(repeated(gone)), deleted)
		g.wantSame(g.do(repeated(first)), wrote)
		g.holds("k", "3")
	}},
	{name: "a repeated request that arrives twice at once is applied once", mode: store.CP, check: func(g *group) {
		id := g.session()
		results := g.concurrently(5, func(int) store.Command { return putRequest("k", "v", id, 1) })
		for _, r := range results {
			g.wantSame(r, results[0])
		}
		if page := g.holds("k", "v"); page.Items[0].Revision != results[0].Revision {
			g.Errorf("written at %d, read at %d", results[0].Revision, page.Items[0].Revision)
		}
	}},
	{name: "a failed condition is answered the same when it is repeated", mode: store.CP, check: func(g *group) {
		id := g.session()
		there := g.put("k", "1")
		swap := putRequest("k", "new", id, 1)
		swap.If = store.Condition{Kind: store.IfValue, Value: []byte("2")}
		saw := g.refused(store.Conflict, swap)
		g.wantSeen(saw, "1", there.Revision)
		g.put("k", "2") // now the condition would hold
		g.wantSame(g.refused(store.Conflict, repeated(swap)), saw)
		g.holds("k", "2")
	}},
	{name: "a session that was closed executes nothing more", mode: store.CP, check: func(g *group) {
		id := g.session()
		done := putRequest("k", "1", id, 1)
		g.do(done)
		leave := store.Command{Op: store.CloseSession, Request: store.Request{Session: id}}
		g.do(leave)
		g.refused(store.SessionExpired, repeated(done))
		g.refused(store.SessionExpired, putRequest("k", "2", id, 2))
		g.holds("k", "1")
		g.do(leave) // closing it again has no effect
		g.refused(store.Invalid, store.Command{Op: store.CloseSession})
	}},
	{name: "a request below the lowest open number is refused", mode: store.CP, check: func(g *group) {
		id := g.session()
		done := putRequest("k", "1", id, 1)
		g.do(done)
		later := putRequest("k", "5", id, 5)
		later.Request.Lowest = 4
		g.do(later)
		if _, err := g.write(putRequest("k", "straggler", id, 2)); err == nil {
			g.Error("a straggler below the lowest open number was taken")
		}
		if _, err := g.write(repeated(done)); err == nil || !g.storeError(err).MaybeApplied() {
			g.Errorf("a repetition whose answer is forgotten, and that was applied: %v", err)
		}
		g.holds("k", "5")
	}},
	{name: "a request of a session that was never opened is not done", mode: store.CP, check: func(g *group) {
		id := g.session()
		g.refused(store.SessionExpired, putRequest("k", "v", id+1<<40, 1))
		g.holds("k")
	}},
	{name: "sessions do not share their numbers", mode: store.CP, check: func(g *group) {
		one, two := g.session(), g.session()
		if one == two {
			g.Fatalf("two sessions with the id %d", one)
		}
		a, b := g.do(putRequest("k", "a", one, 1)), g.do(putRequest("k", "b", two, 1))
		if a.Revision == b.Revision || b.Replaced != a.Revision {
			g.Errorf("number 1 of two sessions: %+v, then %+v", a, b)
		}
		g.holds("k", "b")
	}},
	{name: "a repeated increment is counted once and answered the same", mode: store.CP, check: func(g *group) {
		id := g.session()
		g.put("k", "40")
		add := store.Command{Op: store.Increment, Key: "k", Delta: 2, Request: request(id, 1)}
		first := g.do(add)
		g.increase("k", 1)
		for range 3 {
			g.wantSame(g.do(repeated(add)), first)
		}
		g.holds("k", "43")
	}},
	{name: "an increment that arrives many times at once is counted once", mode: store.CP, check: func(g *group) {
		id := g.session()
		results := g.concurrently(8, func(int) store.Command {
			return store.Command{Op: store.Increment, Key: "k", Delta: 1, Request: request(id, 1)}
		})
		for _, r := range results {
			g.wantSame(r, results[0])
		}
		g.holds("k", "1")
	}},
	{name: "a repeated txn is done once and answered the same, step by step", mode: store.CP, check: func(g *group) {
		id := g.session()
		was := g.put("k", "1")
		both := store.Command{Op: store.Transact, Request: request(id, 1), Txn: &store.Txn{
			If:   []store.Compare{{Key: "k", Target: store.TargetChanged, Relation: store.Equal, Number: was.Revision}},
			Then: []store.Step{getStep("k"), incrStep("k", 1), putStep("new", "v")},
			Else: []store.Step{deleteStep("k"), deleteStep("new")},
		}}
		first := g.do(both)
		g.put("k", "7") // now the comparison would not hold
		g.wantSame(g.do(repeated(both)), first)
		g.holds("k", "7")
		g.holds("new", "v")

		both.Request.Number = 2
		second := g.do(both)
		if second.Held {
			g.Error("a comparison holds with a revision that was replaced")
		}
		g.put("new", "v")
		g.wantSame(g.do(repeated(both)), second)
		g.holds("new", "v")
	}},
	{name: "a refused request is answered the same when it is repeated", mode: store.CP, check: func(g *group) {
		id := g.session()
		g.put("k", "text")
		add := store.Command{Op: store.Increment, Key: "k", Delta: 1, Request: request(id, 1)}
		g.refused(store.Invalid, add)
		g.put("k", "1") // now it would succeed
		g.refused(store.Invalid, repeated(add))
		g.holds("k", "1")
	}},
	{name: "a repeated grant makes one lease, a repeated revoke ends one", mode: store.CP, check: func(g *group) {
		id := g.session()
		grant := store.Command{Op: store.Grant, TTL: store.MaxTTL, Request: request(id, 1)}
		first := g.do(grant)
		g.wantSame(g.do(repeated(grant)), first)
		g.wantLeases(g.home, 9, []store.Lease{{ID: first.Lease, TTL: store.MaxTTL}})
		keep := store.Command{Op: store.KeepAlive, Lease: first.Lease, Request: request(id, 2)}
		kept := g.do(keep)
		revoke := store.Command{Op: store.Revoke, Lease: first.Lease, Request: request(id, 3)}
		ended := g.do(revoke)
		g.wantSame(g.do(repeated(grant)), first)
		g.wantSame(g.do(repeated(keep)), kept)
		g.wantSame(g.do(repeated(revoke)), ended)
		g.wantLeases(g.home, 9, nil)
	}},
	{name: "a repeated request is applied once also under another leader", mode: store.CP, check: func(g *group) {
		id := g.session()
		g.put("text", "v")
		asked := []store.Command{
			putRequest("k", "v", id, 1),
			{Op: store.Increment, Key: "n", Delta: 5, Request: request(id, 2)},
			{
				Op: store.Transact, Request: request(id, 3),
				Txn: &store.Txn{Then: []store.Step{incrStep("n", 1), getStep("n")}},
			},
			{Op: store.Grant, TTL: store.MaxTTL, Request: request(id, 4)},
		}
		var answered []store.Result
		for _, c := range asked {
			answered = append(answered, g.do(c))
		}
		for range 2 {
			g.depose()
			g.put("k", "v")
			for i, c := range asked {
				g.wantSame(g.do(repeated(c)), answered[i])
			}
			g.holds("n", "6")
			g.wantLeases(g.home, 9, []store.Lease{{ID: answered[3].Lease, TTL: store.MaxTTL}})
		}
	}},
	{name: "a repeated request is applied once where it was taken", mode: store.AP, check: func(g *group) {
		first := putRequest("k", "1", 77, 1)
		wrote := g.doAt(0, first)
		next := g.doAt(0, store.Command{Op: store.Put, Key: "k", Value: []byte("2"), Context: wrote.Context})
		repeated := g.doAt(0, repeated(first))
		g.holds("k", "2")
		g.allShow(store.Query{Key: "k", Level: store.Causal, After: next.Entry}, "2")
		// The entry of the repeated answer covers the write, too.
		g.shows(0, store.Query{Key: "k", Level: store.Causal, After: repeated.Entry}, "2")
	}},
	{name: "a repetition that is not known here is unknown, and not done", mode: store.AP, check: func(g *group) {
		g.refused(store.Unknown, repeated(putRequest("k", "v", 78, 1)))
		g.holds("k")
	}},
}

// request identifies a write of a session that may still repeat all of its earlier writes.
func request(session, number uint64) store.Request {
	return store.Request{Session: session, Number: number, Lowest: 1}
}

// putRequest returns a put with a request number.
func putRequest(key, value string, session, number uint64) store.Command {
	return store.Command{Op: store.Put, Key: key, Value: []byte(value), Request: request(session, number)}
}

// repeated returns c as a repetition of an earlier request.
func repeated(c store.Command) store.Command {
	c.Request.Retry = true
	return c
}

func (g *group) session() uint64 {
	g.Helper()
	opened := g.do(store.Command{Op: store.OpenSession})
	if opened.Revision == 0 {
		g.Fatal("a session with the id 0")
	}
	return opened.Revision
}

// wantSame checks that a repeated request got the same answer.
func (g *group) wantSame(got, want store.Result) {
	g.Helper()
	if got.Revision != want.Revision || got.Replaced != want.Replaced || got.Found != want.Found || !bytes.Equal(got.Value, want.Value) ||
		got.Lease != want.Lease || got.TTL != want.TTL || got.Held != want.Held || !slices.EqualFunc(got.Steps, want.Steps, sameStep) {
		g.Errorf("answered %+v, and the first time %+v", got, want)
	}
}
