package backups

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

func TestRestoreKeepsTheQuota(t *testing.T) {
	bubble(t, func(t *testing.T) {
		saved, modes := start(t, nodes(1)), []store.Mode{store.CP, store.AP}
		for _, mode := range modes {
			k := saved.create(client.KeyspaceConfig{Name: mode.String(), Mode: mode})
			saved.write(k, put("a", "1"))
			saved.write(k, put("b", "2"))
			must(t, saved.c.SetQuota(t.Context(), mode.String(), 1))
		}
		file, _ := saved.save()
		c := start(t, nodes(1))
		_, err := c.restore(file)
		must(t, err)
		for _, mode := range modes {
			k := c.c.Keyspace(mode.String())
			if item, err := k.Get(t.Context(), "b"); err != nil || !item.Found {
				t.Errorf("%v lacks a key: %v", mode, err)
			}
			if _, err := k.Put(t.Context(), "c", nil); !errors.Is(err, store.KeyspaceFull) {
				t.Errorf("%v: a put returns %v", mode, err)
			}
		}
	})
}
