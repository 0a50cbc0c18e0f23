package client

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/backup/archive"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/revision"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

const (
	// stagingAttempts is how often a keyspace is begun anew after a node has failed in the middle of an
	// ap group, which cannot be continued without the risk of counting something twice.
	stagingAttempts = 3
	// discardTimeout limits the deletion of a staging keyspace after an error. A slow link extends it.
	discardTimeout = 5 * time.Second
)

// RestoreConfig configures RestoreBackup. The zero value restores everything as it was saved.
type RestoreConfig struct {
	// Keyspaces are the names of the keyspaces to restore; all if it is empty.
	Keyspaces []string
	// As is another name for the one keyspace in Keyspaces, which is then restored next to the original. The
	// copy gets none of the original's grants. As implies SkipUsers.
	As string
	// SkipUsers leaves out the saved users and roles.
	SkipUsers bool
	// Groups is the number of groups of each keyspace; as saved if zero. With another number the rows of
	// one keyspace at a time are kept in os.TempDir, and its leases get new IDs.
	Groups uint32
	// Replicas is the number of replicas of each group. If zero it is as saved, or the number of nodes
	// if that is smaller.
	Replicas uint32
	// Progress, if set, is called whenever data has moved. It delays the work.
	Progress func(BackupProgress)
}

// checkAs returns Invalid if As is set and cannot be used.
func (cfg RestoreConfig) checkAs() error {
	switch {
	case cfg.As == "":
		return nil
	case len(cfg.Keyspaces) != 1:
		return invalid(fmt.Sprintf("another name needs exactly one keyspace, and %d are named", len(cfg.Keyspaces)), "one restore for each keyspace")
	case backup.IsStaging(cfg.As):
		return invalid("the name "+cfg.As+" is reserved for unfinished restores", "another name")
	}
	return contract.CheckName("keyspace", cfg.As)
}

// RestoredBackup is the result of RestoreBackup.
type RestoredBackup struct {
	Backup       Backup
	Keyspaces    []RestoredKeyspace // the keyspaces that were restored completely
	Users, Roles int                // in the backup, if they were restored
	// UsersSuperseded is set if the users and roles were requested but skipped, because the cluster has a later state
	// of them.
	UsersSuperseded bool
}

// RestoredKeyspace describes a keyspace that a restore has completed.
type RestoredKeyspace struct {
	Saved            SavedKeyspace
	Name             string // in this cluster
	Groups, Replicas uint32 // in this cluster; zero with Earlier
	LeaderZone       string // as saved; "" if this cluster lacks the zone, and with Earlier
	Quota            uint64 // as saved; 0 with Earlier
	Earlier          bool   // an earlier restore completed it, so this one skipped it
	Clamped          uint64 // number of counters that were clamped to 64 bits
}

// RestoreBackup creates the keyspaces of a backup with their data, and then adds its users and roles. It needs admin
// permission on the whole cluster. It verifies all of in before it changes anything.
//
// It replaces nothing. If the cluster has a keyspace of a saved name, or a different user or role, the error is
// AlreadyExists and nothing was changed. The caller's own user is the exception: it keeps its permissions and gains the
// saved ones. In a cluster without users the caller becomes an administrator.
//
// A keyspace that was deleted from this cluster gets back the grants that it had then, even with SkipUsers. The cluster
// of the backup keeps its users and roles as they are, if it has a saved user besides the caller. A restore does not
// change Redis database 0. A new cluster gets the saved one.
//
// Each keyspace is filled under another name, and appears whole or not at all. After an error the result
// lists those that are complete. The call may then be repeated, and skips them.
func (c *Client) RestoreBackup(ctx context.Context, in io.ReadSeeker, cfg RestoreConfig) (RestoredBackup, error) {
	nodes, err := c.newBackupNodes(ctx, "restore")
	if err != nil {
		return RestoredBackup{}, err
	}
	r := &backupRestorer{c: c, nodes: nodes, cfg: cfg, file: in, meter: meter{report: cfg.Progress}}
	if err := r.restore(ctx); err != nil {
		return r.done, c.forCaller(ctx, store.AsError(err).WithCall("restore", "", store.GroupID{}, ""))
	}
	return r.done, nil
}

// backupRestorer is a restore in progress.
type backupRestorer struct {
	c      *Client
	nodes  *backupNodes
	cfg    RestoreConfig
	file   io.ReadSeeker
	access *logpb.BackupAccess
	meter  meter
	absent []string // nodes that members of ap groups have waited for in vain
	done   RestoredBackup
	// generation is that of the groups which a recovery has reset. It is 0 for staging keyspaces.
	generation uint64
}

