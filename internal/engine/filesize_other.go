//go:build !unix

package engine

import "io/fs"

func sizeOnDisk(info fs.FileInfo) uint64 { return uint64(info.Size()) }
