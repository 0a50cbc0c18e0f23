package catalog

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/shard"
)

// The test tries every set of keyspaces with every record, including none, as earlier releases leave it.
func TestAddingAKeyspaceNeverChangesTheDefault(t *testing.T) {
	names := []string{"a", "b", "0", "1", "15", backup.StagingName("a")}
	defaultOf := func(v *view) string {
		c := new(Catalog)
		c.view.Store(v)
		return c.DefaultKeyspace()
	}
	for set := range 1 << len(names) {
		for _, record := range []string{"", "a"} {
			before := view{defaultName: record}
			for i, name := range names {
				if set>>i&1 == 1 {
					before.Keyspaces = append(before.Keyspaces, shard.Keyspace{Name: name})
				}
			}
			for i, name := range names {
				if set>>i&1 == 1 {
					continue
				}
				after := view{defaultName: before.defaultAfterAdding(name)}
				after.Keyspaces = append(slices.Clone(before.Keyspaces), shard.Keyspace{Name: name})
				want := defaultOf(&before)
				if first := i < 3 && set&0b111 == 0; first { // only the first three names can be the default
					want = name
				}
				if got := defaultOf(&after); got != want || slices.Contains(names[3:], got) {
					t.Errorf("keyspaces %06b, record %q: after adding %s the default is %q, want %q", set, record, name, got, want)
				}
			}
		}
	}
}
