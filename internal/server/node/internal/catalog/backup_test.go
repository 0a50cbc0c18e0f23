package catalog

import (
	"context"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// changingShelf is a shelf whose records are replaced after the first Get.
type changingShelf struct {
	*shelf
	later map[string][]byte
}

func (s *changingShelf) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	defer func() { s.values = s.later }()
	return s.shelf.Get(ctx, key)
}

// A client repeats a call whose outcome is unknown, and the first attempt may still be on its way.
func TestPublishSucceedsIfAnEarlierAttemptOvertakesIt(t *testing.T) {
	record := func(name string) []byte {
		b, err := encodeKeyspace(shard.Keyspace{ID: 7, Name: name, Mode: store.CP, Groups: 1})
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	staging := backup.StagingName("orders")
	s := &changingShelf{
		shelf: &shelf{values: map[string][]byte{keyspacePrefix + staging: record(staging)}},
		later: map[string][]byte{keyspacePrefix + "orders": record("orders"), restoredPrefix + "orders": []byte(originRecord("B", 7))},
	}
	if err := New(s, s).Publish(t.Context(), KeyspaceRestore{Backup: "B", Name: "orders", ID: 7}); err != nil {
		t.Error(err)
	}
}

func TestOnlyTheRestoredKeyspaceIsFromABackup(t *testing.T) {
	v := &layout{Topology: shard.Topology{Keyspaces: []shard.Keyspace{{ID: 7}, {ID: 17}}}}
	if err := v.add(restoredPrefix+"orders", []byte(originRecord("B", 17))); err != nil {
		t.Fatal(err)
	}
	if v.Keyspaces[0].FromBackup || !v.Keyspaces[1].FromBackup {
		t.Errorf("the keyspaces are %+v; want only the second from a backup", v.Keyspaces)
	}
}
