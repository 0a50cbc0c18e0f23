package setback

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/backup/archive"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Backup is the contents of a backup that was saved during the run.
type Backup struct {
	since, until int64
	keyspaces    map[string]savedKeyspace
}

type savedKeyspace struct {
	id     uint64
	groups []savedGroup // by shard
}

type savedGroup struct {
	revision uint64     // cp
	rows     []savedRow // ap: by key and stamp
	partial  bool       // ap: a member did not answer
}

type savedRow struct {
	key string
	*logpb.Sibling
}

// ReadBackup verifies and reads a file. since and until are the results of the history's Seq before and after it
// was saved.
func ReadBackup(file []byte, since, until int64) (*Backup, error) {
	manifest, _, err := archive.Verify(bytes.NewReader(file))
	if err != nil {
		return nil, err
	}
	sections, err := archive.NewReader()
	if err != nil {
		return nil, err
	}
	defer sections.Close()
	b := &Backup{since: since, until: until, keyspaces: map[string]savedKeyspace{}}
	for _, k := range manifest.GetKeyspaces() {
		saved := savedKeyspace{id: k.GetId()}
		for _, listed := range k.GetSaved() {
			g := savedGroup{revision: listed.GetRevision(), partial: len(listed.GetLacks()) > 0}
			if k.GetMode() == store.AP.String() {
				if g.rows, err = readRows(sections, file, listed); err != nil {
					return nil, err
				}
			}
			saved.groups = append(saved.groups, g)
		}
		b.keyspaces[k.GetName()] = saved
	}
	return b, nil
}

// readRows reads the section of an ap group.
func readRows(sections *archive.Reader, file []byte, listed *logpb.BackupGroup) (rows []savedRow, err error) {
	if err := sections.Open(bytes.NewReader(file), listed); err != nil {
		return nil, err
	}
	in := backup.NewReader(sections)
	for _, err = in.ReadHeader(); err == nil; {
		var row savedRow
		if row.key, row.Sibling, err = in.ReadSibling(); err == nil {
			rows = append(rows, row)
		}
	}
	if err != io.EOF {
		return nil, err
	}
	slices.SortStableFunc(rows, func(a, b savedRow) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.GetStamp(), b.GetStamp()))
	})
	return rows, nil
}

// keyspace returns what the backup has for the groups of k. A nil backup has empty groups. ok is false if the backup
// lacks the keyspace, or has another number of groups.
func (b *Backup) keyspace(k shard.Keyspace) (_ savedKeyspace, ok bool) {
	if b == nil {
		return savedKeyspace{groups: make([]savedGroup, k.Groups)}, true
	}
	saved := b.keyspaces[k.Name]
	return saved, len(saved.groups) == int(k.Groups)
}

// save describes the backup, or returns nil if there is none or one of the shards may lack acknowledged writes.
func (b *Backup) save(k savedKeyspace, shards []uint32) *history.Save {
	if b == nil || slices.ContainsFunc(shards, func(s uint32) bool { return k.groups[s].partial }) {
		return nil
	}
	return &history.Save{Since: b.since, Until: b.until, ID: k.id}
}

// valuesIn returns the values of an ap group, with their deadlines as times of a history.
func (g savedGroup) valuesIn(rec *history.Recorder) (values []history.SavedValue) {
	for _, row := range g.rows {
		v := history.SavedValue{Key: row.key, Field: row.GetField(), Value: string(row.GetValue())}
		if deadline := row.GetDeadlineMs(); deadline > 0 {
			v.Expires = max(1, rec.TimeOf(time.UnixMilli(int64(deadline))).Milliseconds())
		}
		values = append(values, v)
	}
	return values
}
