package main

import (
	"errors"
	"os"
	"path/filepath"
)

// writable returns an error if atomicfile.WriteFile would fail. Commands call it before they do work whose
// result could then not be saved.
func writable(path string) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	return errors.Join(tmp.Close(), os.Remove(tmp.Name()))
}
