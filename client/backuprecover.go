package client

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// RecoverConfig configures RecoverGroups.
type RecoverConfig struct {
	Keyspace string
	// Groups are the numbers of the lost groups, from 0.
	Groups []uint32
	// Backup has the data with which the groups begin. If it is nil they begin empty.
	Backup io.ReadSeeker
	// Progress, if set, is called whenever data has moved. It delays the work.
	Progress func(BackupProgress)
}

// RecoverGroups starts groups again that have lost all replicas, and leaves the other groups of the keyspace as
// they are. The writes of these groups are lost, except for those in the backup, even if a former member returns.
// It needs the right admin, and returns the description of the backup, if there is one.
//
// It verifies the whole backup first. If a node that answers has the data of one of the groups, the error is
// Invalid and nothing was changed. A group serves only once it has all of its saved data. After another error,
// the groups that do not serve yet still count as lost. After Unknown their writes may have been given up.
func (c *Client) RecoverGroups(ctx context.Context, cfg RecoverConfig) (Backup, error) {
	nodes, err := c.newBackupNodes(ctx, "recover")
	if err != nil {
		return Backup{}, err
	}
	r := &backupRestorer{c: c, nodes: nodes, file: cfg.Backup, meter: meter{report: cfg.Progress}}
	if err := r.recoverGroups(ctx, cfg.Keyspace, slices.Compact(slices.Sorted(slices.Values(cfg.Groups)))); err != nil {
		return Backup{}, c.forCaller(ctx, store.AsError(err).WithCall("recover", cfg.Keyspace, store.GroupID{}, ""))
	}
	return r.done.Backup, nil
}

func (r *backupRestorer) recoverGroups(ctx context.Context, name string, shards []uint32) error {
	k, err := r.c.lookUp(ctx, name)
	if err != nil {
		return err
	}
	var saved *logpb.BackupKeyspace
	if r.file != nil {
		if saved, err = r.savedKeyspace(k); err != nil {
			return err
		}
	}
	request, reset := &kvpb.ResetGroupsRequest{Keyspace: k.Name, KeyspaceId: k.ID, Shards: shards}, new(kvpb.ResetGroupsResponse)
	if err := r.nodes.catalog(ctx, kvpb.Backup_ResetGroups_FullMethodName, request, reset); err != nil {
		return err
	}
	r.generation, r.meter.Keyspace, r.meter.Groups = reset.GetGeneration(), k.Name, len(shards)
	r.c.refresh(ctx, k) // if the keyspace was deleted, the next step says so
	if saved != nil {
		if _, err := r.fill(ctx, saved, k, shards); err != nil {
			return err
		}
	}
	for _, s := range shards {
		publish := &kvpb.PublishGroupRequest{Cluster: r.c.router.Cluster(), KeyspaceId: k.ID, Shard: s, Generation: r.generation}
		if err := r.nodes.unary(ctx, k, s, kvpb.Backup_PublishGroup_FullMethodName, publish, new(kvpb.PublishGroupResponse)); err != nil {
			return inGroupError(err, k.Name, s, "recovered")
		}
	}
	return nil
}

// savedKeyspace verifies the backup, and returns its keyspace with the name and the kind of k.
func (r *backupRestorer) savedKeyspace(k shard.Keyspace) (*logpb.BackupKeyspace, error) {
	m, err := r.verify()
	if err != nil {
		return nil, err
	}
	chosen, err := chooseKeyspaces(m.Keyspaces, []string{k.Name}, "the backup")
	if err != nil {
		return nil, err
	}
	saved := chosen[0]
	if saved.Mode != k.Mode.String() || k.Mode == store.AP && saved.Conflict != k.Policy.String() {
		return nil, &store.Error{
			Code: store.Invalid, Try: "a later backup",
			Msg: fmt.Sprintf("in the backup %s has another mode or conflict policy; nothing was changed", k.Name),
		}
	}
	return saved, nil
}
