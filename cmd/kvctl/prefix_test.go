package main

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestPrefixWithoutAValueSelectsWhatGetSelects(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := inMemory(t, 1)
	run := func(status int, line string) string { return kvctl(t, c, status, strings.Fields(line)...) }
	for _, line := range []string{
		"delete orders/{a}7 --prefix --yes", "del --prefix orders/{a}7 --yes", "-o table rm --yes orders/{a}7 --prefix",
		"delete orders --prefix {a}7 --yes", "delete orders/ --prefix {a}7 --yes",
	} {
		for _, key := range []string{"{a}7", "{a}71", "{a}8"} {
			run(0, "put orders/"+key+" v")
		}
		if said := run(0, line); said != "ok, 2 keys deleted\n" {
			t.Errorf("%s: %s", line, said)
		}
	}
	run(2, "delete orders/ --prefix --yes")
	run(2, "delete orders/{a} --prefix 8 --yes")
	if said := run(0, "delete orders --prefix -x --yes"); said != "ok, 0 keys deleted\n" {
		t.Errorf("a prefix with a dash: %s", said)
	}
	want := run(0, "watch orders --prefix {a}7 --from 1 --count 3")
	for _, line := range []string{"watch orders/{a}7 --prefix --from 1 --count 3", "watch --from 1 --count 3 --prefix orders/{a}7"} {
		if got := run(0, line); got != want {
			t.Errorf("%s prints\n%swant\n%s", line, got, want)
		}
	}
	run(0, "watch orders/ --prefix --timeout 2s")
}

func TestStarIsAKeyAndIsNamed(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/a1", "v")
	for line, want := range map[string]string{
		"delete orders/*":                 "kvctl delete orders --prefix P",
		"delete orders/a*":                "kvctl delete orders/a --prefix",
		"delete orders --prefix a* --yes": "kvctl delete orders/a --prefix",
		"watch orders/* --timeout 2s":     "kvctl watch orders/ --prefix",
	} {
		if said := kvctl(t, c, 0, strings.Fields(line)...); !strings.Contains(said, "not a pattern") || !strings.Contains(said, want) {
			t.Errorf("%s: %s", line, said)
		}
	}
	kvctl(t, c, 0, "get", "orders/a1")
}

func TestDeleteSaysThatTheKeyWasAbsent(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "keyspace", "create", "carts", "--mode", "ap")
	for _, key := range []string{"orders/k", "carts/k"} {
		kvctl(t, c, 0, "put", key, "v")
		if said := kvctl(t, c, 0, "delete", key); strings.Contains(said, "absent") {
			t.Errorf("the first delete: %s", said)
		}
		if said := kvctl(t, c, 0, "delete", key); !strings.Contains(said, key+" was absent") {
			t.Errorf("the second delete: %s", said)
		}
		if said := kvctl(t, c, 0, "delete", key, "-o", "json"); !strings.Contains(said, `"found":false`) {
			t.Errorf("in JSON: %s", said)
		}
	}
}
