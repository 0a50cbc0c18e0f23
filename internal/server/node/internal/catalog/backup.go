package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Manifest returns the keyspaces, database 0, users and roles of one view, as a backup stores them. It leaves out
// keyspaces that are being restored. It also leaves out the grants on deleted keyspaces, which a
// restore would otherwise apply to a later keyspace of the same name.
//
// Manifest returns TooLarge as soon as the users and roles alone take more than limit bytes.
func (c *Catalog) Manifest(limit int) (*logpb.BackupManifest, error) {
	v, m := c.view.Load(), &logpb.BackupManifest{Access: new(logpb.BackupAccess)}
	m.DefaultKeyspace = v.currentDefault()
	names := map[uint64]string{0: auth.Everything}
	for _, k := range v.Keyspaces {
		if backup.IsStaging(k.Name) {
			continue
		}
		saved := &logpb.BackupKeyspace{
			Id: k.ID, OriginId: k.OriginID, Name: k.Name, Mode: k.Mode.String(), Groups: k.Groups,
			Replicas: uint32(k.Replicas), LeaderZone: k.LeaderZone, QuotaBytes: k.Quota,
		}
		if k.Mode == store.AP {
			saved.Conflict, saved.W, saved.Durability = k.Policy.String(), k.W.String(), k.Durability.String()
		}
		m.Keyspaces, names[k.Origin()] = append(m.Keyspaces, saved), k.Name
	}
	size := 0
	for _, u := range v.access.Users {
		r := userRecord(u)
		m.Access.Users = append(m.Access.Users, r)
		size += proto.Size(r)
		if size > limit {
			return nil, ManifestTooLarge(limit)
		}
	}
	for _, role := range v.access.Roles {
		r := roleRecord(role)
		r.Grants = slices.DeleteFunc(r.Grants, func(g *logpb.CatalogGrant) bool { return names[g.Keyspace] != g.Name })
		if len(r.Grants) == 0 {
			continue
		}
		m.Access.Roles = append(m.Access.Roles, r)
		size += proto.Size(r)
		if size > limit {
			return nil, ManifestTooLarge(limit)
		}
	}
	return m, nil
}

// ManifestTooLarge returns the error for a manifest of more than limit bytes.
func ManifestTooLarge(limit int) error {
	return &store.Error{
		Code: store.TooLarge, Try: "kvctl user token NAME --revoke ID, for tokens that are not in use",
		Msg: fmt.Sprintf("the definitions of keyspaces, users and roles have more than %d bytes, which is the limit", limit),
	}
}

// LastBackup returns when the last recorded backup began, or the zero time.
func (c *Catalog) LastBackup() time.Time { return c.view.Load().backup }

// RecordBackup records when a complete backup began. The last call counts, so that a time from a wrong
// clock does not stay.
func (c *Catalog) RecordBackup(ctx context.Context, began time.Time) error {
	return c.remote.Put(ctx, lastBackupKey, strconv.AppendInt(nil, began.UnixMilli(), 10), store.Condition{})
}

