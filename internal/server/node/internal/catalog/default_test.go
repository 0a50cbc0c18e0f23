package catalog

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/shard"
)

func defaultOf(v *view) string {
	c := new(Catalog)
	c.view.Store(v)
	return c.DefaultKeyspace()
}

// The test tries every set of keyspaces with every record, including none, as earlier releases leave it.
func TestAddingAKeyspaceNeverChangesTheDefault(t *testing.T) {
	names := []string{"a", "b", "0", "1", "15", backup.StagingName("a")}
	for set := range 1 << len(names) {
		for _, record := range []string{"", "a", backup.NoDefault} {
			before := view{layout: layout{defaultName: record}}
			for i, name := range names {
				if set>>i&1 == 1 {
					before.Keyspaces = append(before.Keyspaces, shard.Keyspace{Name: name})
				}
			}
			for i, name := range names {
				if set>>i&1 == 1 {
					continue
				}
				after := view{layout: layout{defaultName: before.defaultAfterAdding(name)}}
				after.Keyspaces = append(slices.Clone(before.Keyspaces), shard.Keyspace{Name: name})
				want := defaultOf(&before)
				restoring := set>>5 == 1 && record != ""
				if first := i < 3 && set&0b111 == 0; first && !restoring { // only the first three names can be the default
					want = name
				}
				if got := defaultOf(&after); got != want || slices.Contains(names[3:], got) {
					t.Errorf("keyspaces %06b, record %q: after adding %s the default is %q, want %q", set, record, name, got, want)
				}
			}
		}
	}
}

func TestRestoreNeverChangesTheDefault(t *testing.T) {
	for _, existing := range [][]shard.Keyspace{nil, {{Name: "1"}}, {{Name: "x"}}, {{Name: "x"}, {Name: "y"}}} {
		for _, record := range []string{"", "a", "b", "x", backup.NoDefault} {
			for saved, inNewCluster := range map[string]string{"a": "a", "b": "b", "left-out": "left-out", backup.NoDefault: ""} {
				v := &view{layout: layout{defaultName: record}}
				v.Keyspaces = slices.Clone(existing)
				want := defaultOf(v)
				if record == "" && !slices.Contains(v.keyspaceNames(), "x") {
					want = inNewCluster
				}
				v.defaultName = v.defaultForRestore(saved)
				for _, name := range []string{"2", "a", "b"} {
					v.Keyspaces = append(v.Keyspaces, shard.Keyspace{Name: name})
					if got := defaultOf(v); got != want {
						t.Errorf("record %q, saved %q: with %v the default is %q, want %q", record, saved, v.keyspaceNames(), got, want)
					}
				}
			}
		}
	}
}
