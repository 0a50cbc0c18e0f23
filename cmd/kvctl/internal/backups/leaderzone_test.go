package backups

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestRestoreKeepsTheLeaderZoneOrWarns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		east := func(string) string { return "east" }
		saved := start(t, localcluster.MemoryConfig{Nodes: 1, Zone: east})
		saved.create(client.KeyspaceConfig{Name: "orders", Mode: store.CP, LeaderZone: "east"})
		file, _ := saved.save()
		for i, cfg := range []localcluster.MemoryConfig{{Nodes: 1, Zone: east}, {Nodes: 1}} {
			c := start(t, cfg)
			out, err := c.restore(file)
			must(t, err)
			list, err := c.c.Keyspaces(t.Context())
			must(t, err)
			if kept := list[0].LeaderZone == "east"; kept != (i == 0) || kept == strings.Contains(out, "orders has no leader zone") {
				t.Errorf("cluster %d has %+v after\n%s", i, list, out)
			}
		}
	})
}
