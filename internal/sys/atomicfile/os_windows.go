package atomicfile

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// rename is os.Rename. Windows does not replace a file while another process reads it, so rename
// tries again for two seconds.
func rename(from, to string) error {
	for wait := time.Millisecond; ; wait *= 2 {
		err := os.Rename(from, to)
		inUse := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !inUse || wait > time.Second {
			return err
		}
		time.Sleep(wait)
	}
}

// CopyOwner does nothing on Windows, where a file inherits access from its directory.
func CopyOwner(*os.File, os.FileInfo) {}
