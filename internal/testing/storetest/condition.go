package storetest

import (
	"strconv"
	"sync"

	"github.com/dialkv/dialkv/store"
)

var conditionTests = []contractTest{
	{name: "revisions grow with every write, and a read names its write's", mode: store.CP, check: func(g *group) {
		var last uint64
		var before = map[string]uint64{}
		for n := range 30 {
			key := "k" + strconv.Itoa(n%3)
			wrote := g.put(key, strconv.Itoa(n))
			if wrote.Revision <= last {
				g.Fatalf("write %d has revision %d, the one before %d", n, wrote.Revision, last)
			}
			if wrote.Replaced != before[key] {
				g.Errorf("write %d replaced %d, want %d", n, wrote.Replaced, before[key])
			}
			page := g.holds(key, strconv.Itoa(n))
			if page.Items[0].Revision != wrote.Revision || page.Revision < wrote.Revision {
				g.Errorf("read of write %d at %d: item %d, group %d", n, wrote.Revision, page.Items[0].Revision, page.Revision)
			}
			last, before[key] = wrote.Revision, wrote.Revision
		}
	}},
	{name: "a delete has a revision and leaves nothing to replace", mode: store.CP, check: func(g *group) {
		wrote := g.put("k", "v")
		gone := g.delete("k")
		if gone.Revision <= wrote.Revision || gone.Replaced != wrote.Revision || !gone.Found {
			g.Errorf("put %+v, delete %+v", wrote, gone)
		}
		if page := g.holds("k"); page.Revision < gone.Revision {
			g.Errorf("not found at revision %d, deleted at %d", page.Revision, gone.Revision)
		}
		if again := g.put("k", "w"); again.Replaced != 0 || again.Revision <= gone.Revision {
			g.Errorf("put after delete %+v: %+v", gone, again)
		}
	}},
	{name: "writes at the same time have each their own revision", mode: store.CP, check: func(g *group) {
		g.put("k", "v")
		results := g.concurrently(20, func(n int) store.Command {
			return store.Command{Op: store.Put, Key: "k" + strconv.Itoa(n), Value: []byte("v")}
		})
		seen := map[uint64]bool{}
		for n, r := range results {
			if seen[r.Revision] {
				g.Errorf("revision %d twice", r.Revision)
			}
			seen[r.Revision] = true
			if page := g.holds("k"+strconv.Itoa(n), "v"); page.Items[0].Revision != r.Revision {
				g.Errorf("k%d: written at %d, read at %d", n, r.Revision, page.Items[0].Revision)
			}
		}
	}},
	{name: "if-absent creates, and then tells what is there", mode: store.CP, check: func(g *group) {
		create := func(value string) store.Command {
			return store.Command{Op: store.Put, Key: "k", Value: []byte(value), If: store.Condition{Kind: store.IfAbsent}}
		}
		first := g.do(create("1"))
		g.wantSeen(g.refused(store.Conflict, create("2")), "1", first.Revision)
		g.holds("k", "1")
		g.delete("k")
		g.do(create("3"))
		g.holds("k", "3")
	}},
	{name: "if-value compares the value, and an absent key has none", mode: store.CP, check: func(g *group) {
		swap := func(expect, value string) store.Command {
			return store.Command{Op: store.Put, Key: "k", Value: []byte(value), If: store.Condition{Kind: store.IfValue, Value: []byte(expect)}}
		}
		g.wantNothingSeen(g.refused(store.Conflict, swap("", "1")))
		g.holds("k")
		g.put("k", "")
		second := g.do(swap("", "2"))
		g.wantSeen(g.refused(store.Conflict, swap("", "3")), "2", second.Revision)
		third := g.do(swap("2", "3"))
		if third.Replaced != second.Revision {
			g.Errorf("replaced %d, want %d", third.Replaced, second.Revision)
		}
		g.holds("k", "3")
	}},
	{name: "if-revision compares the last write, also when the value came back", mode: store.CP, check: func(g *group) {
		at := func(revision uint64, value string) store.Command {
			return store.Command{Op: store.Put, Key: "k", Value: []byte(value), If: store.Condition{Kind: store.IfRevision, Revision: revision}}
		}
		first := g.put("k", "a")
		g.wantNothingSeen(g.refused(store.Conflict, store.Command{Op: store.Put, Key: "nobody", If: store.Condition{Kind: store.IfRevision, Revision: first.Revision}}))
		second := g.do(at(first.Revision, "b"))
		third := g.do(at(second.Revision, "a"))
		g.wantSeen(g.refused(store.Conflict, at(first.Revision, "c")), "a", third.Revision)
		g.delete("k")
		g.wantNothingSeen(g.refused(store.Conflict, at(third.Revision, "c")))
		g.holds("k")
	}},
	{name: "a delete keeps its condition too", mode: store.CP, check: func(g *group) {
		wrote := g.put("k", "v")
		g.wantSeen(g.refused(store.Conflict, store.Command{Op: store.Delete, Key: "k", If: store.Condition{Kind: store.IfValue, Value: []byte("w")}}), "v", wrote.Revision)
		g.wantSeen(g.refused(store.Conflict, store.Command{Op: store.Delete, Key: "k", If: store.Condition{Kind: store.IfRevision, Revision: wrote.Revision + 1}}), "v", wrote.Revision)
		g.holds("k", "v")
		g.do(store.Command{Op: store.Delete, Key: "k", If: store.Condition{Kind: store.IfRevision, Revision: wrote.Revision}})
		g.holds("k")
	}},
	{name: "compare and set loses no update", mode: store.CP, check: func(g *group) {
		const clients, each = 4, 5
		g.put("counter", "0")
		g.runClients(clients, func(client *group, _ int) {
			for range each {
				client.increment("counter")
			}
		})
		g.holds("counter", strconv.Itoa(clients*each))
	}},
}

