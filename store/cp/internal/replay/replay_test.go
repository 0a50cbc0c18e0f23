package replay

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

var newRelease = flag.String("release", "", "write the logs and rows of this code to testdata, as those of this release")

// Before 0.8.0, replicas stored another message for a missing lease.
var (
	withOldMessage = []string{"0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"}
	newMessage     = regexp.MustCompile(`lease (\d+) has expired, was revoked, or never existed in this group`)
)

const oldMessage = "the group has no lease $1: it has ended and its keys are gone, or it was never granted here"

// If this test fails, restore what the release stores. To improve a message, change it after the state machine has
// returned it.
func TestRowsAreThoseOfTheReleases(t *testing.T) {
	files, err := filepath.Glob("testdata/*.logs.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no logs: %v", err)
	}
	for _, file := range files {
		release := strings.TrimSuffix(filepath.Base(file), ".logs.gz")
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			var logs []raftLog
			if err := gob.NewDecoder(bytes.NewReader(load(t, release+".logs"))).Decode(&logs); err != nil {
				t.Fatal(err)
			}
			changes, want := applyAll(t, logs), slices.Collect(strings.Lines(string(load(t, release+".rows"))))
			for i, c := range changes[:min(len(changes), len(want))] {
				if slices.Contains(withOldMessage, release) {
					c.rows = newMessage.ReplaceAllString(c.rows, oldMessage)
				}
				if c.digest() != want[i] { // later differences may follow from this one
					t.Fatalf("the next change of the release is\n%sand that of this code is\n%s%sfor\n%s", want[i], c.digest(), c.rows, c.commands())
				}
			}
			if len(changes) != len(want) {
				t.Errorf("%d entries have changed rows, and %d with the release", len(changes), len(want))
			}
		})
	}
}

// The logs of the next release must have all operations. With -release, the test writes them.
func TestEveryOperationIsDrawn(t *testing.T) {
	logs := drawAll(t)
	// A restore replaces the rows by those of a snapshot, and a get is only a step.
	drawn := map[logpb.Command_Op]bool{logpb.Command_OP_UNSPECIFIED: true, logpb.Command_OP_RESTORE: true, logpb.Command_OP_GET: true}
	for _, entry := range slices.Concat(slices.Concat(logs...)...) {
		for _, c := range batchOf(entry).Commands {
			drawn[c.Op] = true
		}
	}
	for _, number := range slices.Sorted(maps.Keys(logpb.Command_Op_name)) {
		if op := logpb.Command_Op(number); !drawn[op] {
			t.Fatalf("%v is never drawn; add it to operations in commands_test.go", op)
		}
	}
	if *newRelease == "" {
		return
	}
	var encoded, digests bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(logs); err != nil {
		t.Fatal(err)
	}
	for _, c := range applyAll(t, logs) {
		digests.WriteString(c.digest())
	}
	save(t, *newRelease+".logs", encoded.Bytes())
	save(t, *newRelease+".rows", digests.Bytes())
}

// digest returns the line of a change in the rows of a release.
func (c change) digest() string {
	sum := sha256.Sum256([]byte(c.rows))
	return fmt.Sprintf("log %d, entry %d: %x\n", c.log, c.entries[len(c.entries)-1].Index, sum[:4])
}

// load returns the contents of a compressed file in testdata.
func load(t *testing.T, name string) []byte {
	t.Helper()
	compressed, err := os.ReadFile(filepath.Join("testdata", name+".gz"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func save(t *testing.T, name string, data []byte) {
	t.Helper()
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write(data)
	if err := errors.Join(err, w.Close(), os.WriteFile(filepath.Join("testdata", name+".gz"), compressed.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}
