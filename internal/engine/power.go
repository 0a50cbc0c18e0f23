package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// If a process is killed, the operating system still has everything that the process has written. A
// power cut also takes what was not synced. To simulate one, the disk notes how much of each file
// was written and synced. The notes themselves are not synced, because they have to survive only
// the process. They describe the state at the moment at which the process was killed.
const (
	notesFile  = "unsynced"
	noteSize   = 512 // in bytes; no note crosses a page, so a kill never leaves half of one
	noteFormat = "%d %d %q"
)

// Volatile returns the real disk, which keeps notes for CutPower in dir. All files must be in dir.
func Volatile(dir string) vfs.FS { return &volatile{FS: vfs.Default, dir: dir} }

// CutPower removes from the files in dir what was not synced when the process that wrote them
// ended, and returns the number of removed bytes. It does not change the names of files. It also
// leaves what was written in place, which is only sumFile and syncedFile, of at most a sector each.
func CutPower(dir string) (lost int64, err error) {
	path := filepath.Join(dir, notesFile)
	notes, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, &store.Error{Code: store.Denied, Msg: "nobody has noted what is synced in " + dir, Try: "start the node with --allow-faults"}
	}
	for note := range slices.Chunk(notes, noteSize) {
		took, cutErr := cut(dir, string(note))
		lost, err = lost+took, errors.Join(err, cutErr)
	}
	if err == nil {
		err = os.Truncate(path, 0) // everything that is left counts as synced
	}
	if err != nil {
		return lost, fmt.Errorf("engine: cut the power of %s: %w", dir, err)
	}
	return lost, nil
}

// cut truncates a file to the length that its note gives as synced.
func cut(dir, note string) (lost int64, err error) {
	if strings.TrimSpace(note) == "" {
		return 0, nil
	}
	var f volatileFile
	if _, err := fmt.Sscanf(note, noteFormat, &f.synced, &f.written, &f.name); err != nil {
		return 0, err
	}
	err = os.Truncate(filepath.Join(dir, f.name), f.synced)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // the process was killed while it removed or renamed the file
	}
	return f.written - f.synced, err
}

// volatile is a disk that notes how much of each new file is synced.
type volatile struct {
	vfs.FS
	dir string

	mu    sync.Mutex
	begun bool            // notesFile was emptied; that waits for the first file, when the directory is locked
	notes *os.File        // open only while a file with a note is, because Windows cannot remove an open file
	files []*volatileFile // in the order of their notes; nil for an unused note
}

// volatileFile is a file that one goroutine at a time writes from beginning to end.
type volatileFile struct {
	vfs.File
	disk            *volatile
	name            string // relative to disk.dir
	synced, written int64  // bytes
	closed          bool   // guarded by disk.mu
}

// Unwrap returns the underlying disk, for functions that check its type.
func (d *volatile) Unwrap() vfs.FS { return d.FS }

func (d *volatile) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.begin(name, func() (vfs.File, error) { return d.FS.Create(name, category) })
}

func (d *volatile) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.begin(to, func() (vfs.File, error) { return d.FS.ReuseForWrite(from, to, category) })
}

func (d *volatile) begin(name string, open func() (vfs.File, error)) (vfs.File, error) {
	if err := d.rename(name, ""); err != nil {
		return nil, err
	}
	file, err := open()
	if err != nil {
		return nil, err
	}
	f := &volatileFile{File: file, disk: d, name: d.within(name)}
	if err := d.add(f); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return f, nil
}

// Rename renames a file. Like all functions that replace a file, it first deletes the note of the
// old one. Otherwise, after a kill in between, the new file would be cut to the length of the old
// one.
func (d *volatile) Rename(from, to string) error {
	if err := d.rename(to, ""); err != nil {
		return err
	}
	if err := d.FS.Rename(from, to); err != nil {
		return err
	}
	return d.rename(from, to)
}

func (d *volatile) Remove(name string) error {
	if err := d.rename(name, ""); err != nil {
		return err
	}
	return d.FS.Remove(name)
}

// within returns the path of a file relative to dir.
func (d *volatile) within(path string) string {
	if name, err := filepath.Rel(d.dir, path); err == nil {
		return name
	}
	return path
}

// rename changes the name in a file's note. If to is "", it deletes the note.
func (d *volatile) rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	from = d.within(from)
	i := slices.IndexFunc(d.files, func(f *volatileFile) bool { return f != nil && f.name == from })
	if i < 0 {
		return nil
	}
	if to == "" {
		d.files[i] = nil
	} else {
		d.files[i].name = d.within(to)
	}
	return d.write(i)
}

func (d *volatile) add(f *volatileFile) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.begun {
		if err := os.WriteFile(filepath.Join(d.dir, notesFile), nil, 0o666); err != nil {
			return err
		}
		d.begun = true
	}
	i := slices.Index(d.files, nil)
	if i < 0 {
		i, d.files = len(d.files), append(d.files, nil)
	}
	d.files[i] = f
	return d.write(i)
}

// note writes the note of a file, unless the note was deleted. A closed file that is completely
// synced needs no note.
func (d *volatile) note(f *volatileFile) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.Index(d.files, f)
	if i < 0 {
		return nil
	}
	if f.closed && f.synced == f.written {
		d.files[i] = nil
	}
	return d.write(i)
}

func (d *volatile) write(i int) (err error) {
	if d.notes == nil {
		if d.notes, err = os.OpenFile(filepath.Join(d.dir, notesFile), os.O_WRONLY, 0); err != nil {
			return err
		}
	}
	note := bytes.Repeat([]byte(" "), noteSize)
	if f := d.files[i]; f != nil {
		copy(note, fmt.Sprintf(noteFormat, f.synced, f.written, f.name))
	}
	_, err = d.notes.WriteAt(note, int64(i)*noteSize)
	if !slices.ContainsFunc(d.files, func(f *volatileFile) bool { return f != nil && !f.closed }) {
		err = errors.Join(err, d.notes.Close())
		d.notes = nil
	}
	return err
}

func (f *volatileFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.written += int64(n)
	return n, cmp.Or(err, f.disk.note(f))
}

func (f *volatileFile) Sync() error     { return f.sure(f.File.Sync()) }
func (f *volatileFile) SyncData() error { return f.sure(f.File.SyncData()) }

func (f *volatileFile) SyncTo(length int64) (full bool, err error) {
	if full, err = f.File.SyncTo(length); full {
		err = f.sure(err)
	}
	return full, err
}

// sure records that the file is synced, unless err is not nil.
func (f *volatileFile) sure(err error) error {
	if err != nil {
		return err
	}
	f.synced = f.written
	return f.disk.note(f)
}

func (f *volatileFile) Close() error {
	f.disk.mu.Lock()
	f.closed = true
	f.disk.mu.Unlock()
	return errors.Join(f.File.Close(), f.disk.note(f))
}
