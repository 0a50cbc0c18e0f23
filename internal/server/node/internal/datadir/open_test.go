package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

const identityPath = "data/" + identityFile

// start opens the directory of n1, dates it as a start does, and closes it.
func start(disk vfs.FS) (Identity, error) {
	e, id, err := Open(engine.Config{Dir: "data", FS: disk, MemTable: 64 << 10}, "n1")
	if err != nil {
		return id, err
	}
	id.Cluster = "c1"
	id.BeginStart(time.Now())
	return id, errors.Join(id.Save(e), e.Close())
}

// mustStart returns the identity of a start, and its file.
func mustStart(t *testing.T, disk vfs.FS) (Identity, []byte) {
	t.Helper()
	id, err := start(disk)
	if err != nil {
		t.Fatal(err)
	}
	f, err := disk.Open(identityPath)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	file, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return id, file
}

func writeIdentity(t *testing.T, disk vfs.FS, content []byte) {
	t.Helper()
	f, err := disk.Create(identityPath, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(bytes.Clone(content))
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func expectCorrupt(t *testing.T, disk vfs.FS, says string) {
	t.Helper()
	for range 2 {
		if _, err := start(disk); !errors.Is(err, store.Corrupt) || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want Corrupt that says %q", err, says)
		}
	}
}

func TestNoFlippedBitChangesTheIdentity(t *testing.T) {
	id := Identity{Version: clusterversion.Newest, Cluster: "c1", Node: "n1", Disk: 1<<63 + 1, Start: 9, Gaps: []link.Gap{{After: 3, Before: 9}}}
	file, err := id.encode()
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(file) {
		flipped := bytes.Clone(file)
		flipped[bit/8] ^= 1 << (bit % 8)
		read, err := decode(identityPath, flipped)
		if again, _ := read.encode(); !errors.Is(err, engine.ErrCorrupt) && !bytes.Equal(again, file) {
			t.Errorf("read %+v, %v from\n%s", read, err, flipped)
		}
	}
	if read, err := decode(identityPath, bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n"))); err != nil || !read.hasRow {
		t.Errorf("with other line ends: %+v, %v", read, err)
	}
}

func TestLostIdentityIsRestoredFromTheDatabase(t *testing.T) {
	disk := vfs.NewMem()
	was, _ := mustStart(t, disk)
	if err := disk.Remove(identityPath); err != nil {
		t.Fatal(err)
	}
	if is, _ := mustStart(t, disk); !is.Restored || is.Disk != was.Disk || is.Gaps[1].After != was.Start {
		t.Errorf("%+v has become %+v", was, is)
	}
}

func TestDirectoryOpensAfterItWasRenamedDuringASave(t *testing.T) {
	disk := vfs.NewMem()
	id, _ := mustStart(t, disk)
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	if err := disk.Rename("data", "renamed"); err != nil {
		t.Fatal(err)
	}
	id.Start++
	if id.Save(e) == nil {
		t.Error("the file was written to a directory that is gone")
	}
	if err := errors.Join(disk.Rename("renamed", "data"), e.Close()); err != nil {
		t.Fatal(err)
	}
	mustStart(t, disk)
}

func TestIdentityOfAnotherDirectoryIsRefused(t *testing.T) {
	disk := vfs.NewMem()
	mustStart(t, disk)
	_, other := mustStart(t, vfs.NewMem())
	writeIdentity(t, disk, other)
	expectCorrupt(t, disk, "another data directory")
}

func TestOldDatabaseWithItsSumsIsRefused(t *testing.T) {
	disk := vfs.NewCrashableMem()
	mustStart(t, disk)
	old := disk.CrashClone(vfs.CrashCloneCfg{})
	_, latest := mustStart(t, disk)
	writeIdentity(t, old, latest)
	expectCorrupt(t, old, "data/pebble is older")
}

func TestDataWithoutAnyIdentityIsRefused(t *testing.T) {
	disk := vfs.NewMem()
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(e.Close(), disk.MkdirAll("data/snapshots/1-0", 0o700)); err != nil {
		t.Fatal(err)
	}
	expectCorrupt(t, disk, identityPath+" is missing")
}

// An earlier release writes the file without the checksum, and leaves the row as it is.
func TestIdentityOfAnEarlierReleaseIsAheadOfTheRow(t *testing.T) {
	disk := vfs.NewMem()
	was, _ := mustStart(t, disk)
	later := was.Start + 1000
	writeIdentity(t, disk, fmt.Appendf(nil, `{"version": 1, "cluster": "c1", "node": "n1", "disk": %d, "start": %d}`, was.Disk, later))
	if is, _ := mustStart(t, disk); is.Gaps[0].After != later {
		t.Errorf("the start has the gaps %v, want one after %d", is.Gaps, later)
	}
}

// A recovery dates the directory before it changes the first group, and may be interrupted.
func TestNewDateKeepsAnOldCopyRefused(t *testing.T) {
	disk := vfs.NewMem()
	was, _ := mustStart(t, disk)
	e, err := engine.Open(engine.Config{Dir: "data", FS: disk})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(MarkOldCopy(e, link.Rejection{Lacks: was.Start + 1}), RenewIdentity(e, time.Now()), e.Close()); err != nil {
		t.Fatal(err)
	}
	if is, err := ReadIdentity(disk, "data"); err != nil || is.Lacks == 0 || is.Start != was.Start {
		t.Errorf("got %+v, %v; want the rejection and the old date", is, err)
	}
}

func TestOnlyTheLatestGapsAreKept(t *testing.T) {
	var id Identity
	for i := range 2 * link.MaxGaps {
		id.BeginStart(time.UnixMilli(int64(10 * (i + 1))))
	}
	if n := len(id.Gaps); n != link.MaxGaps || id.Gaps[n-1] != (link.Gap{After: id.Start - 10, Before: id.Start}) {
		t.Errorf("the gaps are %v", id.Gaps)
	}
}
