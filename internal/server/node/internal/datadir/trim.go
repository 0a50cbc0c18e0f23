package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// TrimLogs frees the space that is preallocated beyond the ends of the write-ahead logs in a directory on
// the real disk. This may be enough for a start on a full disk. No log may be open for writing.
func TrimLogs(dir string) error {
	logs, err := fs.Glob(os.DirFS(dir), "*/*.log")
	for _, log := range logs {
		err = errors.Join(err, trim(filepath.Join(dir, log)))
	}
	return err
}

func trim(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Truncate(path, info.Size())
}
