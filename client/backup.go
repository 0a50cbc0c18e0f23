package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/backup/archive"
	"github.com/dialkv/dialkv/internal/backup/filekind"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// Rates of a save, in bytes per second before compression.
const (
	DefaultBackupRate = 16 << 20
	minBackupRate     = 64 << 10
)

// BackupConfig configures SaveBackup. The zero value saves the whole cluster.
type BackupConfig struct {
	// Keyspaces are the names of the keyspaces to save; all if it is empty.
	Keyspaces []string
	// Rate limits the bytes that are read from the cluster in a second, so that other calls stay fast.
	// It is DefaultBackupRate if zero, unlimited if negative, and otherwise at least 64 KiB.
	Rate int64
	// Progress, if set, is called whenever data has moved. It delays the work.
	Progress func(BackupProgress)
}

// BackupProgress reports the progress of a save or a restore.
type BackupProgress struct {
	Keyspace     string // in progress
	Done, Groups int    // groups of all keyspaces
	Bytes        int64  // transferred so far, before compression
}

// Backup describes a backup of a cluster.
type Backup struct {
	ID           string
	Cluster      string    // ID of the cluster that was saved
	Began        time.Time // by the clock of a node
	Bytes        int64     // size of the file
	Partial      bool      // only chosen keyspaces were saved
	Keyspaces    []SavedKeyspace
	Users, Roles int
}

// SavedKeyspace describes a keyspace in a backup.
type SavedKeyspace struct {
	KeyspaceConfig
	Keys, Leases uint64
	// Lacks names the nodes that did not respond while an ap keyspace was saved. Writes that only they held are not in
	// the backup.
	Lacks []string
}

// SaveBackup writes the keyspaces with their data, the users and their permissions to out, while the cluster is in use.
// It needs read and admin permission on the whole cluster.
//
// Each group is saved in one state, which has every write that was acknowledged before the call, with the
// exception of SavedKeyspace.Lacks. Different groups are saved at different times. A keyspace that is
// deleted during the call may be left out.
//
// If a node fails, another member sends the group again. The call fails with Unavailable if no member has served a
// group for a minute, and with Denied if out cannot be written. After an error out holds a partial file, which
// VerifyBackup rejects.
func (c *Client) SaveBackup(ctx context.Context, out io.Writer, cfg BackupConfig) (Backup, error) {
	if cfg.Rate > 0 && cfg.Rate < minBackupRate {
		return Backup{}, invalid(fmt.Sprintf("the rate is %d bytes per second; the minimum is %d", cfg.Rate, minBackupRate), "")
	}
	nodes, err := c.newBackupNodes(ctx, "backup")
	if err != nil {
		return Backup{}, err
	}
	s := &backupSaver{nodes: nodes, rate: max(0, cmp.Or(cfg.Rate, DefaultBackupRate)), meter: meter{report: cfg.Progress}}
	saved, err := s.save(ctx, out, cfg.Keyspaces)
	if err != nil {
		return Backup{}, c.forCaller(ctx, store.AsError(transport.AsRead(err)).WithCall("backup", "", store.GroupID{}, ""))
	}
	return saved, nil
}

// RecordBackup tells the cluster that a backup from SaveBackup is safely stored. The nodes report its age
// in their metrics. It is Invalid for a partial backup, and for one of another cluster.
func (c *Client) RecordBackup(ctx context.Context, b Backup) error {
	if b.Partial {
		return invalid("the backup has only some of the keyspaces", "")
	}
	nodes, err := c.newBackupNodes(ctx, "backup")
	if err != nil {
		return err
	}
	r := &kvpb.RecordBackupRequest{Cluster: b.Cluster, BeganMs: b.Began.UnixMilli()}
	return c.forCaller(ctx, nodes.catalog(ctx, kvpb.Backup_RecordBackup_FullMethodName, r, new(kvpb.RecordBackupResponse)))
}

// VerifyBackup reads a backup to its end, checks every checksum and row, and describes it. It needs no cluster. It
// returns Corrupt if something is damaged or missing, Invalid if in is not a backup, and Denied if in cannot be read.
func VerifyBackup(in io.Reader) (Backup, error) {
	_, b, err := verifyBackup(in)
	return b, err
}

func verifyBackup(in io.Reader) (*logpb.BackupManifest, Backup, error) {
	var head filekind.Head
	m, size, err := archive.Verify(io.TeeReader(in, &head))
	if other := filekind.Of(head).InsteadOf(filekind.Backup); other != nil && errors.Is(err, archive.ErrNoBackup) {
		return nil, Backup{}, other
	}
	if err != nil {
		return nil, Backup{}, unreadableBackup(err)
	}
	b, err := describeBackup(m, size)
	return m, b, err
}

