package main

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/dialkv/dialkv/internal/sys/atomicfile"
)

// writable returns an error if replaceFile would fail. Commands call it before they do work whose
// result could then not be saved.
func writable(path string) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	return errors.Join(tmp.Close(), os.Remove(tmp.Name()))
}

// replaceFile replaces the contents of a file atomically. If it is interrupted, the old file is
// unchanged. Only this user can read a new file.
func replaceFile(path string, b []byte) error {
	return atomicfile.WriteFile(path, b, 0o600)
}
