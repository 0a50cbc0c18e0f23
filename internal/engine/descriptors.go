package engine

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/sys/oserr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// defaultOpenFiles is the default of Config.OpenFiles.
const defaultOpenFiles = 1000

// awaitingDescriptors is a file system whose operations wait for a file descriptor.
type awaitingDescriptors struct {
	vfs.FS
	e *Engine
}

// await calls open, and repeats it while the process or the system may open no more files. That passes when a
// connection closes, so it must not fail the engine. An engine that is not open yet fails at once.
func (d awaitingDescriptors) await(open func() (vfs.File, error)) (vfs.File, error) {
	for {
		f, err := open()
		if !oserr.TooManyFiles(err) || !d.e.opened.Load() || sleep.For(d.e.ctx, again) != nil {
			return f, err
		}
	}
}

func (d awaitingDescriptors) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return d.await(func() (vfs.File, error) { return d.FS.Create(name, category) })
}

func (d awaitingDescriptors) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.await(func() (vfs.File, error) { return d.FS.Open(name, opts...) })
}

func (d awaitingDescriptors) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.await(func() (vfs.File, error) { return d.FS.OpenReadWrite(name, category, opts...) })
}

func (d awaitingDescriptors) OpenDir(name string) (vfs.File, error) {
	return d.await(func() (vfs.File, error) { return d.FS.OpenDir(name) })
}

// ReuseForWrite renames before it opens, so only the second step can be repeated.
func (d awaitingDescriptors) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.ReuseForWrite(from, to, category)
	if oserr.TooManyFiles(err) {
		return d.Create(to, category)
	}
	return f, err
}

// Unwrap returns the underlying disk, for functions that check its type.
func (d awaitingDescriptors) Unwrap() vfs.FS { return d.FS }
