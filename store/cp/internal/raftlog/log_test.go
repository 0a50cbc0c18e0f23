package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

func TestLogEntryHasItsOwnChecksum(t *testing.T) {
	entry := &raft.Log{Index: 300, Term: 5, Type: raft.LogCommand, Data: []byte("data"), Extensions: []byte("ext"), AppendedAt: time.Unix(7, 8)}
	b := encodeLog(entry)
	var got raft.Log
	if err := decodeLog(300, b, &got); err != nil || fmt.Sprint(got) != fmt.Sprint(*entry) {
		t.Fatalf("%+v, %v", got, err)
	}
	if err := decodeLog(301, b, &got); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("read as entry 301: %v", err)
	}
	for i := range b {
		for bit := range 8 {
			bad := bytes.Clone(b)
			bad[i] ^= 1 << bit
			if err := decodeLog(300, bad, &got); !errors.Is(err, engine.ErrCorrupt) {
				t.Errorf("bit %d of byte %d: %v", bit, i, err)
			}
		}
		if err := decodeLog(300, b[:i], &got); !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
}

func TestListOfSnapshotsReadsHeadsOnly(t *testing.T) {
	e := memory(t, vfs.NewMem())
	defer e.Close()
	var failed, installed int
	s, err := OpenSnapshots(e, store.GroupID{Keyspace: 7}, func(*raft.SnapshotMeta) { installed++ }, func(error) { failed++ })
	if err != nil {
		t.Fatal(err)
	}
	out, err := s.Create(1, 5, 2, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	body := bytes.Repeat([]byte("content "), 1000)
	if _, err := out.Write(bytes.Clone(body)); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil || installed != 1 {
		t.Fatalf("%v, told of %d", err, installed)
	}
	path := s.Path(out.ID() + snapshotSuffix)
	sound := content(t, e.FS(), path)
	for at := range sound {
		bad := bytes.Clone(sound)
		bad[at] ^= 1
		put(t, e.FS(), path, bad)
		inHead := at < len(sound)-len(body)-4
		metas, err := s.List()
		if inHead != errors.Is(err, engine.ErrCorrupt) || !inHead && (len(metas) != 1 || metas[0].Size != int64(len(body))) {
			t.Fatalf("byte %d of %d: list %v, %v", at, len(sound), metas, err)
		}
		failed = 0
		if _, _, err := s.Open(out.ID()); !errors.Is(err, engine.ErrCorrupt) || failed != 1 {
			t.Fatalf("byte %d of %d: open %v, told %d times", at, len(sound), err, failed)
		}
	}
	put(t, e.FS(), path, sound)
	_, source, err := s.Open(out.ID())
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(source)
	if err := errors.Join(err, source.Close()); err != nil || !bytes.Equal(got, body) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// A transfer may have the copy open.
func TestForeignFilesAmongSnapshotsAreIgnored(t *testing.T) {
	disk := vfs.NewMem()
	e := memory(t, disk)
	defer e.Close()
	kept := map[string]bool{"._80-2.snap": true, "80-2 copy.snap": true, ".DS_Store": true, "@eaDir/index": true, "80-2.1.part": false}
	for name := range kept {
		path := e.Path(snapshotsFolder, "7-0", name)
		if err := disk.MkdirAll(disk.PathDir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	}
	s, err := OpenSnapshots(e, store.GroupID{Keyspace: 7}, nil, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	if list, err := s.List(); len(list) > 0 || err != nil {
		t.Errorf("List returns %v, %v", list, err)
	}
	for name, want := range kept {
		if _, err := disk.Stat(s.Path(name)); (err == nil) != want {
			t.Errorf("%s: %v, want it kept: %t", name, err, want)
		}
	}
}

func TestMarkerReplacesACopyThatStaysReadable(t *testing.T) {
	e := memory(t, vfs.NewMem())
	defer e.Close()
	s, err := OpenSnapshots(e, store.GroupID{Keyspace: 7}, func(*raft.SnapshotMeta) {}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	full, err1 := s.Create(1, 5, 2, raft.Configuration{}, 1, nil)
	marker, err2 := s.Create(1, 5, 2, raft.Configuration{}, 1, nil)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	_, err = full.Write([]byte("state"))
	if err := errors.Join(err, full.Close()); err != nil {
		t.Fatal(err)
	}
	_, sending, err := s.Open(full.ID())
	if err := errors.Join(err, marker.(*Sink).CloseAsMarker(4)); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(sending)
	if err := errors.Join(err, sending.Close()); err != nil || string(got) != "state" {
		t.Errorf("the open copy has %q, %v", got, err)
	}
	if _, c, err := s.Open(full.ID()); err != nil || !c.Marker || c.Applied != 4 || c.Close() != nil {
		t.Errorf("the snapshot is %+v, %v", c, err)
	}
	path := s.Path(full.ID() + snapshotSuffix)
	sound := content(t, e.FS(), path)
	for at := range sound {
		bad := bytes.Clone(sound)
		bad[at] ^= 1
		for _, b := range [][]byte{bad, sound[:at]} {
			put(t, e.FS(), path, b)
			if _, _, err := s.Open(full.ID()); !errors.Is(err, engine.ErrCorrupt) {
				t.Fatalf("flipped or cut at byte %d: %v", at, err)
			}
		}
	}
}

// A disk on which faults can be planted is as real as any.
func TestRemovedGroupLeavesNoLogFile(t *testing.T) {
	dir := t.TempDir()
	e, err := engine.Open(engine.Config{Dir: dir, FS: engine.Volatile(dir)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	group := store.GroupID{Keyspace: 7}
	if err := os.WriteFile(boltPath(e, group), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Remove(e, group); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(boltPath(e, group)); !os.IsNotExist(err) {
		t.Errorf("the file is still there: %v", err)
	}
}

func memory(t *testing.T, fs vfs.FS) *engine.Engine {
	t.Helper()
	e, err := engine.Open(engine.Config{Dir: "/data", FS: fs, MemTable: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func content(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return b
}

func put(t *testing.T, fs vfs.FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.Write(bytes.Clone(b)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// spoiling is a file system whose files change what they were given to write, as vfs.File
// allows.
type spoiling struct{ vfs.FS }

func (s spoiling) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.Create(name, category)
	return spoiled{f}, err
}

type spoiled struct{ vfs.File }

func (s spoiled) Write(b []byte) (int, error) {
	n, err := s.File.Write(bytes.Clone(b))
	clear(b)
	return n, err
}

// What a snapshot is written from may be the engine's own memory, where a change would be
// a change of the state.
func TestASnapshotLeavesWhatItIsMadeOfAlone(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: "/data", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	snaps, err := OpenSnapshots(e, store.GroupID{Keyspace: 7}, func(*raft.SnapshotMeta) {}, nil)
	if err != nil {
		t.Fatal(err)
	}
	snaps.fs = spoiling{snaps.fs}
	out, err := snaps.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	value := bytes.Repeat([]byte("x"), 300<<10)
	if _, err := out.Write(value); err != nil || bytes.Count(value, []byte("x")) != len(value) {
		t.Errorf("the value was changed: %v", err)
	}
	if err := out.Close(); err != nil {
		t.Error(err)
	}
}