// wantSeen checks the value and the revision that a failed condition returned.
func (g *group) wantSeen(r store.Result, value string, revision uint64) {
	g.Helper()
	if !r.Found || string(r.Value) != value || r.Revision != revision {
		g.Errorf("the condition saw found %v, %q at %d; want %q at %d", r.Found, r.Value, r.Revision, value, revision)
	}
}

// wantNothingSeen checks the answer to a condition that failed because the key was absent.
func (g *group) wantNothingSeen(r store.Result) {
	g.Helper()
	if r.Found || len(r.Value) != 0 {
		g.Errorf("the condition saw found %v, %q on an absent key", r.Found, r.Value)
	}
}

// runClients calls run in n goroutines, and waits for them.
func (g *group) runClients(n int, run func(client *group, i int)) {
	var wg sync.WaitGroup
	for i := range n {
		client := *g // each client follows the leader separately
		wg.Go(func() { run(&client, i) })
	}
	wg.Wait()
}

// concurrently sends n commands at the same time. Each must succeed.
func (g *group) concurrently(n int, command func(n int) store.Command) []store.Result {
	g.Helper()
	results := make([]store.Result, n)
	g.runClients(n, func(client *group, i int) {
		var err error
		if results[i], err = client.write(command(i)); err != nil {
			g.Errorf("write %d: %v", i, err)
		}
	})
	if g.Failed() {
		g.FailNow()
	}
	return results
}

// increment adds one to a number by compare and set. It may run outside the test's goroutine, so it
// does not end the test.
func (g *group) increment(key string) {
	ctx, cancel := g.withTimeout(timeLimit)
	defer cancel()
	for ctx.Err() == nil {
		page, err := g.replicas[g.home].Read(ctx, store.Query{Key: key, Level: store.Strong})
		if err != nil || len(page.Items) != 1 {
			g.Errorf("increment: read %d items: %v", len(page.Items), err)
			return
		}
		old := page.Items[0].Values[0]
		n, err := strconv.Atoi(string(old))
		if err != nil {
			g.Errorf("increment: %v", err)
			return
		}
		_, err = g.write(store.Command{
			Op: store.Put, Key: key, Value: []byte(strconv.Itoa(n + 1)),
			If: store.Condition{Kind: store.IfValue, Value: old},
		})
		switch {
		case err == nil:
			return
		case store.AsError(err).Code != store.Conflict:
			g.Errorf("increment: %v", err)
			return
		}
		g.pause(ctx) // another client has changed the key
	}
	g.Errorf("increment: not done in %v", timeLimit)
}
