// Package vfs has the file that Pebble's package of this name lacks for browsers. Nodes in a browser
// use vfs.MemFS; the functions here are those of a disk, which a browser does not have.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

var (
	errNotEmpty    = syscall.ENOTEMPTY
	errUnsupported = errors.New("there is no disk in a browser")
)

type jsFile struct{ *os.File }

func wrapOSFileImpl(f *os.File) File { return jsFile{f} }

func (jsFile) Prefetch(_, _ int64) error    { return nil }
func (jsFile) Preallocate(_, _ int64) error { return nil }
func (f jsFile) Stat() (FileInfo, error)    { return maybeWrapFileInfo(f.File.Stat()) }
func (f jsFile) SyncData() error            { return f.Sync() }
func (f jsFile) SyncTo(int64) (bool, error) { return true, f.Sync() }

func (defaultFS) Lock(string) (io.Closer, error)         { return nil, errUnsupported }
func (defaultFS) OpenDir(string) (File, error)           { return nil, errUnsupported }
func (defaultFS) GetDiskUsage(string) (DiskUsage, error) { return DiskUsage{}, errUnsupported }
func deviceIDFromFileInfo(fs.FileInfo) DeviceID          { return DeviceID{} }
