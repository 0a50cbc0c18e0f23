package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// exactValue writes a value byte for byte, if --raw or --file was given.
type exactValue struct {
	app  *app
	raw  bool
	file string // "-" is standard output
}

func (e *exactValue) wanted() bool { return e.raw || e.file != "" }

// check returns Invalid for flags that exclude each other, and if more than one key is read.
func (e *exactValue) check(keys int) error {
	switch {
	case !e.wanted():
		return nil
	case keys > 1:
		return unclear("--raw and --file take one key, not %d", "a get for each key, or -o json", keys)
	case e.raw && e.file != "":
		return unclear("--raw and --file exclude each other", "only one of them")
	case e.app.output == "json" && (e.raw || e.file == "-"):
		return unclear("standard output cannot have both the JSON and the value", "--file FILE, or -o json alone")
	}
	return nil
}

// write writes the value of a key that exists. It returns Conflict unless the key holds exactly one
// plain value.
func (e *exactValue) write(item client.Item, policy store.Policy) error {
	if len(item.Values) != 1 || policy.Fields() {
		return &store.Error{Code: store.Conflict, Msg: fmt.Sprintf("the key holds %s, not a single plain value", format.Count(len(item.Values), "value")), Try: "-o json, which prints all of them"}
	}
	if e.raw || e.file == "-" {
		_, err := e.app.out.Write(item.Value)
		return err
	}
	if err := writeThrough(e.file, item.Value); err != nil {
		return &store.Error{Code: store.Invalid, Msg: "the value cannot be written", Cause: err, Try: "another --file"}
	}
	return nil
}

// writeThrough replaces the contents of a file atomically. It follows symbolic links, and writes
// directly to a device or a pipe.
func writeThrough(path string, b []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return os.WriteFile(path, b, 0o600)
	}
	return atomicfile.WriteFile(path, b, 0o600)
}
