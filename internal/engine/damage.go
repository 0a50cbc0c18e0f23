package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// Damage damages the files in the directory of an engine that is not open, and returns a
// description of the place.
type Damage func(disk vfs.FS, dir string) (where string, err error)

const (
	logBlock   = 32 << 10 // the unit in which Pebble reads a log, in bytes
	logHeader  = 19       // length of a record's header
	badEvery   = 1 << 10  // bytes of a table from one flipped bit to the next; each block has one
	tornAtMost = 2 << 10  // largest part of a torn write, in bytes
)

// Rot flips a bit of the manifest, of the log or of each blob file, or many bits of tables. An
// engine that reads all its data finds every such damage.
//
// The last block of a log is left intact. After a power cut, the record of the logs may not cover it.
func Rot(rng *rand.Rand) Damage {
	return func(disk vfs.FS, dir string) (string, error) {
		dir = disk.PathJoin(dir, database)
		targets, err := targetsIn(disk, dir, rng)
		if err != nil {
			return "", fmt.Errorf("engine: look for what to damage in %s: %w", dir, err)
		}
		t := targets[rng.IntN(len(targets))]
		for path, places := range t.places {
			err = errors.Join(err, flip(disk, path, places...))
		}
		return t.name, err
	}
}

// target is where bits can be flipped.
type target struct {
	name   string
	places map[string][]int64 // by the path of the file
}

func targetsIn(disk vfs.FS, dir string, rng *rand.Rand) ([]target, error) {
	is, err := pebble.Peek(dir, disk)
	if err != nil || !is.Exists {
		return nil, errors.Join(errors.New("there is no database"), err)
	}
	info, err := disk.Stat(is.ManifestFilename)
	if err != nil {
		return nil, err
	}
	logs, err := writtenLogs(disk, dir)
	if err != nil {
		return nil, err
	}
	tables, err := tablesToDamage(disk, dir)
	if err != nil {
		return nil, err
	}
	// The second half of the manifest is left intact, because its last edit may not have been
	// synced.
	targets := []target{{"a bit of the manifest", map[string][]int64{is.ManifestFilename: {rng.Int64N(info.Size() / 2)}}}}
	newest := logs[len(logs)-1]
	if sure := newest.sure(); len(sure) > 0 {
		targets = append(targets, target{"a bit of the log", map[string][]int64{newest.path: {sure[rng.IntN(len(sure))] + logHeader}}})
	}
	if len(tables) > 0 {
		t := target{name: "bits of a table", places: make(map[string][]int64)}
		first := rng.Int64N(badEvery)
		for _, table := range tables {
			path := disk.PathJoin(dir, table.BackingSSTNum.String()+".sst")
			// Damage every data block, because the node may read only some of them. They start at offset 0.
			last := int64(table.Properties.DataSize) - 1
			for at := first; at < last; at += badEvery {
				t.places[path] = append(t.places[path], at)
			}
			t.places[path] = append(t.places[path], last) // the last block may be shorter than badEvery
		}
		targets = append(targets, t)
	}
	blobs, err := blobIndexes(disk, dir)
	if len(blobs) > 0 {
		targets = append(targets, target{"a bit of each blob file", blobs})
	}
	return targets, err
}

// blobIndexes returns a place in the index of each blob file, which precedes the footer. A start reads it.
func blobIndexes(disk vfs.FS, dir string) (map[string][]int64, error) {
	const beforeEnd = 50
	names, err := disk.List(dir)
	places := make(map[string][]int64)
	for _, name := range names {
		path := disk.PathJoin(dir, name)
		if info, err := disk.Stat(path); err == nil && strings.HasSuffix(name, blobSuffix) && info.Size() > beforeEnd {
			places[path] = []int64{info.Size() - beforeEnd}
		}
	}
	return places, err
}

// Tear writes a part of a record behind the end of the log. A power cut does the same if it
// interrupts a write that was not acknowledged.
func Tear(rng *rand.Rand) Damage {
	return func(disk vfs.FS, dir string) (string, error) {
		logs, err := writtenLogs(disk, disk.PathJoin(dir, database))
		if err != nil {
			return "", err
		}
		newest := logs[len(logs)-1]
		part := make([]byte, 1+rng.IntN(tornAtMost))
		for i := range part {
			part[i] = byte(rng.Uint32())
		}
		return fmt.Sprintf("%d bytes behind the end of the log", len(part)), change(disk, newest.path, func(f vfs.File) error {
			_, err := f.WriteAt(part, newest.end)
			return err
		})
	}
}

