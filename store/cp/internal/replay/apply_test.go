package replay

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// raftLog has the entries of one group. Those of an element are applied together.
type raftLog [][]raftgroup.Entry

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

// change is the effect of one element of a log. Rows are compared after every element, because later commands
// replace them.
type change struct {
	log     int
	entries []raftgroup.Entry
	// rows has a line for each row that has changed. The digests in testdata depend on its format.
	rows string
}

// commands describes the commands of the entries.
func (c change) commands() string {
	var text strings.Builder
	for _, entry := range c.entries {
		for _, command := range batchOf(entry).Commands {
			fmt.Fprintf(&text, "%.500s\n", command)
		}
	}
	return text.String()
}

func batchOf(entry raftgroup.Entry) *logpb.Batch {
	batch := new(logpb.Batch)
	_ = proto.Unmarshal(entry.Data, batch) // a state machine has applied it
	return batch
}

// applyAll applies each log to a state machine of its own.
func applyAll(t *testing.T, logs []raftLog) (changes []change) {
	t.Helper()
	for n, log := range logs {
		err := withMachine(func(m *kvstate.Machine) error {
			var before map[string]string
			for _, entries := range log {
				if _, err := m.Apply(entries); err != nil {
					return err
				}
				after, err := rowsOf(m)
				if err != nil {
					return err
				}
				if rows := difference(before, after); rows != "" {
					changes = append(changes, change{n, entries, rows})
				}
				before = after
			}
			return nil
		})
		if err != nil {
			t.Fatalf("log %d: %v", n, err)
		}
	}
	return changes
}

// difference returns a line for each row that has changed.
func difference(before, after map[string]string) string {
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
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		fmt.Fprintf(&text, "row %+q: %s\n", key, changed[key])
	}
	return text.String()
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
// test can accept a message that a release has reworded.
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
