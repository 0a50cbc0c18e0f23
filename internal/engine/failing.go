package engine

import (
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/store"
)

// Failure is the way in which a disk fails. The zero value means that it works.
type Failure string

// These are the known failures.
const (
	Full       Failure = "full"  // nothing that takes space succeeds: ENOSPC
	Broken     Failure = "error" // no write and no sync succeeds: EIO
	Unreadable Failure = "read"  // no read of a file succeeds: EIO
)

// Check returns an error if the failure is not known.
func (f Failure) Check() error {
	if f != "" && f != Full && f != Broken && f != Unreadable {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the disk failure %.40q is not known", string(f)), Try: "full, error, read, or nothing"}
	}
	return nil
}

// meets returns the error with which an operation fails, or nil.
func (f Failure) meets(op errorfs.OpKind) error {
	switch op {
	case errorfs.OpCreate, errorfs.OpMkdirAll, errorfs.OpFileWrite, errorfs.OpFileWriteAt:
		switch f {
		case Full:
			return syscall.ENOSPC
		case Broken:
			return syscall.EIO
		}
	case errorfs.OpFileRead, errorfs.OpFileReadAt:
		if f == Unreadable {
			return syscall.EIO
		}
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo, errorfs.OpFileFlush:
		if f == Broken {
			return syscall.EIO
		}
	}
	return nil
}

// Trouble holds the current failure of a disk. It may outlive the engine. Several goroutines may
// use it.
type Trouble struct {
	now atomic.Pointer[Failure]
	met atomic.Uint64
}

// Set replaces the current failure. The zero Failure makes the disk work again.
func (t *Trouble) Set(f Failure) { t.now.Store(&f) }

// Met returns how many operations have failed so far.
func (t *Trouble) Met() uint64 { return t.met.Load() }

// Failing returns the disk fs, whose operations fail as trouble requires.
func Failing(fs vfs.FS, trouble *Trouble) vfs.FS {
	inject := func(op errorfs.Op) error { return trouble.inject(op.Kind) }
	return failingDisk{errorfs.Wrap(fs, errorfs.InjectorFunc(inject)), trouble}
}

// inject returns the error with which an operation fails now, or nil.
func (t *Trouble) inject(op errorfs.OpKind) error {
	f := t.now.Load()
	if f == nil {
		return nil
	}
	err := f.meets(op)
	if err != nil {
		t.met.Add(1)
	}
	return err
}

type failingDisk struct {
	*errorfs.FS
	trouble *Trouble
}

// InjectWriteFaults applies the faults of Slow and Failing to a synced write that does not go through
// the engine's file system. It waits as a sync does, and returns the error with which the write must fail.
func (e *Engine) InjectWriteFaults() error {
	for fs := e.cfg.FS; fs != nil; fs = fs.Unwrap() {
		switch disk := fs.(type) {
		case slowDisk:
			disk.pace.wait()
		case failingDisk:
			return disk.trouble.inject(errorfs.OpFileWrite)
		}
	}
	return nil
}
