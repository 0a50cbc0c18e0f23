package causal

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/protocol/token"
)

var smallVectors = rapid.Map(rapid.MapOfN(rapid.Uint64Range(1, 10), rapid.Uint64Range(1, 3), 0, 4), func(m map[uint64]uint64) Vector {
	v := Vector{}
	for a, n := range m {
		v[Actor(a)] = n
	}
	return v
})

// drawLists returns the lists that one replica has had, beginning with nil, and the writes of each.
func drawLists(t *rapid.T) (lists []*Closures, writes map[*Closures]Vector) {
	var c *Closures
	lists, writes = []*Closures{nil}, map[*Closures]Vector{}
	for i := range rapid.IntRange(0, 8).Draw(t, "closures") {
		next, parent, marker := Closure{Ends: Vector{}}, c, token.FirstOrigin+Actor(i)
		switch rapid.IntRange(0, 5).Draw(t, "kind") {
		case 0, 1:
			next.Provisional = marker
		case 2:
			next.Dropped = rapid.IntRange(0, c.Len()-c.Final().Len()).Draw(t, "dropped")
			parent = c.prefix(c.Len() - next.Dropped)
		case 3:
			next.Ends[marker], parent = 0, nil
		}
		all := writes[parent].Clone()
		for a, n := range smallVectors.Draw(t, "ends") {
			if !parent.IsClosed(a) {
				all[a] = max(all[a], n)
				next.Ends[a] = all[a]
			}
		}
		c = c.With(c.Number()+rapid.Uint64Range(1, 3).Draw(t, "step"), next)
		lists, writes[c] = append(lists, c), all
	}
	return lists, writes
}

func TestHistoryBehavesLikeItsVector(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lists, writes := drawLists(t)
		draw := func() (*History, Vector) {
			base, v := rapid.SampledFrom(lists).Draw(t, "base"), smallVectors.Draw(t, "open")
			h := NewHistory(base, v)
			v.Join(writes[base])
			return h, v
		}
		h, v := draw()
		for range 8 {
			g, u := draw()
			if h.Covers(g) != v.Covers(u) || h.Beyond(g) != v.Beyond(u) || !slices.Equal(h.Missing(g), v.Missing(u)) {
				t.Fatalf("%s and %s compare differently as histories", v, u)
			}
			switch op := rapid.IntRange(0, 3).Draw(t, "op"); {
			case op == 0:
				h.Join(g)
				v.Join(u)
			case op == 1:
				h.Meet(g)
				v.Meet(u)
			case op == 2 && len(u) > 0:
				d := u.Dots()[0]
				h.Remove(d)
				v[d.Actor] = min(v[d.Actor], d.N-1)
			case (h.Rebase(g.base).base == g.base) != v.Covers(writes[g.base]):
				t.Fatalf("%s has the base %s in the list %s", v, writes[h.base], writes[g.base])
			}
			if h.String() != v.String() || h.Sum() != v.Sum() || slices.ContainsFunc(h.open.Dots(), h.base.Has) {
				t.Fatalf("the history is %s, of which %s is open; want %s", h, h.open, v)
			}
		}
	})
}

func TestNumberStandsForWhatWasClosed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lists, writes := drawLists(t)
		newest := lists[len(lists)-1]
		for i, c := range lists {
			if found, _ := newest.Find(c.Number()); found != c || c.Knows(c.Number()+1) || len(newest.Since(c.Number())) != len(lists)-1-i {
				t.Fatalf("the number %d does not name list %d", c.Number(), i)
			}
			replaced := newest.Replaced(c.Number())
			if marked := newest.IsClosed(c.Origin()) || newest.IsClosed(c.Provisional()); marked && !replaced ||
				replaced && !marked && c.Origin() == newest.Origin() || replaced == newest.Knows(c.Number()) {
				t.Fatalf("list %d: replaced is %t, and its markers say %t", i, replaced, marked)
			}
			pending := slices.DeleteFunc(writes[c].Dots(), func(d Dot) bool { return c.IsClosed(d.Actor) })
			listed := slices.Compact(slices.Sorted(slices.Values(c.Pending())))
			if got := c.Totals(); got.Writers != len(writes[c]) || got.Pending != len(pending) || len(listed) != len(pending) {
				t.Fatalf("%s with %v pending has the totals %+v and lists %v", writes[c], pending, got, listed)
			}
			if before := c.Before(2); before != nil && len(writes[c])-len(writes[before]) < 2 {
				t.Fatalf("%s is not two actors before %s", writes[before], writes[c])
			}
		}
	})
}
