package client

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
)

// Grants return only in the incarnation of their backup. Every cluster of release 0.3.0 has the first epoch.
func TestBackupWithoutOriginBelongsToTheFirstEpoch(t *testing.T) {
	first, later := shard.Incarnation{Cluster: "c", Epoch: shard.FirstEpoch}, shard.Incarnation{Cluster: "c", Epoch: 7}
	for saved, want := range map[string]string{"": first.String(), later.String(): later.String()} {
		m := &logpb.BackupManifest{Cluster: "c", Access: &logpb.BackupAccess{Origin: saved}}
		if got := savedAccess(m).Origin; got != want {
			t.Errorf("saved origin %q: got %q, want %q", saved, got, want)
		}
	}
}