func (r *backupRestorer) restore(ctx context.Context) error {
	if err := r.cfg.checkAs(); err != nil {
		return err
	}
	m, err := r.verify()
	if err != nil {
		return err
	}
	chosen, err := chooseKeyspaces(m.Keyspaces, r.cfg.Keyspaces, "the backup")
	if err != nil {
		return err
	}
	r.access = savedAccess(m)
	request, begun := &kvpb.BeginRestoreRequest{Backup: r.source(), DefaultKeyspace: savedDefault(m)}, new(kvpb.BeginRestoreResponse)
	if !r.cfg.SkipUsers && r.cfg.As == "" && len(r.access.Users) > 0 {
		request.Access = r.access
	}
	for _, k := range chosen {
		request.Keyspaces = append(request.Keyspaces, r.nameOf(k))
		r.meter.Groups += int(cmp.Or(r.cfg.Groups, k.Groups))
	}
	if err := r.nodes.catalog(ctx, kvpb.Backup_BeginRestore_FullMethodName, request, begun); err != nil {
		return err
	}
	for _, k := range chosen {
		if err := r.restoreKeyspace(ctx, k, r.done.Backup.Keyspaces[slices.Index(m.Keyspaces, k)], begun); err != nil {
			return err
		}
	}
	if request.Access == nil {
		return nil
	}
	return r.restoreUsers(ctx)
}

// nameOf returns the name that a saved keyspace gets in this cluster.
func (r *backupRestorer) nameOf(k *logpb.BackupKeyspace) string { return cmp.Or(r.cfg.As, k.Name) }

// renames reports whether the keyspace gets another name than the saved one.
func (r *backupRestorer) renames() bool { return r.cfg.As != "" && r.cfg.As != r.cfg.Keyspaces[0] }

// source returns what the catalog records as the origin of the restored keyspaces. That of a renamed keyspace
// includes its saved name, so that a later restore does not take it for another keyspace of the same backup.
func (r *backupRestorer) source() string {
	if r.renames() {
		return r.done.Backup.ID + "/" + r.cfg.Keyspaces[0]
	}
	return r.done.Backup.ID
}

// savedDefault returns database 0 of Redis in a backup. Backups of releases up to 0.5.0 lack it.
func savedDefault(m *logpb.BackupManifest) string {
	var names []string
	for _, k := range m.Keyspaces {
		names = append(names, k.Name)
	}
	return cmp.Or(m.DefaultKeyspace, backup.ImpliedDefault(names))
}

// savedAccess returns the users and roles of a backup with their origin. Backups of release 0.3.0 lack the origin.
func savedAccess(m *logpb.BackupManifest) *logpb.BackupAccess {
	access := cmp.Or(m.Access, new(logpb.BackupAccess))
	access.Origin = cmp.Or(access.Origin, shard.Incarnation{Cluster: m.Cluster, Epoch: shard.FirstEpoch}.String())
	return access
}

func (r *backupRestorer) restoreUsers(ctx context.Context) error {
	request := &kvpb.RestoreAccessRequest{Backup: r.done.Backup.ID, Access: r.access}
	resp := new(kvpb.RestoreAccessResponse)
	if err := r.nodes.catalog(ctx, kvpb.Backup_RestoreAccess_FullMethodName, request, resp); err != nil {
		return err
	}
	r.done.UsersSuperseded = resp.Superseded
	if !resp.Superseded {
		r.done.Users, r.done.Roles = r.done.Backup.Users, r.done.Backup.Roles
	}
	return nil
}

func (r *backupRestorer) verify() (m *logpb.BackupManifest, err error) {
	if _, err := r.file.Seek(0, io.SeekStart); err != nil {
		return nil, unreadableBackup(err)
	}
	m, r.done.Backup, err = verifyBackup(r.file)
	return m, err
}

// restoreKeyspace restores a keyspace, unless an earlier restore has, and adds it to the result.
func (r *backupRestorer) restoreKeyspace(ctx context.Context, k *logpb.BackupKeyspace, saved SavedKeyspace, begun *kvpb.BeginRestoreResponse) error {
	cfg, name := saved.KeyspaceConfig, r.nameOf(k)
	cfg.Name, cfg.Groups, cfg.Replicas = backup.StagingName(name), cmp.Or(r.cfg.Groups, k.Groups), cmp.Or(r.cfg.Replicas, min(k.Replicas, begun.Nodes))
	r.meter.Keyspace = name
	if slices.Contains(begun.Restored, name) {
		r.meter.add(0, int(cfg.Groups))
		r.done.Keyspaces = append(r.done.Keyspaces, RestoredKeyspace{Saved: saved, Name: name, Earlier: true})
		return nil
	}
	if !slices.Contains(r.c.router.Topology().Zones(), cfg.LeaderZone) {
		cfg.LeaderZone = ""
	}
	for attempt, before := 1, r.meter.Done; ; attempt++ {
		r.meter.Done = before
		clamped, err := r.stageAndPublish(ctx, k, cfg)
		if err == nil {
			r.done.Keyspaces = append(r.done.Keyspaces, RestoredKeyspace{
				Saved: saved, Name: name, Groups: cfg.Groups, Replicas: cfg.Replicas, LeaderZone: cfg.LeaderZone, Quota: cfg.Quota, Clamped: clamped,
			})
		}
		if !errors.Is(err, errPartlyFilled) || attempt == stagingAttempts || ctx.Err() != nil {
			return err
		}
	}
}

