package engine

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble's manifest lists the tables. If it is damaged, Pebble takes the damaged place for its end,
// ignores the tables that are listed behind it, and deletes them. So the engine keeps a checksum of
// the manifest beside the database. The checksum is written after the manifest is on disk, and
// before Pebble learns of that and deletes the logs that contain the same rows.

// sumFile contains one line: the name of the manifest, its length, its checksum, and the checksum
// of the line up to there. The line is shorter than a sector, which disks write as a whole or not
// at all.
const sumFile = "manifest.sum"

// manifest is Pebble's manifest while Pebble writes it. It computes the checksum.
type manifest struct {
	guardedFile
	name    string
	named   bool // the name is on disk
	written prefix
	release func() // of WatchOpen
}

func (m *manifest) Write(b []byte) (int, error) {
	// The checksum comes first, because the disk may change b.
	m.written = m.written.extend(b)
	return m.guardedFile.Write(b)
}

func (m *manifest) Sync() error {
	_ = m.guardedFile.Sync() // an error ends the engine, and the checksum is then not written
	if !m.named {
		// Pebble syncs the folder only after it has created the marker that names a new manifest. A power
		// cut could keep the marker and lose the manifest.
		m.named = true
		_ = m.e.orEnd(func() error { return m.e.SyncFolder(database) })
	}
	return m.e.orEnd(func() error { return m.e.overwrite(sumFile, sumLine(m.name, m.written)) })
}

func (m *manifest) Close() error {
	m.release()
	return m.guardedFile.Close()
}

// overwrite writes data in place at the beginning of a file beside the database, and syncs it.
func (e *Engine) overwrite(name string, data []byte) error {
	return e.whenThereIsSpace(func() error {
		return change(e.cfg.FS, e.Path(name), func(f vfs.File) error {
			_, err := f.WriteAt(bytes.Clone(data), 0) // the disk may change what it writes
			return err
		})
	})
}

// readSmall returns the content of a file beside the database, or nil if it does not exist.
func (e *Engine) readSmall(name string) ([]byte, error) {
	f, err := e.cfg.FS.Open(e.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(f)
	return data, errors.Join(err, f.Close())
}

// checkManifest returns an error if the part of the manifest that the checksum covers is damaged. A
// write behind that part may be torn, but it was not acknowledged. There is no checksum if another
// release has created the manifest, or if a crash came just after its creation. sumFile is empty if
// a crash came just after its own creation.
func (e *Engine) checkManifest(path string) error {
	line, err := e.readSmall(sumFile)
	if err != nil || len(line) == 0 {
		return err
	}
	var name string
	var synced prefix
	if _, err := fmt.Sscanf(string(line), "%s %d %x", &name, &synced.length, &synced.sum); err != nil || !bytes.Equal(line, sumLine(name, synced)) {
		return damagedSums(e.Path(sumFile))
	}
	if name != e.cfg.FS.PathBase(path) {
		return nil
	}
	return synced.check(e.cfg.FS, path)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func sumLine(name string, synced prefix) []byte {
	return appendSum(fmt.Appendf(nil, "%-24s %020d %08x ", name, synced.length, synced.sum))
}
