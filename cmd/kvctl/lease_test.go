package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestKeyNeverJoinsTheLeaseOfAnotherGroup(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		kvctl(t, c, 0, "keyspace", "create", "services", "--mode", "cp", "--groups", "4")
		grant := func(line string) string {
			id, _ := piped(t, c, 0, "", "lease grant "+line)
			return strings.TrimSpace(id)
		}
		mine, theirs := grant("services 5m --key {a}"), grant("services 5m --key {c}")
		short := strings.TrimLeft(mine[4:], "0")
		if mine == theirs || mine[4:] != theirs[4:] {
			t.Fatalf("the leases %s and %s should have the same ID in different groups", mine, theirs)
		}
		for _, use := range [][]string{
			{"put", "services/{c}/k", "v", "--lease", "%s"},
			{"put", "services/{c}/k", "v", "--lease", "%s", "--at", "n1"},
			{"txn", "services", "--then", "put {c}/k v lease %s"},
			{"txn", "services", "--if", "version({c}/k) = 0", "--else", "put {c}/k v lease %s"},
			{"txn", "services", "--if", "lease({c}/k) = %s", "--then", "get {c}/k"},
			{"lease", "keepalive", "services", "%s", "--key", "{c}"},
			{"lease", "revoke", "services", "%s", "--key", "{c}"},
		} {
			with := func(id string) []string { return strings.Split(fmt.Sprintf(strings.Join(use, "\n"), id), "\n") }
			if said := kvctl(t, c, 2, with(mine)...); !strings.Contains(said, "lease "+mine+" belongs to group") {
				t.Errorf("%q: %s", use, said)
			}
			if said := kvctl(t, c, 0, with(theirs)...); strings.Contains(said, "warning") || (strings.HasPrefix(use[3], "lease(") && !strings.HasPrefix(said, "then")) {
				t.Errorf("%q: %s", use, said)
			}
		}
		kvctl(t, c, 3, "get", "services/{c}/k")

		if said := kvctl(t, c, 0, "put", "services/{a}/k", "v", "--lease", short); !strings.Contains(said, "warning: each group") {
			t.Errorf("with the short ID: %s", said)
		}
		if said := kvctl(t, c, 0, "lease", "list", "services"); !strings.Contains(said, "\n"+mine+" ") {
			t.Errorf("the list lacks %s:\n%s", mine, said)
		}
		kvctl(t, c, 3, "lease", "revoke", "services", "1255"+mine[4:])
		kvctl(t, c, 2, "put", "services/{a}/k", "v", "--lease", mine[:4]+"000000000000")
		kvctl(t, c, 0, "lease", "revoke", "services", mine)
		kvctl(t, c, 3, "get", "services/{a}/k")

		kvctl(t, c, 0, "keyspace", "create", "one", "--mode", "cp")
		if id := grant("one 5m"); id != short || strings.Contains(kvctl(t, c, 0, "put", "one/k", "v", "--lease", id), "warning") {
			t.Errorf("a keyspace with one group has the lease %s, or warns of it", id)
		}
	})
}