var errPartlyFilled = errors.New("the transfer broke off")

// stageAndPublish creates the staging keyspace that cfg describes, fills it, and gives it its name.
func (r *backupRestorer) stageAndPublish(ctx context.Context, k *logpb.BackupKeyspace, cfg KeyspaceConfig) (clamped uint64, err error) {
	name := r.nameOf(k)
	staging, err := r.createStaging(ctx, cfg)
	if err != nil {
		e := storeerr.Copy(err)
		e.Keyspace, e.Msg = name, "the staging keyspace for "+name+" cannot be created: "+e.Msg
		return 0, e
	}
	if clamped, err = r.fill(ctx, k, staging, staging.Shards("")); err == nil {
		request := &kvpb.PublishKeyspaceRequest{Backup: r.source(), Name: name, StagingId: staging.ID, SavedId: cmp.Or(k.OriginId, k.Id)}
		if !r.renames() { // the saved grants on the new name were for other data
			request.Access = &logpb.BackupAccess{Origin: r.access.Origin, Roles: r.access.Roles}
		}
		err = r.nodes.catalog(ctx, kvpb.Backup_PublishKeyspace_FullMethodName, request, new(kvpb.PublishKeyspaceResponse))
	}
	ctx, cancel := deadline.WithSoft(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	if err == nil {
		_, _ = r.c.lookUp(ctx, name) // later calls of this client fetch the topology otherwise
	} else if now, failed := r.c.lookUp(ctx, staging.Name); failed == nil && now.ID == staging.ID {
		_ = r.c.DeleteKeyspace(ctx, staging.Name) // the next restore deletes it otherwise
	}
	return clamped, err
}

// createStaging creates an empty keyspace, in place of one that an interrupted restore has left.
func (r *backupRestorer) createStaging(ctx context.Context, cfg KeyspaceConfig) (*shard.Keyspace, error) {
	if err := r.c.DeleteKeyspace(ctx, cfg.Name); err != nil && !errors.Is(err, store.NoSuchKeyspace) {
		return nil, err
	}
	if _, err := r.c.CreateKeyspace(ctx, cfg); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, backupPatience)
	defer cancel()
	return r.c.resolve(ctx, cfg.Name)
}

// fill sends their saved data to these groups of the staging keyspace.
func (r *backupRestorer) fill(ctx context.Context, k *logpb.BackupKeyspace, staging *shard.Keyspace, shards []uint32) (clamped uint64, err error) {
	sections, err := archive.NewReader()
	if err != nil {
		return 0, err
	}
	defer sections.Close()
	write := func(out io.Writer, shard uint32) error {
		if err := sections.Open(r.file, k.Saved[shard]); err != nil {
			return err
		}
		_, err := io.Copy(out, sections)
		return err
	}
	if staging.Groups != k.Groups {
		regrouped, err := r.regroup(ctx, sections, k, staging)
		if err != nil {
			return 0, err
		}
		defer regrouped.Close()
		write = regrouped.WriteGroup
	}
	for _, shard := range shards {
		resp, err := r.fillGroup(ctx, staging, shard, func(out io.Writer) error { return write(out, shard) })
		if err != nil {
			return 0, inGroupError(err, k.Name, shard, "restored")
		}
		clamped, r.absent = clamped+resp.GetClamped(), union(r.absent, resp.GetLagging())
		r.meter.add(0, 1)
	}
	return clamped, nil
}

