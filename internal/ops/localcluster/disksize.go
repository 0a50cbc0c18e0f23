package localcluster

import (
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SetDiskSize gives the disk of a node a size in bytes. The node then measures its free space, and a write
// that does not fit fails with ENOSPC. With 0, the default, the disk has no limit and cannot be measured.
// The size may be set before the node is added, while it runs, and while it waits for space at its start.
// It outlasts a restart.
func (m *Memory) SetDiskSize(name string, bytes uint64) {
	m.diskFaultsOf(name).capacity.size.Store(bytes)
}

// DiskOverflows returns how many writes of a node have failed because of SetDiskSize.
func (m *Memory) DiskOverflows(name string) uint64 {
	return m.diskFaultsOf(name).capacity.overflows.Load()
}

// capacity is the size of a node's disk, and counts the writes that did not fit.
type capacity struct{ size, overflows atomic.Uint64 }

// sizedDisk is an in-memory disk whose files together cannot exceed a capacity.
type sizedDisk struct {
	vfs.FS
	capacity *capacity
	counted  atomic.Bool // used is current; cleared when a file may have been deleted

	mu   sync.Mutex
	used uint64
}

func newSizedDisk(disk vfs.FS, c *capacity) vfs.FS { return &sizedDisk{FS: disk, capacity: c} }

// usage returns the bytes of all files. The caller holds mu.
func (d *sizedDisk) usage() uint64 {
	if !d.counted.Swap(true) {
		d.used = d.sizeOf("/")
	}
	return d.used
}

// sizeOf returns the bytes of a file or a folder, or 0 if it was deleted meanwhile.
func (d *sizedDisk) sizeOf(path string) (bytes uint64) {
	if info, err := d.Stat(path); err == nil && !info.IsDir() {
		return uint64(info.Size())
	}
	names, _ := d.List(path)
	for _, name := range names {
		bytes += d.sizeOf(d.PathJoin(path, name))
	}
	return bytes
}

func (d *sizedDisk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	size := d.capacity.size.Load()
	if size == 0 {
		return d.FS.GetDiskUsage(path)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	used := min(d.usage(), size)
	return vfs.DiskUsage{TotalBytes: size, UsedBytes: used, AvailBytes: size - used}, nil
}

func (d *sizedDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer d.counted.Store(false)
	return d.wrap(d.FS.Create(name, category))
}

func (d *sizedDisk) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.FS.OpenReadWrite(name, category, opts...))
}

func (d *sizedDisk) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	defer d.counted.Store(false)
	return d.wrap(d.FS.ReuseForWrite(from, to, category))
}

func (d *sizedDisk) Rename(from, to string) error {
	defer d.counted.Store(false)
	return d.FS.Rename(from, to)
}

func (d *sizedDisk) Remove(name string) error {
	defer d.counted.Store(false)
	return d.FS.Remove(name)
}

func (d *sizedDisk) RemoveAll(name string) error {
	defer d.counted.Store(false)
	return d.FS.RemoveAll(name)
}

// Unwrap returns the underlying disk, for functions that check its type.
func (d *sizedDisk) Unwrap() vfs.FS { return d.FS }

func (d *sizedDisk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &sizedFile{File: f, disk: d}, nil
}

// sizedFile is a file of a sizedDisk.
type sizedFile struct {
	vfs.File
	disk   *sizedDisk
	offset int64 // of the next Write
}

func (f *sizedFile) Write(b []byte) (int, error) {
	n, err := f.writeUpTo(f.offset+int64(len(b)), func() (int, error) { return f.File.Write(b) })
	f.offset += int64(n)
	return n, err
}

func (f *sizedFile) WriteAt(b []byte, offset int64) (int, error) {
	return f.writeUpTo(offset+int64(len(b)), func() (int, error) { return f.File.WriteAt(b, offset) })
}

// Preallocate takes the space by extending the file, which must not be longer.
func (f *sizedFile) Preallocate(offset, length int64) error {
	if length == 0 {
		return nil
	}
	_, err := f.WriteAt([]byte{0}, offset+length-1)
	return err
}

// writeUpTo calls write, which ends at an offset of the file, if the disk has space for it.
func (f *sizedFile) writeUpTo(end int64, write func() (int, error)) (int, error) {
	d := f.disk
	size := d.capacity.size.Load()
	if size == 0 {
		defer d.counted.Store(false)
		return write()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	growth := uint64(max(end-info.Size(), 0))
	if used := d.usage(); growth > 0 && used+growth > size {
		d.capacity.overflows.Add(1)
		return 0, syscall.ENOSPC
	}
	d.used += growth
	return write()
}
