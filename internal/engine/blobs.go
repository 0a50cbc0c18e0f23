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
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble keeps large rows in blob files beside its tables, so that compactions need not write them
// again. But it panics at several errors of these files, also in its own goroutines (for example
// cockroachdb/pebble#5127). The engine finds each of them first, and fails instead:
//
//   - a file that is missing: checkTables, at the start;
//   - a damaged footer: guarded.Open;
//   - a file that cannot be finished: guardedBlob;
//   - a block that cannot be read while the file is rewritten: readBlocks, just before. The process still
//     ends if the disk fails between these two reads.

const blobSuffix = ".blob"

// blobGarbage is the share of deleted rows in blob files above which Pebble rewrites the emptiest file.
const blobGarbage = 0.3

func valueSeparation() pebble.ValueSeparationPolicy {
	return pebble.ValueSeparationPolicy{
		Enabled:               true,
		MinimumSize:           LargeValue,
		MaxBlobReferenceDepth: math.MaxInt32, // no row is written again only to be near its neighbors
		TargetGarbageRatio:    blobGarbage,
	}
}

// guardedBlob is a blob file that is being written. An error ends the engine, so that the manifest never
// lists the file.
type guardedBlob struct{ guardedFile }

func (f guardedBlob) SyncData() error { return f.e.orEnd(f.File.SyncData) }

func (f guardedBlob) SyncTo(length int64) (full bool, err error) {
	err = f.e.orEnd(func() (err error) { full, err = f.File.SyncTo(length); return err })
	return full, err
}

func (f guardedBlob) Close() error {
	if err := f.File.Close(); err != nil {
		f.e.end(err)
	}
	return nil
}

// Open opens a file for reading. It checks the footer of a blob file first.
func (g guarded) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, blobSuffix) {
		if err := checkBlob(g.e, name, func(context.Context, *blob.FileReader) error { return nil }); err != nil {
			return nil, err
		}
	}
	return g.FS.Open(name, opts...)
}

// rewriteCategory is the category in which Pebble creates the file for a rewrite. It does so before it
// reads the old file, and this is the last error that it can handle.
const rewriteCategory = "pebble-blob-file-rewrite"

// noteRewrite records which blob file Pebble is about to rewrite. It rewrites one at a time.
func (e *Engine) noteRewrite(info pebble.BlobFileRewriteInfo) {
	path := e.Path(database, info.Input.DiskFileNum.String()+blobSuffix)
	e.rewriting.Store(&path)
}

// checkRewrite fails the engine if a rewrite has failed. Pebble reports no background error, and would
// repeat the rewrite forever.
func (e *Engine) checkRewrite(info pebble.BlobFileRewriteInfo) {
	if info.Err != nil && !errors.Is(info.Err, pebble.ErrCancelledCompaction) {
		e.failed(info.Err)
	}
}

// checkBlob reads the footer of a blob file and calls check. Damage fails the engine.
func checkBlob(e *Engine, path string, check func(context.Context, *blob.FileReader) error) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrNotExist) || pebble.IsCorruptionError(err) {
			err = e.damaged(path, blame(path, err))
		}
	}()
	f, err := e.cfg.FS.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return err
	}
	r, err := blob.NewFileReader(e.ctx, readable, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	return check(e.ctx, r)
}

// readIndex reads the index of a blob file, which verifies its checksum.
func readIndex(ctx context.Context, r *blob.FileReader) error {
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err == nil {
		index.Release()
	}
	return err
}

// readBlocks reads all blocks of a blob file, which verifies their checksums. The documentation of package
// blob describes the index: a count, a column with that many numbers, and a column of offsets.
func readBlocks(ctx context.Context, r *blob.FileReader) error {
	const countSize, offsetsColumn = 4, 1
	env := block.ReadEnv{BufferPool: new(block.BufferPool)}
	env.BufferPool.Init(4)
	defer env.BufferPool.Release()
	index, err := r.ReadIndexBlock(ctx, env, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	columns := colblk.DecodeBlock(index.BlockData(), countSize)
	offsets := colblk.DecodeColumn(&columns, offsetsColumn, columns.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range columns.Rows() {
		values, err := r.ReadValueBlock(ctx, env, nil, block.Handle{Offset: offsets.At(i), Length: offsets.At(i+1) - offsets.At(i) - block.TrailerLen})
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}

// damaged fails the engine because of a file. damage must not wrap an error that Pebble recognizes.
func (e *Engine) damaged(path string, damage error) error {
	if e.over.Load() { // the file may be incomplete because of that earlier error
		return fmt.Errorf("%w: %s cannot be read", ErrFailed, path)
	}
	e.corruptions.Add(1)
	e.failed(damage)
	return damage
}
