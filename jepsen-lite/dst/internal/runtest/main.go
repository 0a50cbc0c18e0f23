// Command runtest is the program that dst runs as WebAssembly. Its arguments are the flags of kvctl check run. It
// writes into the directory report either the history and unjudged.json, or refused.txt with the reason.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/inprocess"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/store"
)

// main runs the simulation as a test, because only a test can have virtual time.
func main() {
	run := func(t *testing.T) {
		linktest.Bubble(t, func(t *testing.T) {
			if err := record(t); err != nil {
				fmt.Fprintln(t.Output(), "fatal error:", err)
				t.Fail()
			}
		})
	}
	matchAll := func(string, string) (bool, error) { return true, nil }
	testing.Main(matchAll, []testing.InternalTest{{Name: "Simulation", F: run}}, nil, nil)
}

// record records the run. The nodes always log, because formatting a line changes when the garbage collector
// runs, and with that the run.
func record(t *testing.T) error {
	t.Helper()
	var unsaved error
	began := false
	err := inprocess.Record(t.Context(), flag.Args(), t.Output(), t.Output(), func(r *scenario.Recording) {
		began, unsaved = true, saveUnjudged(r)
	})
	if !began && (errors.Is(err, store.Invalid) || errors.Is(err, store.Unsupported)) {
		return save("refused.txt", fmt.Appendf(nil, "%v; try: %s", err, store.AsError(err).Try))
	}
	return errors.Join(unsaved, err)
}

func saveUnjudged(r *scenario.Recording) error {
	unjudged, err := r.Unjudged()
	if err != nil {
		return err
	}
	data, err := json.Marshal(unjudged)
	if err != nil {
		return err
	}
	return save("unjudged.json", data)
}

func save(name string, data []byte) error {
	return os.WriteFile(filepath.Join("report", name), data, 0o600)
}
