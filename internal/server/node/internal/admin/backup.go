package admin

import (
	"cmp"
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// backupServer serves the calls with which clients save and restore a cluster.
type backupServer struct {
	kvpb.UnsafeBackupServer
	*Server
}

// Backup returns the service for backups.
func (a *Server) Backup() kvpb.BackupServer { return backupServer{Server: a} }

// BeginBackup returns the keyspaces, users and roles as the catalog's majority has them.
func (a backupServer) BeginBackup(ctx context.Context, _ *kvpb.BeginBackupRequest) (*kvpb.BeginBackupResponse, error) {
	began := a.cfg.Clock()
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	manifest, err := a.cfg.Catalog.Manifest(protocol.MaxMessage)
	if err != nil {
		return nil, err
	}
	resp := &kvpb.BeginBackupResponse{Manifest: manifest}
	resp.Manifest.Cluster, resp.Manifest.BeganMs = a.cfg.Cluster, began.UnixMilli()
	resp.Manifest.Access.Origin = a.origin()
	if proto.Size(resp) > protocol.MaxMessage {
		return nil, catalog.ManifestTooLarge(protocol.MaxMessage)
	}
	return resp, nil
}

// origin returns the name of this cluster in the users and roles of its backups.
func (a backupServer) origin() string { return a.cfg.Topology.Get().Incarnation().String() }

// RecordBackup records the time of a backup in the catalog, from which every node reports its age.
func (a backupServer) RecordBackup(ctx context.Context, r *kvpb.RecordBackupRequest) (*kvpb.RecordBackupResponse, error) {
	if r.GetCluster() != a.cfg.Cluster {
		return nil, &store.Error{Code: store.Invalid, Msg: "the backup comes from another cluster"}
	}
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	return new(kvpb.RecordBackupResponse), a.cfg.Catalog.RecordBackup(ctx, time.UnixMilli(r.GetBeganMs()))
}

// replica returns the replica that find returns for a group, except for the catalog, and its keyspace.
func (a backupServer) replica(cluster string, id store.GroupID, find func(store.GroupID) (replicas.Replica, bool)) (replicas.Replica, shard.Keyspace, error) {
	held, open := find(id)
	k, known := a.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	if !open || !known || cluster != a.cfg.Cluster {
		return nil, k, &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Group: id, Msg: "this node holds no replica of the group"}
	}
	return held, k, nil
}

// SaveGroup streams one state of this node's replica of a group.
func (a backupServer) SaveGroup(r *kvpb.SaveGroupRequest, stream grpc.ServerStreamingServer[kvpb.SaveGroupResponse]) error {
	held, k, err := a.replica(r.GetCluster(), store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}, a.cfg.Replicas.Serving)
	if err != nil {
		return err
	}
	if k.Paused { // the node may have missed the switch
		return keycopy.Rejection(logpb.Gate_GATE_PAUSED)
	}
	out := pacedWriter(stream, r.GetBytesPerSecond())
	if c, ok := held.(replicas.CP); ok {
		return c.Save(stream.Context(), cp.Origin{Cluster: a.cfg.Cluster, Keyspace: k.Name}, out)
	}
	lacks, err := held.(replicas.AP).Save(stream.Context(), ap.SaveOptions{Absent: r.GetAbsent(), Minority: r.GetMinority()}, out)
	if err != nil {
		return err
	}
	return stream.Send(&kvpb.SaveGroupResponse{Lacks: lacks})
}

// pacedBytes is the most that a save sends between two pauses.
const pacedBytes = 32 << 10

// pacedWriter returns a writer to a stream that pauses after each message, unless bytesPerSecond is 0.
// The time in which the replica reads is not deducted from the pauses, so a busy node sends more slowly.
func pacedWriter(stream grpc.ServerStreamingServer[kvpb.SaveGroupResponse], bytesPerSecond int64) io.Writer {
	return chunks{size: pacedBytes, send: func(part []byte) error {
		if err := stream.Send(&kvpb.SaveGroupResponse{Data: part}); err != nil || bytesPerSecond <= 0 {
			return err
		}
		return sleep.For(stream.Context(), time.Duration(len(part))*time.Second/time.Duration(bytesPerSecond))
	}}
}

// BeginRestore checks that a restore meets no keyspace or user that is in use, and then records database 0 of Redis.
func (a backupServer) BeginRestore(ctx context.Context, r *kvpb.BeginRestoreRequest) (*kvpb.BeginRestoreResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	resp := &kvpb.BeginRestoreResponse{Nodes: uint32(catalog.CountMembers(a.cfg.Catalog.Topology()))}
	access := a.accessRestore(ctx, r.GetBackup(), r.GetAccess())
	for _, name := range r.GetKeyspaces() {
		switch id, err := a.cfg.Catalog.RestoredFrom(ctx, r.GetBackup(), name); {
		case err != nil:
			return nil, err
		case id == 0:
			access.Pending = append(access.Pending, name)
		default:
			resp.Restored = append(resp.Restored, name)
		}
	}
	if r.GetAccess() != nil && !a.cfg.Catalog.Supersedes(access) {
		if err := a.changeUsers(ctx, func() error { return a.prepareAccess(ctx, access) }); err != nil {
			return nil, err
		}
	}
	return resp, a.cfg.Catalog.PinDefault(ctx, cmp.Or(r.GetDefaultKeyspace(), backup.ImpliedDefault(r.GetKeyspaces())))
}

