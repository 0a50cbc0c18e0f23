package shard

import (
	"fmt"
	"testing"
)

// The figures are XXH64 of the text in quotes, modulo 16. They must never change:
// stored keys are where this function says they are.
func TestShardOfAKeyNeverChanges(t *testing.T) {
	k := Keyspace{Groups: 16}
	for key, want := range map[string]uint32{
		"a":           11,
		"u42":         1,
		"cart/u42":    7,
		"ключ":        12,
		"{}cart":      13,
		"{open":       1,
		"x{u42}/cart": 1,
		"{u42}{b}":    1,
		"{{u42}}":     2,
	} {
		if got := k.Shard(key); got != want {
			t.Errorf("%q is in shard %d, want %d", key, got, want)
		}
	}
}

func TestKeysSpreadEvenly(t *testing.T) {
	k := Keyspace{Groups: 8}
	var count [8]int
	for i := range 8000 {
		count[k.Shard(fmt.Sprintf("key-%d", i))]++
	}
	for s, n := range count {
		if n < 850 || n > 1150 {
			t.Errorf("shard %d holds %d of 8000 keys", s, n)
		}
	}
}

func TestMembersOfAStrangeShardAreNone(t *testing.T) {
	k := Keyspace{Groups: 1, Placement: [][]string{{"n1"}}}
	if k.Members(0)[0] != "n1" || k.Members(1) != nil || k.Members(1<<32-1) != nil {
		t.Errorf("members are %v, %v", k.Members(0), k.Members(1))
	}
}
