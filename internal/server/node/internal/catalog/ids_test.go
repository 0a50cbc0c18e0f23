package catalog

import (
	"context"
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/store"
)

// uncontestedShelf is a shelf on which the comparisons of every transaction hold.
type uncontestedShelf struct{ *shelf }

func (s uncontestedShelf) Write(_ context.Context, c store.Command) (store.Result, error) {
	for _, step := range c.Txn.Then {
		s.values[step.Key] = step.Value
	}
	return store.Result{Held: true}, nil
}

func TestNameCountsAsUsedUnlessTheCatalogKnowsAllNames(t *testing.T) {
	for name, c := range map[string]struct {
		before func(s *shelf, take func(name string) bool)
		used   bool
	}{
		"a new cluster": {func(*shelf, func(string) bool) {}, false},
		"another name":  {func(_ *shelf, take func(string) bool) { take("job") }, false},
		"the same name": {func(_ *shelf, take func(string) bool) { take("jobs"); take("other") }, true},
		"a restore":     {func(_ *shelf, take func(string) bool) { take(backup.StagingName("jobs")) }, true},
		"a recovery":    {func(s *shelf, take func(string) bool) { take("other"); s.epoch++ }, true},
		"an earlier release": {func(s *shelf, take func(string) bool) {
			take("other")
			s.values[nextIDKey] = fmt.Append(nil, firstID+2)
			take("later")
		}, true},
		"one name again and again": {func(_ *shelf, take func(string) bool) {
			for range maxNames + 1 {
				take("other")
			}
		}, false},
		"too many names": {func(_ *shelf, take func(string) bool) {
			for i := range maxNames + 1 {
				take(fmt.Sprint("k", i))
			}
		}, true},
	} {
		s := uncontestedShelf{&shelf{values: map[string][]byte{}}}
		take := func(name string) bool {
			_, used, err := New(s, s).nextID(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			return used
		}
		c.before(s.shelf, take)
		if used := take("jobs"); used != c.used {
			t.Errorf("after %s the name counts as used: %v", name, used)
		}
	}
}

func TestDeleteOfAKeyspaceEndsItsRestore(t *testing.T) {
	staging := keyspacePrefix + backup.StagingName("jobs")
	s := &shelf{values: map[string][]byte{staging: {}}}
	if err := New(s, s).DeleteKeyspace(t.Context(), "jobs"); err == nil || len(s.values) != 1 {
		t.Fatalf("the delete of an absent keyspace returns %v, and leaves %d records", err, len(s.values))
	}
	s.values[keyspacePrefix+"jobs"] = []byte{}
	if err := New(s, s).DeleteKeyspace(t.Context(), "jobs"); err != nil || len(s.values) != 0 {
		t.Errorf("the delete returns %v, and leaves %d records", err, len(s.values))
	}
}
