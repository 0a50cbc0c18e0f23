package archive

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// stream returns an ap group with a value under each key.
func stream(t *testing.T, value []byte, keys ...string) []byte {
	var b bytes.Buffer
	w := backup.NewWriter(&b)
	w.WriteHeader(&logpb.SnapshotHeader{State: new(logpb.State)})
	for _, key := range keys {
		w.WriteSibling(key, &logpb.Sibling{Value: value})
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// write returns a file with an attempt that broke off, and then the whole group. change may alter the
// entry of the manifest.
func write(t *testing.T, group []byte, change func(listed, incomplete *logpb.BackupGroup)) []byte {
	var file bytes.Buffer
	w := NewWriter(&file)
	incomplete, err := w.AddGroup(store.AP, bytes.NewReader(group[:len(group)/2]))
	if !errors.Is(err, backup.ErrDamaged) {
		t.Fatalf("half of a group: %v", err)
	}
	listed, err := w.AddGroup(store.AP, bytes.NewReader(group))
	if err != nil {
		t.Fatal(err)
	}
	change(listed, incomplete)
	k := &logpb.BackupKeyspace{Name: "ks", Mode: "ap", Groups: 1, Saved: []*logpb.BackupGroup{listed}}
	if err := w.Finish(&logpb.BackupManifest{Id: "id", Cluster: "c", Keyspaces: []*logpb.BackupKeyspace{k}}); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func unchanged(_, _ *logpb.BackupGroup) {}

func TestGroupIsReadBackAfterAFailedAttempt(t *testing.T) {
	group := stream(t, bytes.Repeat([]byte("value"), blockBytes), "a", "a", "b")
	file := write(t, group, unchanged)
	m, size, err := Verify(bytes.NewReader(file))
	if err != nil || size != int64(len(file)) || m.Keyspaces[0].Saved[0].Keys != 2 {
		t.Fatalf("%v, %d of %d bytes, %v", m, size, len(file), err)
	}
	r, err := NewReader()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.Open(bytes.NewReader(file), m.Keyspaces[0].Saved[0]); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, group) {
		t.Errorf("%d of %d bytes, %v", len(got), len(group), err)
	}
}

func TestEveryDamageIsNoticed(t *testing.T) {
	file := write(t, stream(t, []byte("value"), "a", "b"), unchanged)
	damaged := [][]byte{append(slices.Clone(file), 0)}
	for i := range file {
		damaged = append(damaged, file[:i])
		if flipped := slices.Clone(file); i >= len(magic) {
			flipped[i] ^= 1 << (i % 8)
			damaged = append(damaged, flipped)
		}
	}
	for i, b := range damaged {
		if _, _, err := Verify(bytes.NewReader(b)); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("variant %d: %v", i, err)
		}
	}
}

func TestManifestMustMatchTheSections(t *testing.T) {
	for name, change := range map[string]func(listed, incomplete *logpb.BackupGroup){
		"incomplete section": func(listed, incomplete *logpb.BackupGroup) {
			listed.Offset, listed.Bytes, listed.Keys = incomplete.Offset, incomplete.Bytes, incomplete.Keys
		},
		"other count":        func(listed, _ *logpb.BackupGroup) { listed.Keys++ },
		"control characters": func(listed, _ *logpb.BackupGroup) { listed.Lacks = []string{"\x1b[2J"} },
	} {
		if _, _, err := Verify(bytes.NewReader(write(t, stream(t, nil, "a"), change))); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOtherFilesAreRecognized(t *testing.T) {
	for text, want := range map[string]error{"dialkv backup 2\n...": ErrVersion, "key,value\n": ErrNoBackup} {
		if _, _, err := Verify(bytes.NewReader([]byte(text))); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", text, err, want)
		}
	}
}
