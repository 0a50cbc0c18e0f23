package storetest

import (
	"bytes"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

var depsTests = []contractTest{
	{name: "every replica returns the dependencies of a write", check: func(g *group) {
		first := g.do(store.Command{Op: store.Put, Key: "k", Value: []byte("v"), Deps: g.depsOn(2, 1)})
		for i := range g.replicas {
			page := g.read(i, store.Query{Key: "k", Level: store.Causal, After: first.Entry})
			g.wantDeps("a read", page.Deps, g.depsOn(2, 1))
		}
		second := g.do(store.Command{Op: store.Put, Key: "l", Value: []byte("v"), After: first.Entry, Deps: g.depsOn(3, 4)})
		both := g.depsOn(2, 1, 3, 4)
		g.wantDeps("a write", second.Deps, both)
		for i := range g.replicas {
			page := g.read(i, store.Query{Limit: 1, Level: store.Causal, After: second.Entry})
			g.wantDeps("a scan", page.Deps, both)
			g.wantDeps("a later page", g.read(i, store.Query{Limit: 1, Page: page.Next}).Deps, both)
			g.wantDeps("an eventual read", g.read(i, store.Query{Key: "k", Level: store.Eventual}).Deps, both)
		}
	}},
	{name: "every replica returns the dependencies of a delete", check: func(g *group) {
		g.put("k", "v")
		gone := g.do(store.Command{Op: store.Delete, Key: "k", Context: g.contextOf("k"), Deps: g.depsOn(2, 1)})
		for i := range g.replicas {
			page := g.shows(i, store.Query{Key: "k", Level: store.Causal, After: gone.Entry})
			g.wantDeps("a read that finds nothing", page.Deps, g.depsOn(2, 1))
		}
	}},
	{name: "a watch returns the dependencies of a write", check: func(g *group) {
		watch := g.watch(g.home, store.WatchQuery{All: true})
		g.do(store.Command{Op: store.Put, Key: "k", Value: []byte("v"), Deps: g.depsOn(2, 1)})
		for {
			if c := watch.next(); len(c.Events) > 0 {
				g.wantDeps("a change", c.Deps, g.depsOn(2, 1))
				return
			}
		}
	}},
	{name: "a rejected write adds no dependencies", mode: store.CP, check: func(g *group) {
		g.put("k", "v")
		g.refused(store.Conflict, store.Command{
			Op: store.Put, Key: "k", Value: []byte("w"), If: store.Condition{Kind: store.IfAbsent}, Deps: g.depsOn(2, 1),
		})
		g.wantDeps("a read", g.holds("k", "v").Deps, nil)
	}},
	{name: "a write that depends on too many groups is rejected", check: func(g *group) {
		var full []uint64
		for keyspace := uint64(2); g.fits(g.depsOn(append(full, keyspace, 1)...)); keyspace++ {
			full = append(full, keyspace, 1)
		}
		g.do(store.Command{Op: store.Put, Key: "k", Value: []byte("v"), Deps: g.depsOn(full...)})
		g.refused(store.TooLarge, store.Command{Op: store.Put, Key: "more", Value: []byte("v"), Deps: g.depsOn(1<<20, 1<<40)})
		g.holds("more")
		g.do(store.Command{Op: store.Put, Key: "same", Value: []byte("v"), Deps: g.depsOn(2, 9)})
	}},
}

// depsOn returns the dependencies of a client that has seen these revisions of other keyspaces. Its
// arguments are pairs of a keyspace and a revision.
func (g *group) depsOn(keyspacesAndN ...uint64) store.Deps {
	g.Helper()
	var all []token.Deps
	for i := 0; i < len(keyspacesAndN); i += 2 {
		one, err := token.DepsOf(store.GroupID{Keyspace: 1000 + keyspacesAndN[i]}, token.EncodeEntry([]token.Component{{N: keyspacesAndN[i+1]}}))
		if err != nil {
			g.Fatal(err)
		}
		all = append(all, one)
	}
	return token.JoinAll(all).Encode()
}

// fits reports whether a group may have these dependencies.
func (g *group) fits(encoded store.Deps) bool {
	d, err := token.DecodeDeps(encoded)
	return err == nil && d.CheckLimits(true) == nil
}

// wantDeps checks the dependencies in an answer.
func (g *group) wantDeps(what string, got, want store.Deps) {
	g.Helper()
	if !bytes.Equal(got, want) {
		g.Errorf("%s tells of other groups %x, want %x", what, got, want)
	}
}