// DeleteLogs deletes all logs, as a job that cleans up files named *.log does.
func DeleteLogs(disk vfs.FS, dir string) (where string, err error) {
	logs, err := writtenLogs(disk, disk.PathJoin(dir, database))
	for _, log := range logs {
		err = errors.Join(err, disk.Remove(log.path))
	}
	return "the files *.log", errors.Join(err, syncDir(disk, disk.PathJoin(dir, database)))
}

// DeleteDatabase deletes the folder of the database.
func DeleteDatabase(disk vfs.FS, dir string) (where string, err error) {
	return "the folder " + database, errors.Join(disk.RemoveAll(disk.PathJoin(dir, database)), syncDir(disk, dir))
}

// EmptyLog truncates the newest log to no bytes, as a tool that rotates logs does.
func EmptyLog(disk vfs.FS, dir string) (where string, err error) {
	logs, err := writtenLogs(disk, disk.PathJoin(dir, database))
	if err != nil {
		return "", err
	}
	f, err := disk.Create(logs[len(logs)-1].path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", err
	}
	return "the content of the newest log", errors.Join(f.Sync(), f.Close(), syncDir(disk, disk.PathJoin(dir, database)))
}

// RotFile flips a bit of a file beside the database, at the offset.
func RotFile(name string, at int64) Damage {
	return func(disk vfs.FS, dir string) (string, error) {
		return "a bit of " + name, flip(disk, disk.PathJoin(dir, name), at)
	}
}

// DeleteFile deletes a file beside the database.
func DeleteFile(name string) Damage {
	return func(disk vfs.FS, dir string) (string, error) {
		return "the file " + name, errors.Join(disk.Remove(disk.PathJoin(dir, name)), syncDir(disk, dir))
	}
}

// writtenLog describes the part of a log that can be read.
type writtenLog struct {
	path    string
	records []int64 // offsets of the records
	end     int64
}

// writtenLogs returns the logs of a database, oldest first. It returns an error if there is none.
func writtenLogs(disk vfs.FS, dir string) (written []writtenLog, err error) {
	logs, err := wal.Scan(wal.Dir{FS: disk, Dirname: dir})
	for _, log := range logs {
		l := writtenLog{}
		_, l.path = log.SegmentLocation(0)
		r := log.OpenForRead()
		for at := (wal.Offset{}); ; l.records = append(l.records, at.Physical) {
			var end error
			if _, at, end = r.NextRecord(); end != nil { // the log ends here, with or without a torn record
				l.end = at.Physical
				break
			}
		}
		err = errors.Join(err, r.Close())
		written = append(written, l)
	}
	if err != nil || len(written) == 0 {
		return nil, errors.Join(fmt.Errorf("engine: no log can be read in %s", dir), err)
	}
	return written, nil
}

// sure returns the offsets of records that were certainly on disk, because a later block proves it.
// These are the first half of the records before the last block.
func (l writtenLog) sure() []int64 {
	last := l.end / logBlock * logBlock
	before, _ := slices.BinarySearch(l.records, last)
	return l.records[:before/2]
}

// tablesToDamage returns the largest table. If that has rows of only one space, it may be part of a log
// or a history that is deleted unread, and all other tables follow.
func tablesToDamage(disk vfs.FS, dir string) ([]pebble.SSTableInfo, error) {
	e := newEngine(Config{FS: disk}.withDefaults())
	defer e.cancel()
	opts := pebbleOptions(e)
	opts.ReadOnly = true
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return nil, err
	}
	levels, err := db.SSTables(pebble.WithProperties())
	// A table without data blocks holds only range deletions.
	tables := slices.DeleteFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Properties.DataSize == 0 })
	slices.SortStableFunc(tables, func(a, b pebble.SSTableInfo) int { return cmp.Compare(b.Size, a.Size) })
	if len(tables) > 0 {
		first, last := tables[0].Smallest.UserKey, tables[0].Largest.UserKey
		if !bytes.HasPrefix(last, first[:min(len(first), groupPrefixSize+1)]) {
			tables = tables[:1]
		}
	}
	return tables, errors.Join(err, db.Close())
}

// flip flips one bit at each place.
func flip(disk vfs.FS, path string, places ...int64) error {
	return change(disk, path, func(f vfs.File) error {
		b := make([]byte, 1)
		for _, at := range places {
			if _, err := f.ReadAt(b, at); err != nil {
				return err
			}
			b[0] ^= 1 << (at % 8)
			if _, err := f.WriteAt(b, at); err != nil {
				return err
			}
		}
		return nil
	})
}

func change(disk vfs.FS, path string, do func(vfs.File) error) error {
	f, err := disk.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("engine: change %s: %w", path, err)
	}
	if err := errors.Join(do(f), f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("engine: change %s: %w", path, err)
	}
	return nil
}
