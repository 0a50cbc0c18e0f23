package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// A release is built with only this file of the package, so it must compile with all releases since 0.3.0.

// raftLog has the entries of one group. Those of an element are applied together.
type raftLog [][]raftgroup.Entry

// exitOn prints err and exits, unless it is nil.
func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	}
}

// withMachine calls use with an empty state machine in memory.
func withMachine(use func(*kvstate.Machine) error) (err error) {
	e, err := engine.Open(engine.Config{Memory: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	m, err := kvstate.Open(kvstate.Config{Node: "n1", Group: store.GroupID{Keyspace: 7}, Engine: e})
	if err != nil {
		return err
	}
	m.Start()
	defer m.Close()
	return use(m)
}

// applyFile applies each log in a file to a state machine of its own, and prints the rows.
func applyFile(file string) error {
	encoded, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var logs []raftLog
	if err := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&logs); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	out := bufio.NewWriter(os.Stdout)
	for n, log := range logs {
		if err := withMachine(func(m *kvstate.Machine) error { return apply(out, m, n, log) }); err != nil {
			return fmt.Errorf("log %d: %w", n, err)
		}
	}
	return out.Flush()
}

// apply prints a line for each row that an element of log n changes. Rows are compared after every element, because
// later commands replace them.
func apply(out io.Writer, m *kvstate.Machine, n int, log raftLog) error {
	var before map[string]string
	for _, entries := range log {
		if _, err := m.Apply(entries); err != nil {
			return err
		}
		after, err := rowsOf(m)
		if err != nil {
			return err
		}
		changed := map[string]string{}
		for key := range before {
			if _, exists := after[key]; !exists {
				changed[key] = "deleted"
			}
		}
		for key, row := range after {
			if old, existed := before[key]; !existed || old != row {
				changed[key] = describe(key, row)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(changed)) {
			fmt.Fprintf(out, "log %d, entry %d, row %+q: %s\n", n, entries[len(entries)-1].Index, key, changed[key])
		}
		before = after
	}
	return nil
}

// The keys of the state's rows begin with an n and eight bytes for the generation. The next byte is the kind of the
// row: see kvstate/state.go.
const (
	generationSize = 9
	answersKind    = 'y'
)

// rowsOf returns the rows of the state, by their keys without the generation.
func rowsOf(m *kvstate.Machine) (map[string]string, error) {
	view, err := m.Latest()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	rows := map[string]string{}
	for key, row := range view.Scan([]byte("n"), []byte("o"), &err) {
		rows[string(key[generationSize:])] = string(row)
	}
	return rows, err
}

// maxShown is the size above which a row is printed as its digest.
const maxShown = 256

// describe returns the text for a row. The messages of stored answers stand apart from the other bytes, so that the
// check can accept a message that a release has reworded.
func describe(key, row string) string {
	var answers logpb.Answers
	if key[0] != answersKind || proto.Unmarshal([]byte(row), &answers) != nil {
		return shorten([]byte(row))
	}
	var text []byte
	for _, a := range answers.Answers {
		message := a.Msg
		a.Msg = ""
		rest, _ := proto.Marshal(a) // it was just decoded
		text = fmt.Appendf(text, "{%s %q}", shorten(rest), message)
	}
	return string(text)
}

func shorten(b []byte) string {
	if len(b) > maxShown {
		return fmt.Sprintf("%d bytes, SHA-256 %x", len(b), sha256.Sum256(b))
	}
	return fmt.Sprintf("%+q", b)
}
