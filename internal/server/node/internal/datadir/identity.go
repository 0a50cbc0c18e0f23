package datadir

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Identity identifies the node of a data directory. It is written when the node has started or
// joined a cluster, at every start and stop, and at regular intervals. It is stored twice, in a file and in
// a row of the database, so that each shows the loss of the other.
type Identity struct {
	// Version is the cluster version that a release must know to open the directory.
	Version clusterversion.Version `json:"version"`

	Cluster string `json:"cluster"` // 32 hex digits
	Node    string `json:"node"`
	Disk    uint64 `json:"disk"`    // drawn with the directory: a wiped disk is another node
	Founder bool   `json:"founder"` // it is the first member of the catalog's group
	Start   uint64 `json:"start"`   // the last date of the directory; see StartAfter
	// Certified is set for a founder whose certificate has given the cluster its ID.
	Certified bool `json:"certified,omitempty"`
	// Epoch tells apart the clusters that have had this ID; 0 means shard.FirstEpoch.
	Epoch uint64 `json:"epoch,omitempty"`
	// Upgraded is set if Version is in use, and not only prepared.
	Upgraded bool `json:"upgraded,omitempty"`
	// Gaps are the last periods in which no process ran on the directory, oldest first.
	Gaps []link.Gap `json:"gaps,omitempty"`
	// Rejection is set if another node has found the directory stale.
	link.Rejection

	// Restored reports that the file was missing or damaged, and the identity is that of the row.
	Restored bool `json:"-"`
	// hasRow reports that the file was written together with the row. Directories of older releases lack the row.
	hasRow bool
}

// Incarnation returns the cluster of the directory.
func (id Identity) Incarnation() shard.Incarnation {
	return shard.Incarnation{Cluster: id.Cluster, Epoch: max(id.Epoch, shard.FirstEpoch)}
}

// Step returns how far the directory is upgraded.
func (id Identity) Step() clusterversion.Step {
	switch {
	case id.Version <= clusterversion.First:
		return clusterversion.First.Step()
	case !id.Upgraded:
		return id.Version.Step() - 1
	}
	return id.Version.Step()
}

// RaiseStep sets the step, unless the directory is further already. The caller must save the identity.
func (id *Identity) RaiseStep(s clusterversion.Step) {
	if s > id.Step() {
		id.Version, id.Upgraded = s.Required(), s.Version() == s.Required()
	}
}

// Outdated reports whether the directory belongs to a cluster, and has a version at which this release cannot run.
func (id Identity) Outdated() bool {
	return id.Cluster != "" && id.Step() < clusterversion.Oldest.Step()
}

// RaiseOutdated gives an outdated directory the newest version. No node can wait for the others to do so: if one
// never returns, only a running cluster can mark it dead. The caller must save the identity before a group is changed.
func (id *Identity) RaiseOutdated() {
	if id.Outdated() {
		id.RaiseStep(clusterversion.Newest.Step())
	}
}

// BeginStart gives the identity the date of a new start, and records the gap before it. The caller must save it.
func (id *Identity) BeginStart(now time.Time) {
	gap := link.Gap{After: id.Start, Before: StartAfter(id.Start, now)}
	id.Start, id.Gaps = gap.Before, link.AppendGap(id.Gaps, gap)
}