func (a backupServer) accessRestore(ctx context.Context, id string, saved *logpb.BackupAccess) catalog.AccessRestore {
	return catalog.AccessRestore{
		Backup: id, OwnBackup: saved.GetOrigin() == a.origin(), Saved: saved, Caller: rpc.CallerOf(ctx),
	}
}

// prepareAccess returns an error if the users cannot be restored. Otherwise it makes rights apply, so
// that the data is protected from its first key on, and the caller is an administrator.
func (a backupServer) prepareAccess(ctx context.Context, r catalog.AccessRestore) error {
	if !a.cfg.Encrypted {
		return &store.Error{
			Code: store.Unsupported, Node: a.cfg.Node, Msg: "the backup has users, and they cannot authenticate without certificates",
			Try: "nodes with --certs, or the restore without users (--users=false), after which every client may read and write the data",
		}
	}
	if err := a.cfg.Catalog.CheckAccess(ctx, r); err != nil || a.cfg.Catalog.HasUsers() {
		return err
	}
	if err := a.enableRights(ctx, r.Caller); err != nil {
		return err
	}
	if !a.cfg.Catalog.Sync(ctx) {
		return a.noCatalog()
	}
	return nil
}

// RestoreAccess adds the users and roles of a backup, unless the cluster has a later state of them.
func (a backupServer) RestoreAccess(ctx context.Context, r *kvpb.RestoreAccessRequest) (*kvpb.RestoreAccessResponse, error) {
	access := a.accessRestore(ctx, r.GetBackup(), r.GetAccess())
	resp := new(kvpb.RestoreAccessResponse)
	return resp, a.changeUsers(ctx, func() error {
		resp.Superseded = a.cfg.Catalog.Supersedes(access)
		if resp.Superseded {
			return a.cfg.Catalog.RestoreGrants(ctx, access)
		}
		if err := a.prepareAccess(ctx, access); err != nil {
			return err
		}
		return a.cfg.Catalog.RestoreAccess(ctx, access)
	})
}

// PublishKeyspace gives a staging keyspace its name and its grants, and returns when the nodes know them.
func (a backupServer) PublishKeyspace(ctx context.Context, r *kvpb.PublishKeyspaceRequest) (*kvpb.PublishKeyspaceResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	restored := catalog.KeyspaceRestore{
		Backup: r.GetBackup(), OwnBackup: r.GetAccess().GetOrigin() == a.origin(), Name: r.GetName(),
		ID: r.GetStagingId(), SavedID: r.GetSavedId(), Roles: r.GetAccess().GetRoles(),
	}
	if err := a.cfg.Catalog.Publish(ctx, restored); err != nil {
		return nil, err
	}
	a.awaitKnown(ctx)
	return new(kvpb.PublishKeyspaceResponse), nil
}

// RestoreGroup fills a group of a staging keyspace, or one that was reset, from the stream.
func (a backupServer) RestoreGroup(stream grpc.ClientStreamingServer[kvpb.RestoreGroupRequest, kvpb.RestoreGroupResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	id := store.GroupID{Keyspace: first.GetKeyspaceId(), Shard: first.GetShard()}
	if err := a.checkGeneration(id, first.GetGeneration()); err != nil {
		return err
	}
	held, k, err := a.replica(first.GetCluster(), id, a.cfg.Replicas.Find)
	if err != nil {
		return err
	}
	if !backup.IsStaging(k.Name) && !k.Move(id.Shard).Recovering {
		return &store.Error{Code: store.Invalid, Keyspace: k.Name, Msg: "a backup is restored only into a staging keyspace or a lost group"}
	}
	resp, err := a.restoreGroup(stream.Context(), k, held, first, dataOf(stream.Recv))
	if err != nil {
		return err
	}
	return stream.SendAndClose(resp)
}

func (a backupServer) restoreGroup(ctx context.Context, k shard.Keyspace, held replicas.Replica, r *kvpb.RestoreGroupRequest, in io.Reader) (*kvpb.RestoreGroupResponse, error) {
	if c, ok := held.(replicas.CP); ok {
		_, err := c.Restore(ctx, func(h *logpb.SnapshotHeader) error { return checkShard(h, r.GetShard()) }, in)
		return new(kvpb.RestoreGroupResponse), err
	}
	done, err := held.(replicas.AP).Restore(ctx, r.GetAbsent(), in)
	if err != nil {
		return nil, err
	}
	if !mutant.ServeRestoreEarly {
		if err := a.cfg.Catalog.Filled(ctx, k, r.GetShard(), done.Holders); err != nil {
			// After Unknown the client begins the keyspace again. After other errors it would send the group twice.
			return nil, &store.Error{Code: store.Unknown, Msg: "the catalog has not recorded which members hold the group", Cause: err}
		}
	}
	return &kvpb.RestoreGroupResponse{Lagging: done.Lagging, Clamped: done.Clamped}, nil
}
