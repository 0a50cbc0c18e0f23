// Package exercise writes the programming exercises of docs/exercises.md as Go modules.
//
// An exercise is a naive program and tests that it fails. Its files are in _files, where the go command does
// not look for packages. They use only the public API, and the tests are a package of their own, so that a program
// can use any name. The solutions are in testdata, and are not embedded.
//
// No module proxy has dialkv, so a module gets it from a clone through a replace directive. It also gets the
// requirements and checksums of that clone, and so needs no library that a build of the clone does not need.
package exercise

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

//go:embed _files/*.go
var embedded embed.FS

// Exercise describes an exercise.
type Exercise struct {
	Name string
	Task string // in one line
}

// helpers are the test files that all exercises share.
var helpers = []string{"globals_test.go", "process_test.go", "story_test.go", "wire_test.go"}

// All returns the exercises in the recommended order.
func All() []Exercise {
	return []Exercise{
		{"seats", "sell each seat once although outcomes are unknown"},
		{"cart", "keep a cart available during a partition, without restoring removed items"},
		{"job", "run a job on one leader although it pauses"},
	}
}

// Names returns the names of the exercises.
func Names() (names []string) {
	for _, e := range All() {
		names = append(names, e.Name)
	}
	return names
}

// Find returns the exercise with the name, or NotFound.
func Find(name string) (Exercise, error) {
	if i := slices.Index(Names(), name); i >= 0 {
		return All()[i], nil
	}
	return Exercise{}, &store.Error{
		Code: store.NotFound, Msg: fmt.Sprintf("there is no exercise %q", name),
		Try: "one of " + strings.Join(Names(), ", "),
	}
}

// Program returns the name of the file that a student changes.
func (e Exercise) Program() string { return e.Name + ".go" }

// Write writes the module of the exercise into dir, which it creates if necessary. source is a folder of a
// clone of dialkv. Write returns AlreadyExists if dir is not empty, and Invalid if source is not in a clone
// or dir cannot be written.
func (e Exercise) Write(dir, source string) error {
	files, err := e.moduleFiles(source)
	if err != nil {
		return err
	}
	for _, name := range append([]string{e.Program(), e.Name + "_test.go"}, helpers...) {
		if files[name], err = embedded.ReadFile("_files/" + name); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(dir)
	if len(entries) > 0 {
		return &store.Error{Code: store.AlreadyExists, Msg: fmt.Sprintf("%q is not empty", dir), Try: "a new folder"}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = os.MkdirAll(dir, 0o755)
	}
	for name, data := range files {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o644)
		}
	}
	if err != nil {
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("%q cannot be written", dir), Cause: err, Try: "another folder",
		}
	}
	return nil
}

const modulePath = "github.com/dialkv/dialkv"

// moduleLine matches the line of a go.mod that declares the module of dialkv.
var moduleLine = regexp.MustCompile(`(?m)^module ` + regexp.QuoteMeta(modulePath) + `\r?$`)

// moduleHead replaces moduleLine in the go.mod of an exercise.
const moduleHead = `module %s

// The path is that of a clone of dialkv.
replace %s => %q

require %[2]s v0.0.0`

// moduleFiles returns go.mod and go.sum of the exercise.
func (e Exercise) moduleFiles(source string) (map[string][]byte, error) {
	clone, mod, err := findClone(source)
	var sum []byte
	if err == nil {
		sum, err = os.ReadFile(filepath.Join(clone, "go.sum"))
	}
	if err != nil {
		return nil, &store.Error{
			Code: store.Invalid, Msg: "an exercise needs the source code of dialkv", Cause: err,
			Try: "--source with the folder of a clone of dialkv",
		}
	}
	head := fmt.Sprintf(moduleHead, e.Name, modulePath, filepath.ToSlash(clone))
	return map[string][]byte{"go.mod": moduleLine.ReplaceAllLiteral(mod, []byte(head)), "go.sum": sum}, nil
}

// findClone returns the absolute path and the go.mod of the clone that contains a folder.
func findClone(folder string) (clone string, mod []byte, err error) {
	if folder, err = filepath.Abs(folder); err != nil {
		return "", nil, err
	}
	if _, err := os.Stat(folder); err != nil {
		return "", nil, err
	}
	for clone = folder; ; clone = filepath.Dir(clone) {
		if mod, err := os.ReadFile(filepath.Join(clone, "go.mod")); err == nil && moduleLine.Match(mod) {
			return clone, mod, nil
		}
		if clone == filepath.Dir(clone) {
			return "", nil, fmt.Errorf("%q is not in a clone", folder)
		}
	}
}