// StartAfter returns a new date for a directory: the wall clock in milliseconds, but more than the
// last date.
func StartAfter(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

// RenewIdentity writes a new date to a directory that is used again on purpose, so that other nodes do not
// take it for an old copy. A rejected directory keeps its date: see AcceptOldCopy. RenewIdentity also raises an
// outdated directory, because its groups are about to be changed.
func RenewIdentity(e *engine.Engine, now time.Time) error {
	return update(e, func(id *Identity) {
		id.RaiseOutdated()
		if id.Lacks == 0 {
			id.renew(now)
		}
	})
}

// AcceptOldCopy is RenewIdentity for a rejected directory, and removes the rejection.
func AcceptOldCopy(e *engine.Engine, now time.Time) error {
	return update(e, func(id *Identity) { id.renew(now) })
}

func (id *Identity) renew(now time.Time) {
	id.Start, id.Gaps, id.Rejection = StartAfter(max(id.Start, id.Lacks), now), nil, link.Rejection{}
}

// MarkOldCopy records a rejection, so that it also holds while the rejecting node is down.
func MarkOldCopy(e *engine.Engine, r link.Rejection) error {
	return update(e, func(id *Identity) { id.Rejection = r })
}

func update(e *engine.Engine, change func(*Identity)) error {
	id, err := load(e)
	if err != nil {
		return err
	}
	change(&id)
	return id.Save(e)
}

const (
	identityFile = "identity.json"
	// checksumField is the field of identityFile with the checksum of all others. Files of older releases lack it.
	checksumField = "checksum"
)

// ReadIdentity reads the identity file of a directory without opening its engine. It returns fs.ErrNotExist if
// there is none, engine.ErrCorrupt if it is damaged, and Corrupt if a later release has written it.
func ReadIdentity(disk vfs.FS, dir string) (Identity, error) {
	path := disk.PathJoin(dir, identityFile)
	f, err := disk.Open(path)
	if err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	return decode(path, b)
}

// decode decodes the result of encode, or a file without a checksum. path is for errors.
func decode(path string, b []byte) (Identity, error) {
	var id Identity
	var fields map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(b, &id), json.Unmarshal(b, &fields)); err != nil || id.Version < clusterversion.First {
		return Identity{}, engine.Damaged(path, "is not a valid identity file")
	}
	sum, hasSum := fields[checksumField]
	if hasSum && string(sum) != checksum(fields) {
		return Identity{}, engine.Damaged(path, "does not match its checksum")
	}
	if id.Version > clusterversion.Newest {
		return Identity{}, &store.Error{
			Code: store.Corrupt, Msg: fmt.Sprintf("%s was written by a later release (cluster version %d); this directory cannot be downgraded", path, id.Version),
			Try: "start the release that ran here last; the data is intact",
		}
	}
	id.hasRow = hasSum
	return id, nil
}

// checksum returns the value of checksumField. It covers fields that this release does not know, and does
// not depend on the order of the fields or on white space.
func checksum(fields map[string]json.RawMessage) string {
	fields = maps.Clone(fields)
	delete(fields, checksumField)
	b, _ := json.Marshal(fields) // they were decoded from valid JSON
	return fmt.Sprintf(`"%08x"`, crc32.ChecksumIEEE(b))
}

func (id Identity) encode() ([]byte, error) {
	var fields map[string]json.RawMessage
	b, err := json.Marshal(id)
	if err = errors.Join(err, json.Unmarshal(b, &fields)); err != nil {
		return nil, err
	}
	fields[checksumField] = json.RawMessage(checksum(fields))
	b, err = json.MarshalIndent(fields, "", "  ")
	return append(b, '\n'), err
}

// identityRow is the identity in the database. It is stored as replaces, in eight bytes, and the content of the file.
type identityRow struct {
	Identity
	// replaces is the Start in the file when the row was written. A crash may have left that file in place.
	// It is 0 if the file could not be read, for example because the directory had been renamed.
	replaces uint64
}

var identityKey = []byte("identity")

func readRow(e *engine.Engine) (row identityRow, found bool, err error) {
	b, found, err := e.Space(store.GroupID{}, identityKind).Get(identityKey)
	if err != nil || !found {
		return row, false, err
	}
	if len(b) < 8 {
		return row, false, engine.Damaged(e.DatabasePath(), "has an identity of %d bytes", len(b))
	}
	row.replaces = binary.BigEndian.Uint64(b)
	row.Identity, err = decode(e.DatabasePath(), b[8:])
	return row, err == nil, err
}

// Save writes the identity to the database, and then atomically to its file. Both are on disk when it returns.
func (id Identity) Save(e *engine.Engine) error {
	b, err := id.encode()
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	replaced, err := ReadIdentity(e.FS(), e.Path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	row := e.Space(store.GroupID{}, identityKind).Batch()
	row.Set(identityKey, append(binary.BigEndian.AppendUint64(nil, replaced.Start), b...))
	if err := row.Commit(true); err != nil {
		return err
	}
	path := e.Path(identityFile)
	f, err := e.FS().Create(path+".part", vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = e.FS().Rename(path+".part", path)
	}
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	return e.SyncFolder()
}
