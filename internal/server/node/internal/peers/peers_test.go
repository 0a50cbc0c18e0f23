package peers

import (
	"testing"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/membership"
)

func TestBookKeepsTheNewestAddress(t *testing.T) {
	b := NewBook()
	var met address
	b.Met = func(name string) (string, uint64, bool) { return met.addr, met.start, name == "n2" && met.addr != "" }
	catalog := func(addr string) func() {
		return func() { b.Learn([]shard.Node{{Name: "n2", Addr: addr, Gossip: "g"}}) }
	}
	gossip := func(addr string, meta []byte) func() {
		return func() { b.NoteGossip(membership.Member{Name: "n2", Addr: addr, Gossip: "g", Meta: meta}) }
	}
	seed := func(addr string, start uint64) func() { return func() { b.Note("n2", addr, "g", start) } }
	for _, step := range []struct {
		what string
		do   func()
		want string
	}{
		{"the catalog has an address", catalog("a"), "a"},
		{"the catalog has another one", catalog("b"), "b"},
		{"the node connected at its start 5", func() { met = address{addr: "c", start: 5} }, "c"},
		{"as a seed it says another one at start 7", seed("d", 7), "d"},
		{"the catalog does not know yet", catalog("b"), "d"},
		{"what it said at start 6 comes late", seed("c", 6), "d"},
		{"it connected at start 8", func() { met = address{addr: "e", start: 8} }, "e"},
		{"gossip brings start 9", gossip("f", Meta{Start: 9}.Encode()), "f"},
		{"the process of start 9 was refused as a copy", gossip("e", Meta{Start: 8}.Encode()), "e"},
		{"gossip of an older version has no start", gossip("f", nil), "f"},
	} {
		step.do()
		if got, _, ok := b.Resolve("n2"); got != step.want || !ok {
			t.Errorf("%s: it is at %q, want %q", step.what, got, step.want)
		}
	}
	nodes := []shard.Node{{Name: "n2", Addr: "b"}, {Name: "n3", Addr: "x"}}
	if got := b.Correct(nodes); got[0].Addr != "f" || got[1].Addr != "x" || nodes[0].Addr != "b" {
		t.Errorf("%v became %v", nodes, got)
	}
}