// regroup distributes the rows of a keyspace over the groups of the staging keyspace. The caller must
// close the result.
func (r *backupRestorer) regroup(ctx context.Context, sections *archive.Reader, k *logpb.BackupKeyspace, staging *shard.Keyspace) (*backup.Regrouper, error) {
	var saved uint64
	for _, g := range k.Saved {
		saved = max(saved, g.Revision)
	}
	next := revision.After(saved, time.Now())
	if mutant.RestoreLowersFences {
		next = saved
	}
	regrouped, err := backup.NewRegrouper(*staging, next)
	if err != nil {
		return nil, regroupError(err)
	}
	counted := writerFunc(func(b []byte) error {
		r.meter.add(len(b), 0)
		return ctx.Err()
	})
	for _, g := range k.Saved {
		if err = sections.Open(r.file, g); err == nil {
			err = regrouped.Add(io.TeeReader(sections, counted))
		}
		if err != nil {
			regrouped.Close()
			return nil, regroupError(err)
		}
	}
	return regrouped, nil
}

func regroupError(err error) error {
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return unreadableBackup(err)
	case errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
		return &store.Error{Code: store.Unavailable, Msg: "the rows were not distributed over the new groups in time", Cause: err}
	}
	return &store.Error{Code: store.Denied, Msg: "the rows cannot be kept in temporary files", Cause: err, Try: "TMPDIR with a directory that has enough space for the keyspace"}
}

// writerFunc is a writer that passes its input to a function.
type writerFunc func([]byte) error

func (f writerFunc) Write(b []byte) (int, error) {
	if err := f(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// fillGroup sends the stream that write produces to a member of the group.
func (r *backupRestorer) fillGroup(ctx context.Context, staging *shard.Keyspace, shard uint32, write func(io.Writer) error) (resp *kvpb.RestoreGroupResponse, err error) {
	first := &kvpb.RestoreGroupRequest{
		Cluster: r.c.router.Cluster(), KeyspaceId: staging.ID, Shard: shard, Absent: r.absent, Generation: r.generation,
	}
	step := backupStep{keyspace: *staging, shard: shard, leader: true, replicates: true}
	if staging.Mode == store.AP { // a cp group is replaced, so it may be sent again
		step.once = true
	}
	step.send = func(ctx context.Context, cc *transport.Conn, w watchdog, _ bool) (err error) {
		resp, err = r.sendGroup(ctx, cc, w, first, write)
		return err
	}
	err = r.nodes.run(ctx, step)
	if staging.Mode == store.AP && store.OutcomeOf(err) == store.Unclear {
		return nil, &store.Error{Code: store.Unavailable, Msg: err.Error(), Cause: errPartlyFilled}
	}
	return resp, err
}

func (r *backupRestorer) sendGroup(ctx context.Context, cc *transport.Conn, w watchdog, first *kvpb.RestoreGroupRequest, write func(io.Writer) error) (resp *kvpb.RestoreGroupResponse, err error) {
	stream, err := kvpb.NewBackupClient(cc).RestoreGroup(ctx)
	if err != nil {
		return nil, cc.Unreachable(err)
	}
	ended := w.wait(func() error { return stream.Send(first) })
	out := bufio.NewWriterSize(writerFunc(func(b []byte) error {
		for chunk := range slices.Chunk(b, chunkBytes) {
			if ended == nil {
				ended = w.wait(func() error { return stream.Send(&kvpb.RestoreGroupRequest{Data: chunk}) })
				r.meter.add(len(chunk), 0)
			}
		}
		return ended
	}), chunkBytes)
	if err = write(out); err == nil {
		err = out.Flush()
	}
	if err != nil && ended == nil {
		return nil, unreadableBackup(err)
	}
	err = w.wait(func() (err error) { // after a failed Send this returns the reason
		resp, err = stream.CloseAndRecv()
		return err
	})
	return resp, protocol.FromStatus(err)
}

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

// RecoverGroups recreates groups that have lost all replicas, and leaves the other groups of the keyspace as they are.
// The writes of these groups are lost, except for those in the backup, even if a former member returns. It needs admin
// permission, and returns the description of the backup, if there is one.
//
// The caller must make sure that the members of the groups do not run. A member that runs and is only partitioned keeps
// serving the clients that reach it, and their writes are lost too.
//
// It verifies the whole backup first. If a node that responds has the data of one of the groups, the error is Invalid
// and nothing was changed. A group serves only once it has all of its saved data. After another error, the groups that
// do not serve yet still count as lost. After Unknown their writes may have been discarded.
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
		if err := r.nodes.unary(ctx, *k, s, kvpb.Backup_PublishGroup_FullMethodName, publish, new(kvpb.PublishGroupResponse)); err != nil {
			return inGroupError(err, k.Name, s, "recovered")
		}
	}
	return nil
}

// savedKeyspace verifies the backup, and returns its keyspace with the name and the kind of k.
func (r *backupRestorer) savedKeyspace(k *shard.Keyspace) (*logpb.BackupKeyspace, error) {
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
