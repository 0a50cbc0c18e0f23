//go:build unix

package engine

import (
	"io/fs"
	"syscall"
)

// sizeOnDisk returns the space that a file takes, as du does. Logs and the ballast are preallocated, so
// they take more than their length.
func sizeOnDisk(info fs.FileInfo) uint64 {
	const blockSize = 512
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(stat.Blocks) * blockSize
	}
	return uint64(info.Size())
}
