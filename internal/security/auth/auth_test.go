package auth

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

func TestRightsApplyToPrefixesAndWholeRanges(t *testing.T) {
	table := NewTable(
		[]User{{Name: "alice", Roles: []string{"readers", "gone"}}, {Name: "root"}},
		[]Role{
			{Name: "alice", Grants: []Grant{{Keyspace: 7, Prefix: "eu/", Rights: Read | Write}}},
			{Name: "readers", Grants: []Grant{{Keyspace: 8, Rights: Read}, {Keyspace: 7, Prefix: "eu0", Rights: Read}}},
			{Name: "root", Grants: []Grant{{Rights: All}}},
		})
	all := func(prefix string) scan.Range { return scan.RangeOf(store.Query{Prefix: prefix}) }
	for _, c := range []struct {
		what    string
		user    string
		need    Rights
		target  Target
		missing Rights
	}{
		{"a key with the prefix", "alice", Read | Write, Target{Keyspace: 7, Key: "eu/1"}, 0},
		{"a key before it", "alice", Read | Write, Target{Keyspace: 7, Key: "eu"}, Read | Write},
		{"the same key of another keyspace", "alice", Write, Target{Keyspace: 9, Key: "eu/1"}, Write},
		{"a keyspace of a role", "alice", Read | Write, Target{Keyspace: 8, Key: "eu/1"}, Write},
		{"the range of the prefix", "alice", Read, Target{Keyspace: 7, Range: all("eu/")}, 0},
		{"a part of it", "alice", Read, Target{Keyspace: 7, Range: scan.Range{From: "eu/a", To: "eu/b"}}, 0},
		{"a range that ends behind it", "alice", Read, Target{Keyspace: 7, Range: scan.Range{From: "eu/", To: "eu1"}}, Read},
		{"a range without an end", "alice", Read, Target{Keyspace: 7, Range: scan.Range{From: "eu/"}}, Read},
		{"the whole keyspace", "alice", Read, Target{Keyspace: 7}, Read},
		{"any key of it", "alice", Write, Target{Keyspace: 7, AnyKey: true}, 0},
		{"the cluster", "alice", Admin, Target{}, Admin},
		{"everything", "root", All, Target{Keyspace: 99, Key: "x"}, 0},
		{"an unknown user", "bob", Read, Target{Keyspace: 8}, Read},
	} {
		if got := table.Missing(c.user, c.need, c.target); got != c.missing {
			t.Errorf("%s: %s lacks %q, want %q", c.what, c.user, got, c.missing)
		}
	}
	if !table.HasAdministrator() || table.WithUsers(map[string]*User{"root": nil}).HasAdministrator() {
		t.Error("root is not the only administrator")
	}
}

func TestATokenIdentifiesItsUserOnly(t *testing.T) {
	token, secret := NewToken("alice.b", time.Now())
	other, _ := NewToken("bob", time.Now())
	table := NewTable([]User{{Name: "alice.b", Tokens: []Token{token}}, {Name: "bob", Tokens: []Token{other}}}, nil)
	if c := ClaimOf(secret); !table.Valid(c) || c.User != "alice.b" {
		t.Errorf("the token of %q is not valid", c.User)
	}
	for _, wrong := range []string{"", ".", "alice.b.", "bob" + secret[len("alice.b"):], secret + "x", secret[:len(secret)-1]} {
		if c := ClaimOf(wrong); table.Valid(c) {
			t.Errorf("%q is a token of %s", wrong, c.User)
		}
	}
}

func TestRightsAreParsed(t *testing.T) {
	if r, err := ParseRights([]string{"read", " Write"}); err != nil || r != Read|Write || r.String() != "read,write" {
		t.Errorf("%v, %v", r, err)
	}
	if _, err := ParseRights([]string{"own"}); err == nil {
		t.Error("an unknown right was accepted")
	}
}