func unreadableBackup(err error) error {
	switch {
	case errors.Is(err, archive.ErrNoBackup):
		return invalid(err.Error(), "a file of kvctl backup save")
	case errors.Is(err, archive.ErrVersion):
		return &store.Error{Code: store.Unsupported, Msg: err.Error(), Try: "the release that has saved it"}
	case errors.Is(err, backup.ErrDamaged):
		msg := strings.Replace(err.Error(), backup.ErrDamaged.Error()+": ", "", 1)
		return &store.Error{Code: store.Corrupt, Msg: "the backup is damaged: " + msg, Try: "another backup"}
	}
	return fileError("the backup cannot be read", err)
}

func describeBackup(m *logpb.BackupManifest, size int64) (Backup, error) {
	b := Backup{
		ID: m.GetId(), Cluster: m.GetCluster(), Began: time.UnixMilli(m.GetBeganMs()), Bytes: size, Partial: m.GetPartial(),
		Users: len(m.GetAccess().GetUsers()), Roles: len(m.GetAccess().GetRoles()),
	}
	for _, k := range m.GetKeyspaces() {
		cfg, err := savedConfig(k)
		if err != nil {
			return Backup{}, &store.Error{Code: store.Unsupported, Keyspace: k.GetName(), Msg: "this release does not know the settings of " + k.GetName(), Cause: err}
		}
		saved := SavedKeyspace{KeyspaceConfig: cfg}
		for _, g := range k.GetSaved() {
			saved.Keys, saved.Leases, saved.Lacks = saved.Keys+g.GetKeys(), saved.Leases+g.GetLeases(), union(saved.Lacks, g.GetLacks())
		}
		b.Keyspaces = append(b.Keyspaces, saved)
	}
	return b, nil
}

func savedConfig(k *logpb.BackupKeyspace) (KeyspaceConfig, error) {
	cfg := KeyspaceConfig{Name: k.GetName(), Groups: k.GetGroups(), Replicas: k.GetReplicas(), LeaderZone: k.GetLeaderZone(), Quota: k.GetQuotaBytes()}
	var errs [4]error
	cfg.Mode, errs[0] = store.ParseMode(k.GetMode())
	if cfg.Mode == store.AP {
		cfg.Policy, errs[1] = store.ParsePolicy(k.GetConflict())
		cfg.W, errs[2] = store.ParseW(k.GetW())
		cfg.Durability, errs[3] = store.ParseDurability(k.GetDurability())
	}
	return cfg, errors.Join(errs[:]...)
}

// chooseKeyspaces returns the keyspaces with the names, or all if there are none. owner names the list in
// the error.
func chooseKeyspaces(all []*logpb.BackupKeyspace, names []string, owner string) ([]*logpb.BackupKeyspace, error) {
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(k *logpb.BackupKeyspace) bool { return k.GetName() == name }) {
			return nil, &store.Error{Code: store.NoSuchKeyspace, Msg: fmt.Sprintf("%s has no keyspace %.70q", owner, name)}
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(k *logpb.BackupKeyspace) bool { return !slices.Contains(names, k.GetName()) }), nil
}

// meter counts the progress of a save or a restore.
type meter struct {
	BackupProgress
	report func(BackupProgress) // may be nil
}

func (m *meter) add(bytes, groups int) {
	m.Bytes, m.Done = m.Bytes+int64(bytes), m.Done+groups
	if m.report != nil {
		m.report(m.BackupProgress)
	}
}

// backupSaver is a save in progress.
type backupSaver struct {
	nodes   *backupNodes
	rate    int64 // 0: no limit
	meter   meter
	cluster string
	file    *archive.Writer
	absent  []string // nodes that members of ap groups have waited for in vain
}

