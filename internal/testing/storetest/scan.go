package storetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// scanKeys are sorted by bytes. They include the direct neighbours of the prefix "p/".
var scanKeys = []string{
	"a", "p", "p.", "p/", "p/0", "p/00", "p/1", "p/10", "p/2", "p/é", "p/日本", "p0", "pp/", "q", "é",
}

var scanTests = []contractTest{
	{name: "a scan returns every key once, in byte order, whatever the page", check: func(g *group) {
		g.fill()
		for limit := 1; limit <= len(scanKeys)+1; limit++ {
			g.wantKeys(store.Query{Limit: limit}, scanKeys)
		}
		g.wantKeys(store.Query{Limit: store.MaxPage}, scanKeys)
	}},
	{name: "a scan with a prefix returns nothing beside it", check: func(g *group) {
		g.fill()
		for _, prefix := range []string{"p/", "p/1", "p", "q", "z", "é"} {
			want := slices.DeleteFunc(slices.Clone(scanKeys), func(k string) bool { return !strings.HasPrefix(k, prefix) })
			for _, limit := range []int{1, 3, 100} {
				g.wantKeys(store.Query{Prefix: prefix, Limit: limit}, want)
			}
		}
	}},
	{name: "a scan begins at its key, that one included", check: func(g *group) {
		g.fill()
		for _, from := range []string{"", "a", "p/00", "p/01", "p/3", "zz", "ÿ"} {
			for _, prefix := range []string{"", "p/"} {
				want := slices.DeleteFunc(slices.Clone(scanKeys), func(k string) bool { return k < from || !strings.HasPrefix(k, prefix) })
				g.wantKeys(store.Query{Key: from, Prefix: prefix, Limit: 2}, want)
			}
		}
	}},
	{name: "a full last page has no next", check: func(g *group) {
		g.fill()
		page := g.read(g.home, store.Query{Prefix: "p/", Limit: 2, LastPage: true, Level: g.latestLevel()})
		if len(page.Items) != 2 || page.Next != "" {
			g.Errorf("the page has %d items, and the next is %q", len(page.Items), page.Next)
		}
	}},
	{name: "the pages of a count add up to the keys of one view", check: func(g *group) {
		g.fill()
		q := store.Query{Prefix: "p/", Count: true, CountStep: 3, Reverse: true, Level: g.latestLevel()}
		var counts []uint64
		for more := true; more; more = q.Page != "" {
			page := g.read(g.home, q)
			counts, q.Page = append(counts, page.Count), page.Next
			g.put(fmt.Sprint("p/0", len(counts)), "v") // a count may go in either direction
			g.put(fmt.Sprint("p/9", len(counts)), "v")
		}
		if !slices.Equal(counts, []uint64{3, 3, 2}) {
			g.Errorf("the pages count %v", counts)
		}
	}},
	{name: "a delete of a prefix removes its keys and no others, once", mode: store.CP, check: func(g *group) {
		g.fill()
		session := g.do(store.Command{Op: store.OpenSession}).Revision
		c := store.Command{Op: store.DeletePrefix, Prefix: "p/", Request: request(session, 1)}
		first := g.do(c)
		g.put("p/later", "v")
		if again := g.do(repeated(c)); first.Deleted != 8 || first.More || again.Deleted != 8 || again.Revision != first.Revision {
			g.Errorf("the answer is %+v, and then %+v", first, again)
		}
		g.wantKeys(store.Query{Limit: 100}, []string{"a", "p", "p.", "p/later", "p0", "pp/", "q", "é"})
	}},
	{name: "a scan at any replica covers its session", check: func(g *group) {
		var last store.Result
		for n := range 10 {
			last = g.put(fmt.Sprintf("k%d", n), "v")
		}
		for i := range g.replicas {
			if got := g.read(i, store.Query{Limit: 100, Level: store.ReadYourWrites, After: last.Entry}); len(got.Items) != 10 {
				g.Errorf("replica %d: %d of 10 keys", i, len(got.Items))
			}
		}
	}},
	{name: "a scan shows what a get shows", check: func(g *group) {
		g.fill()
		for _, item := range g.scanAll(g.home, store.Query{Limit: 4, Level: g.latestLevel()}) {
			page := g.holds(item.Key, "value of "+item.Key)
			if got := page.Items[0]; got.Revision != item.Revision || got.Created != item.Created || got.Version != item.Version || got.Lease != item.Lease || !slices.EqualFunc(got.Values, item.Values, slices.Equal) {
				g.Errorf("%q: the scan shows %+v, the get %+v", item.Key, item, got)
			}
		}
	}},
}

func (g *group) fill() {
	g.Helper()
	for n := range scanKeys {
		key := scanKeys[(n*7)%len(scanKeys)] // 7 and 15 have no common factor: every key once, out of order
		g.put(key, "value of "+key)
	}
}

// wantKeys checks the keys in all pages of q.
func (g *group) wantKeys(q store.Query, want []string) {
	g.Helper()
	q.Level = g.latestLevel()
	got := keysOf(g.scanAll(g.home, q))
	if !slices.Equal(got, want) {
		g.Errorf("scan from %q to %q, prefix %q, limit %d, backwards %v: got %q, want %q", q.Key, q.To, q.Prefix, q.Limit, q.Reverse, got, want)
	}
}
