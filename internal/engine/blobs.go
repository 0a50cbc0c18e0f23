package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble keeps large rows in blob files beside its tables, so that compactions need not write them
// again. But it panics if it finds such a file damaged, also in its own goroutines
// (cockroachdb/pebble#5127). So the engine checks all that Pebble reads from them. Damage fails the
// engine, and Pebble gets an error that it takes for one of the disk.

const blobSuffix = ".blob"

// blobGarbage is the share of deleted rows in blob files above which Pebble rewrites the emptiest file.
const blobGarbage = 0.3

func (e *Engine) valueSeparation() pebble.ValueSeparationPolicy {
	return pebble.ValueSeparationPolicy{
		Enabled:               !e.Legacy(), // earlier releases can read blob files, but do not check them
		MinimumSize:           LargeValue,
		MaxBlobReferenceDepth: math.MaxInt32, // no row is written again only to be near its neighbors
		TargetGarbageRatio:    blobGarbage,
	}
}

// Open opens a file for reading. It checks the footer of a blob file first.
func (g guarded) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !strings.HasSuffix(name, blobSuffix) {
		return g.FS.Open(name, opts...)
	}
	size, err := checkBlobFooter(g.FS, name)
	if errors.Is(err, fs.ErrNotExist) || pebble.IsCorruptionError(err) {
		return nil, g.e.damaged(name, err)
	}
	if err != nil {
		return nil, err
	}
	f, err := g.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return checkedBlob{f, g.e, name, size}, nil
}

// checkBlobFooter returns the size of a blob file, or an error if its footer is damaged.
func checkBlobFooter(disk vfs.FS, name string) (size int64, err error) {
	f, err := disk.Open(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return 0, err
	}
	_, err = blob.NewFileReader(context.Background(), readable, blob.FileReaderOptions{})
	return readable.Size(), err
}

// checkedBlob is a blob file that is open for reading.
type checkedBlob struct {
	vfs.File
	e    *Engine
	name string
	size int64
}

// ReadAt verifies the checksum of a block. Pebble reads either the footer, or one block with its trailer.
func (f checkedBlob) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)
	if err != nil || n < block.TrailerLen || at+int64(n) == f.size {
		return n, err
	}
	handle := block.Handle{Offset: uint64(at), Length: uint64(n - block.TrailerLen)}
	if err := block.ValidateChecksum(block.ChecksumTypeCRC32c, b, handle); err != nil {
		return 0, f.e.damaged(f.name, err)
	}
	return n, nil
}

// damaged fails the engine because of a file. The error that it returns has only the text of the cause,
// so that Pebble does not recognize it.
func (e *Engine) damaged(path string, cause error) error {
	err := fmt.Errorf("%w: %s: %s", ErrCorrupt, path, cause.Error())
	e.failed(err)
	return err
}