func (s *backupSaver) save(ctx context.Context, out io.Writer, names []string) (Backup, error) {
	begun := new(kvpb.BeginBackupResponse)
	if err := s.nodes.catalog(ctx, kvpb.Backup_BeginBackup_FullMethodName, new(kvpb.BeginBackupRequest), begun); err != nil {
		return Backup{}, err
	}
	m := cmp.Or(begun.GetManifest(), new(logpb.BackupManifest))
	chosen, err := chooseKeyspaces(m.Keyspaces, names, "the cluster")
	if err != nil {
		return Backup{}, err
	}
	m.Id, m.Partial, m.Keyspaces = rand.Text(), len(chosen) < len(m.Keyspaces), nil
	s.cluster, s.file = m.Cluster, archive.NewWriter(out)
	for _, k := range chosen {
		s.meter.Groups += int(k.Groups)
	}
	for _, k := range chosen {
		switch k, err := s.saveCurrent(ctx, k); {
		case err == nil:
			m.Keyspaces = append(m.Keyspaces, k)
		case !errors.Is(err, store.NoSuchKeyspace) || len(names) > 0:
			return Backup{}, err
		}
	}
	if err := s.file.Finish(m); err != nil {
		return Backup{}, fileError("the backup cannot be written", err)
	}
	return describeBackup(m, s.file.Bytes())
}

// saveCurrent saves a keyspace, and starts again if a migration replaces its groups. It returns what it has saved.
func (s *backupSaver) saveCurrent(ctx context.Context, k *logpb.BackupKeyspace) (*logpb.BackupKeyspace, error) {
	err := s.saveKeyspace(ctx, k)
	if !errors.Is(err, store.NoSuchKeyspace) || !s.nodes.c.router.WasMigrated(&shard.Keyspace{ID: k.Id, Name: k.Name}) {
		return k, err
	}
	now := new(kvpb.BeginBackupResponse)
	if err := s.nodes.catalog(ctx, kvpb.Backup_BeginBackup_FullMethodName, new(kvpb.BeginBackupRequest), now); err != nil {
		return nil, err
	}
	chosen, err := chooseKeyspaces(now.GetManifest().GetKeyspaces(), []string{k.Name}, "the cluster")
	if err != nil {
		return nil, err
	}
	s.meter.Groups += int(chosen[0].Groups) - (int(k.Groups) - len(k.Saved))
	return s.saveCurrent(ctx, chosen[0])
}

// saveKeyspace writes the groups of a keyspace, and adds them to k.
func (s *backupSaver) saveKeyspace(ctx context.Context, k *logpb.BackupKeyspace) error {
	mode, err := store.ParseMode(k.Mode)
	if err != nil {
		return err
	}
	s.meter.Keyspace = k.Name
	step := backupStep{keyspace: shard.Keyspace{ID: k.Id, Name: k.Name}}
	step.send = func(ctx context.Context, cc *transport.Conn, w watchdog, again bool) error {
		r := &kvpb.SaveGroupRequest{Cluster: s.cluster, KeyspaceId: k.Id, Shard: step.shard, BytesPerSecond: s.rate, Absent: s.absent, Minority: again}
		g, err := s.receiveGroup(ctx, cc, w, r, mode)
		if err == nil {
			k.Saved, s.absent = append(k.Saved, g), union(s.absent, g.Lacks)
			s.meter.add(0, 1)
		}
		return err
	}
	for step.shard = range k.Groups {
		if err := s.nodes.run(ctx, step); err != nil {
			return inGroupError(err, k.Name, step.shard, "saved")
		}
	}
	return nil
}

// inGroupError adds to an error of the cluster which group was not saved or restored.
func inGroupError(err error, keyspace string, shard uint32, verb string) error {
	e := storeerr.Copy(err)
	e.Keyspace = keyspace
	if e.Retryable() {
		e.Msg, e.Try = fmt.Sprintf("group %d of %s was not %s: %s", shard, keyspace, verb, e.Msg), "kvctl cluster status"
	}
	return e
}

// receiveGroup writes the group that a node sends as a section of the file.
func (s *backupSaver) receiveGroup(ctx context.Context, cc *transport.Conn, w watchdog, r *kvpb.SaveGroupRequest, mode store.Mode) (*logpb.BackupGroup, error) {
	stream, err := kvpb.NewBackupClient(cc).SaveGroup(ctx, r)
	if err != nil {
		return nil, cc.Unreachable(err)
	}
	var m *kvpb.SaveGroupResponse
	var lacks []string
	in := &backup.Chunks{Next: func() ([]byte, error) {
		err := w.wait(func() (err error) {
			m, err = stream.Recv()
			return err
		})
		if err != nil && err != io.EOF {
			return nil, protocol.FromStatus(err)
		}
		lacks = append(lacks, m.GetLacks()...)
		s.meter.add(len(m.GetData()), 0)
		return m.GetData(), err
	}}
	g, err := s.file.AddGroup(mode, in)
	if s.file.Err() != nil {
		return nil, fileError("the backup cannot be written", s.file.Err())
	}
	if err == nil {
		_, err = io.Copy(io.Discard, in) // for the last message
	}
	g.Lacks = lacks
	return g, err
}
