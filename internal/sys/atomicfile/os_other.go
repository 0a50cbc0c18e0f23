//go:build !windows

package atomicfile

import (
	"os"
	"syscall"
)

// RetryInUse calls do. Only on Windows does a file that is in use need further attempts.
func RetryInUse(do func() error) error { return do() }

// CopyOwner gives f the user and the group of another file, if the process is permitted to.
func CopyOwner(f *os.File, from os.FileInfo) {
	if s, ok := from.Sys().(*syscall.Stat_t); ok {
		_ = f.Chown(int(s.Uid), int(s.Gid)) // only root may give a file away
	}
}
