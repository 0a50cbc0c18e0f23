package catalog

import (
	"context"
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// contestedShelf is a shelf on which another record is written just before the first Delete.
type contestedShelf struct {
	*shelf
	other []byte
}

func (s *contestedShelf) Delete(ctx context.Context, key string, revision uint64) error {
	if s.other == nil {
		return s.shelf.Delete(ctx, key, revision)
	}
	s.values[key], s.other = s.other, nil
	return store.Conflict
}

func TestDeleteOfAKeyspaceWhoseRecordChanges(t *testing.T) {
	record := func(id uint64) []byte {
		b, err := encodeKeyspace(shard.Keyspace{ID: id, Name: "orders", Mode: store.CP, Groups: 1})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, c := range map[string]struct {
		id   uint64
		want error
	}{
		"a replica moves":           {7, nil},
		"the name is another's now": {8, store.NoSuchKeyspace},
	} {
		s := &contestedShelf{&shelf{values: map[string][]byte{keyspacePrefix + "orders": record(7)}}, record(c.id)}
		err := New(s, s).DeleteKeyspace(t.Context(), "orders")
		if deleted := len(s.values) == 0; !errors.Is(err, c.want) || deleted != (c.want == nil) {
			t.Errorf("%s: %v, deleted: %v", name, err, deleted)
		}
	}
}
