package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func TestOnlyMovesAmongInternalPackagesAreAccepted(t *testing.T) {
	const module = "github.com/dialkv/dialkv/"
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"func() " + module + "internal/shard.Topology", "func() " + module + "internal/protocol/shard.Topology", true},
		{"Log", module + "store/cp/internal/raftlog.Log", true},
		{module + "internal/shard.Topology", module + "internal/shard.Group", false},
		{module + "store.Item", module + "internal/protocol.Item", false},
		{"func(int)", "func(int64)", false},
	} {
		if got := onlyMoved("X: changed from " + c.from + " to " + c.to); got != c.want {
			t.Errorf("from %s to %s: got %v", c.from, c.to, got)
		}
	}
}

func TestAliasKeepsTheMembersOfItsType(t *testing.T) {
	old := checkSource(t, "type T struct{ A, B, C int }; func (*T) M() {}; type I interface{ M() }")
	now := checkSource(t, "type T = t; type t struct{ A int; B []int }; type I = interface{ M(); N() }")
	want := []string{"I: has new methods", "T.B: removed or changed", "T.C: removed or changed", "T.M: removed or changed", "T: is no longer comparable"}
	if got := slices.Sorted(slices.Values(brokenAliases(old, now))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDifferenceIsNamedByPackageAndIdentifier(t *testing.T) {
	old := checkSource(t, "type T struct{ A int }; func (*T) M() {}; func (T) V() {}; func F(int) {}; const Kept = 1")
	now := checkSource(t, "type T struct{}; func F(string) {}; const Kept, Added = 1, 2")
	var got []string
	for _, d := range packageDifferences(old, now) {
		got = append(got, strings.Join(d.names, " "))
	}
	slices.Sort(got)
	if want := []string{"p F", "p T.A", "p T.M", "p T.V"}; !slices.Equal(slices.Compact(got), want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func checkSource(t *testing.T, source string) *types.Package {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "p.go", "package p; "+source, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, err := new(types.Config).Check("p", fset, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
