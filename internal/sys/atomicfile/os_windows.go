package atomicfile

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// RetryInUse calls do, and repeats it for two seconds while its file is in use. Windows neither replaces a file
// that another process is reading, nor opens one that is being replaced.
func RetryInUse(do func() error) error {
	for wait := time.Millisecond; ; wait *= 2 {
		err := do()
		inUse := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !inUse || wait > time.Second {
			return err
		}
		time.Sleep(wait)
	}
}

// CopyOwner does nothing on Windows, where a file inherits access from its directory.
func CopyOwner(*os.File, os.FileInfo) {}
