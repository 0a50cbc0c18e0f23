package auth

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
)

func TestIndexAgreesWithCheckingEachGrant(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func() (w string) {
		for range random.IntN(4) {
			w += []string{"a", "b", "\xff"}[random.IntN(3)]
		}
		return w
	}
	table, roles := NewTable([]User{{Name: "r0", Roles: []string{"r1", "r2"}}}, nil), make([][]Grant, 4)
	for range 3000 {
		n := random.IntN(len(roles))
		role := &Role{Name: fmt.Sprint("r", n)}
		for range random.IntN(6) {
			role.Grants = append(role.Grants, Grant{Keyspace: random.Uint64N(3), Prefix: word(), Rights: random.N(All + 1)})
		}
		changed := map[string]*Role{role.Name: role}
		if len(role.Grants) == 0 {
			changed[role.Name] = nil
		}
		table, roles[n] = table.WithRoles(changed), role.Grants
		for _, of := range []Target{{Key: word()}, {AnyKey: true}, {Range: scan.Range{From: word(), To: word()}}, {Range: scan.RangeOf(store.Query{Prefix: word()})}} {
			of.Keyspace = random.Uint64N(3)
			want := All
			for _, g := range slices.Concat(roles[:3]...) {
				if (g.Keyspace == 0 || g.Keyspace == of.Keyspace) && of.within(g.Prefix) {
					want &^= g.Rights
				}
			}
			if got := table.Missing("r0", All, of); got != want {
				t.Fatalf("with %+v, %#v lacks %q, want %q", roles, of, got, want)
			}
		}
		of := Target{Keyspace: random.Uint64N(3)}
		for range random.IntN(20) {
			of.Keys = append(of.Keys, KeyUse{Key: word(), Need: random.N(All + 1)})
		}
		checkFirstDenied(t, table, "r0", of)
	}
}

// checkFirstDenied compares FirstDenied with a check of each key, for each tail of the keys.
func checkFirstDenied(t *testing.T, table *Table, user string, of Target) {
	t.Helper()
	var want KeyUse
	for i, use := range slices.Backward(of.Keys) {
		if missing := table.Missing(user, use.Need, Target{Keyspace: of.Keyspace, Key: use.Key}); missing != 0 {
			want = KeyUse{use.Key, missing}
		}
		if key, missing := table.FirstDenied(user, Target{Keyspace: of.Keyspace, Keys: of.Keys[i:]}); (KeyUse{key, missing}) != want {
			t.Fatalf("with %+v, %q of %q lacks %q, want %q", table.Roles, key, of.Keys[i:], missing, want)
		}
	}
}

func TestSkippingTakesLogarithmicSteps(t *testing.T) {
	list := make([]int, 1000)
	for i := range list {
		list[i] = i
	}
	for n := range len(list) + 1 {
		steps := 0
		rest := skipWhile(list, func(i int) bool {
			steps++
			return i < n
		})
		if len(rest) != len(list)-n || steps > 2*bits.Len(uint(n))+1 {
			t.Fatalf("skipping %d elements took %d steps, and left %d", n, steps, len(rest))
		}
	}
}

func TestLeastGrantOfALongRangeTakesFewSteps(t *testing.T) {
	of := Target{Keyspace: 7, Range: scan.Range{From: "eu/ä" + strings.Repeat("k", 4000), To: "eu/ö"}}
	var g Grant
	if n := testing.AllocsPerRun(1, func() { g = new(Table).LeastGrant("alice", Read, of) }); n > 100 || g.Prefix != "eu/" {
		t.Errorf("%v allocations for the prefix %.20q, want eu/", n, g.Prefix)
	}
}

// largeRole returns a role with 1000 grants, whose prefixes differ only at their end.
func largeRole(name string, prefixSize int) Role {
	role := Role{Name: name}
	for i := range 1000 {
		role.Grants = append(role.Grants, Grant{Keyspace: 7, Prefix: fmt.Sprintf("%0*d/%s/", prefixSize, i, name), Rights: Read | Write})
	}
	return role
}

func TestUsersShareTheGrantsOfARole(t *testing.T) {
	users, roles := make([]User, 1000), []Role{largeRole("staff", 4)}
	for i := range users {
		users[i] = User{Name: fmt.Sprint(i), Roles: []string{"staff"}}
	}
	if allocated := alloctest.Bytes(func() { NewTable(users, roles) }); allocated > 1<<20 {
		t.Errorf("1000 users and 1000 grants took %d bytes", allocated)
	}
}

// BenchmarkKeysOfAFullLease checks 4096 keys of 4 KiB, which only the last role of the user covers.
func BenchmarkKeysOfAFullLease(b *testing.B) {
	for _, count := range []int{1, 100} {
		user, roles := User{Name: "alice"}, make([]Role, count)
		for i := range roles {
			roles[i] = largeRole(fmt.Sprint("r", i), 32)
			user.Roles = append(user.Roles, roles[i].Name)
		}
		table, keys := NewTable([]User{user}, roles), make([]KeyUse, 4096)
		for i := range keys {
			keys[i] = KeyUse{roles[count-1].Grants[i%1000].Prefix + strings.Repeat("k", 3000), Write}
		}
		b.Run(fmt.Sprint("roles=", count), func(b *testing.B) {
			for b.Loop() {
				if _, missing := table.FirstDenied("alice", Target{Keyspace: 7, Keys: keys}); missing != 0 {
					b.Fatal("denied")
				}
			}
		})
	}
}