// decodeLastBackup returns the zero time for a record that is no number.
func decodeLastBackup(b []byte) time.Time {
	ms, err := strconv.ParseInt(string(b), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// originRecord returns the record that says from which backup the keyspace with the ID was restored.
func originRecord(backupID string, keyspace uint64) string {
	return fmt.Sprintf("%s %d", backupID, keyspace)
}

// noteRestored notes which keyspace an originRecord names. The record may outlive its keyspace.
func (l *layout) noteRestored(record string) {
	id, _ := strconv.ParseUint(record[strings.LastIndexByte(record, ' ')+1:], 10, 64) // no keyspace has the ID 0
	for i := range l.Keyspaces {
		if k := &l.Keyspaces[i]; k.ID == id {
			k.FromBackup = true
		}
	}
}

// RestoredFrom returns the ID that the keyspace with the name got when it was restored from the backup, and 0 if
// there is no such keyspace. Migrations do not change the result. It returns AlreadyExists for a keyspace of another origin.
func (c *Catalog) RestoredFrom(ctx context.Context, backupID, name string) (uint64, error) {
	k, _, err := c.recordOf(ctx, name)
	if errors.Is(err, store.NoSuchKeyspace) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	origin, _, err := c.remote.Get(ctx, restoredPrefix+name)
	if err != nil {
		return 0, err
	}
	if string(origin) != originRecord(backupID, k.Origin()) {
		return 0, hint.NameTakenInRestore.On(&store.Error{
			Code: store.AlreadyExists, Keyspace: name, Msg: "there is a keyspace " + name + ", and a restore replaces none",
		}, name)
	}
	return k.Origin(), nil
}

// Filled records which members hold the data that was restored into an ap group. The others become joining members,
// which serve only when they have caught up.
func (c *Catalog) Filled(ctx context.Context, k shard.Keyspace, s uint32, holders []string) error {
	_, err := c.changeKeyspace(ctx, k.Name, func(now *shard.Keyspace) (bool, error) {
		if now.ID != k.ID {
			return false, noSuch(k.Name)
		}
		lagging := shard.Without(now.Serving(s), holders)
		if len(lagging) == len(now.Serving(s)) {
			return false, &store.Error{Code: store.Conflict, Keyspace: k.Name, Msg: "the members that got the data have left the group"}
		}
		move := &now.Moves[s]
		move.Joining, move.Changes = append(move.Joining, lagging...), move.Changes+1
		return len(lagging) > 0, nil
	})
	return err
}

// KeyspaceRestore describes a keyspace that was filled from a backup.
type KeyspaceRestore struct {
	Backup    string               // its ID
	OwnBackup bool                 // it was saved from this cluster
	Name      string               // in the backup, and after Publish
	ID        uint64               // in this cluster
	SavedID   uint64               // in the grants of the backup
	Roles     []*logpb.CatalogRole // of the backup
}

// Publish gives the staging keyspace the grants that it had when it was deleted from this cluster. Then it
// renames it, and records the backup that it was restored from, in one transaction. It succeeds if that was
// done before.
func (c *Catalog) Publish(ctx context.Context, r KeyspaceRestore) error {
	backupID, name, id := r.Backup, r.Name, r.ID
	staging := backup.StagingName(name)
	for range idAttempts {
		// The staging record is read first, because an earlier attempt may take effect between the two reads.
		k, revision, err := c.recordOf(ctx, staging)
		if restored, err := c.RestoredFrom(ctx, backupID, name); err != nil || restored == id {
			return err
		}
		if errors.Is(err, store.NoSuchKeyspace) || err == nil && k.ID != id {
			return &store.Error{Code: store.Conflict, Keyspace: name, Msg: "another restore of " + name + " has replaced this one, or " + staging + " was deleted"}
		}
		if err != nil {
			return err
		}
		if err := c.moveGrants(ctx, r); err != nil {
			return err
		}
		k.Name = name
		record, err := encodeKeyspace(k)
		if err != nil {
			return err
		}
		rename := &store.Txn{
			If: []store.Compare{
				{Key: keyspacePrefix + staging, Target: store.TargetChanged, Relation: store.Equal, Number: revision},
				{Key: keyspacePrefix + name, Target: store.TargetVersion, Relation: store.Equal},
			},
			Then: []store.Step{
				{Op: store.Delete, Key: keyspacePrefix + staging},
				{Op: store.Put, Key: keyspacePrefix + name, Value: record},
				{Op: store.Put, Key: restoredPrefix + name, Value: []byte(originRecord(backupID, id))},
			},
		}
		result, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: rename})
		if err != nil || result.Held {
			return err
		}
		c.Sync(ctx) // if it fails, so does the next attempt
	}
	return &store.Error{Code: store.Unavailable, Keyspace: name, Msg: "others changed the keyspace's record at the same moment"}
}
