package engine

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// Pebble takes many losses for a crash or for a new database, and then deletes the files that it no
// longer knows. So Open verifies the database first, and changes none of its files if something is lost.

// checkFolder returns ErrCorrupt if the database must exist, and its folder is missing.
func (e *Engine) checkFolder() error {
	dir := e.Path(database)
	if _, err := e.cfg.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		logs, err := e.recordedLogs()
		if err == nil && e.mustExist(logs) {
			err = Damaged(dir, "is missing")
		}
		return err
	}
	return nil
}

// mustExist reports whether the directory has had a database. logs is the result of recordedLogs.
func (e *Engine) mustExist(logs map[string]prefix) bool {
	return (e.cfg.MustExist || logs != nil) && !mutant.IgnoreLostDatabase
}

// verify returns ErrCorrupt if the database in dir has lost anything, and otherwise whether there is one.
// The caller has locked the directory.
func (e *Engine) verify(dir string) (exists bool, err error) {
	logs, err := e.recordedLogs()
	if err != nil {
		return false, err
	}
	was, err := pebble.Peek(dir, e.cfg.FS)
	switch {
	case err != nil:
		return false, err
	case !was.Exists && e.mustExist(logs):
		return false, Damaged(dir, "has no file marker.manifest.*, which names the list of its tables")
	case was.FormatMajorVersion == pebble.FormatDefault && e.mustExist(logs):
		return false, Damaged(dir, "has no file marker.format-version.*")
	case !was.Exists:
		return false, nil
	}
	if err := e.checkManifest(was.ManifestFilename); err != nil {
		return true, err
	}
	trial := &trialDisk{FS: e.cfg.FS, lost: make(map[string]error)}
	for name, synced := range logs {
		switch err := synced.check(e.cfg.FS, e.Path(database, name)); {
		case errors.Is(err, ErrCorrupt) && mutant.IgnoreLostLog:
		case errors.Is(err, ErrCorrupt):
			trial.lost[name] = err
		case err != nil:
			return true, err
		}
	}
	return true, e.openOnTrial(dir, trial)
}

// openOnTrial opens the database read-only, and checks the files that it needs.
func (e *Engine) openOnTrial(dir string, disk *trialDisk) error {
	opts := pebbleOptions(e)
	opts.FS, opts.ReadOnly, opts.DisableConsistencyCheck = disk, true, true
	opts.EnsureDefaults()
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return blame(disk.opened, err)
	}
	return errors.Join(checkTables(e, db, opts.MakeReaderOptions()), db.Close())
}

// trialDisk is a file system that lists only the lost logs, and cannot open them. A lost log does no harm once
// its rows are in tables. Only Pebble knows that: it opens the logs that it needs.
type trialDisk struct {
	vfs.FS
	lost   map[string]error // by the base name of the log
	opened string           // the path of the file that was opened last
}

func (d *trialDisk) List(dir string) ([]string, error) {
	names, err := d.FS.List(dir)
	return slices.AppendSeq(slices.DeleteFunc(names, isLog), maps.Keys(d.lost)), err
}

func (d *trialDisk) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := d.lost[d.PathBase(path)]; err != nil {
		return nil, err
	}
	d.opened = path
	return d.FS.Open(path, opts...)
}

// Stat describes a lost log as an empty file. Pebble asks for the size of logs that it does not need.
func (d *trialDisk) Stat(path string) (vfs.FileInfo, error) {
	if d.lost[d.PathBase(path)] == nil {
		return d.FS.Stat(path)
	}
	empty, err := nowhere()
	if err != nil {
		return nil, err
	}
	defer empty.Close()
	return empty.Stat()
}

// suspectFile is an empty file that makes the next start read all tables and blob files. Other starts
// do not, because that takes long. So a damaged block is found when it is first read, and then by every start.
const suspectFile = "verify-all"

// keepSuspicion creates suspectFile if a damaged block was read, as far as the disk still works.
func (e *Engine) keepSuspicion() {
	if e.corruptions.Load() == 0 {
		return
	}
	if f, err := e.files.FS.Create(e.Path(suspectFile), vfs.WriteCategoryUnspecified); err == nil {
		_ = errors.Join(f.Sync(), f.Close(), e.SyncFolder()) // without the file, the next read finds the damage again
	}
}

// checkTables returns ErrCorrupt if a table or a blob file of a read-only database is missing or damaged.
func checkTables(e *Engine, db *pebble.DB, opts sstable.ReaderOptions) error {
	_, err := e.cfg.FS.Stat(e.Path(suspectFile))
	suspect, readBlob := err == nil, readIndex
	if suspect {
		readBlob = readBlocks
	}
	version := db.DebugCurrentVersion() // a read-only database has only one
	for _, level := range version.Levels {
		for table := range level.All() {
			path := e.Path(database, table.TableBacking.DiskFileNum.String()+".sst")
			err := checkSize(e.cfg.FS, path, table.TableBacking.Size)
			if err == nil && suspect {
				err = readTable(e.ctx, e.cfg.FS, path, opts)
			}
			if err != nil {
				return blame(path, err)
			}
		}
	}
	for file := range version.BlobFiles.All() {
		if err := checkBlob(e, e.Path(database, file.Physical.FileNum.String()+blobSuffix), readBlob); err != nil {
			return err
		}
	}
	if suspect {
		_ = e.cfg.FS.Remove(e.Path(suspectFile)) // if it stays, the next start is only slower
	}
	return nil
}

func checkSize(disk vfs.FS, path string, size uint64) error {
	info, err := disk.Stat(path)
	if err == nil && uint64(info.Size()) != size {
		err = Damaged(path, "has %d bytes, and had %d", info.Size(), size)
	}
	return err
}

// readTable reads all blocks of a table, which verifies their checksums.
func readTable(ctx context.Context, disk vfs.FS, path string, opts sstable.ReaderOptions) error {
	r, err := openTable(ctx, disk, path, opts)
	if err != nil {
		return err
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// openTable returns a reader of a table, which the caller must close.
func openTable(ctx context.Context, disk vfs.FS, path string, opts sstable.ReaderOptions) (*sstable.Reader, error) {
	f, err := disk.Open(path)
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, opts)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}
