package backups

import (
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestRestoreKeepsTheQuotaOrWarns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		saved, modes := start(t, nodes(1)), []store.Mode{store.CP, store.AP}
		for _, mode := range modes {
			k := saved.create(client.KeyspaceConfig{Name: mode.String(), Mode: mode})
			saved.write(k, put("a", "1"))
			saved.write(k, put("b", "2"))
			must(t, saved.c.SetQuota(t.Context(), mode.String(), 1))
		}
		file, _ := saved.save()
		for _, old := range []bool{false, true} {
			c := start(t, localcluster.MemoryConfig{Nodes: 1, OldFormat: old})
			out, err := c.restore(file)
			must(t, err)
			for _, mode := range modes {
				k := c.c.Keyspace(mode.String())
				if item, err := k.Get(t.Context(), "b"); err != nil || !item.Found {
					t.Errorf("%v lacks a key: %v", mode, err)
				}
				if _, err := k.Put(t.Context(), "c", nil); errors.Is(err, store.KeyspaceFull) == old || strings.Contains(out, "has no quota") != old {
					t.Errorf("%v, old cluster %t: a put returns %v after\n%s", mode, old, err, out)
				}
			}
			if err := c.c.SetQuota(t.Context(), "cp", 5); errors.Is(err, store.Unsupported) != old {
				t.Errorf("old cluster %t: SetQuota returns %v", old, err)
			}
		}
	})
}
