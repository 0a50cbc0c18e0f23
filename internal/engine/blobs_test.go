package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

const largeRows = 64

// noise returns bytes that cannot be compressed.
func noise(seed, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b) // never fails
	b[0] |= 1                                                             // not the tag of a linked row
	return b
}

func rowKey(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

// withBlob returns a disk whose rows are in one blob file, and its path.
func withBlob(t *testing.T) (disk *vfs.MemFS, path string) {
	t.Helper()
	disk = vfs.NewCrashableMem()
	e, err := Open(Config{Dir: "data", FS: disk, MemTable: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
	for i := range largeRows {
		b.Set(rowKey(i), noise(i, 2<<10))
	}
	commit(t, b)
	if err := errors.Join(e.db.Flush(), e.Close()); err != nil {
		t.Fatal(err)
	}
	names, _ := disk.List("data/pebble")
	if i := slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, blobSuffix) }); i >= 0 {
		path = "data/pebble/" + names[i]
	}
	return disk, path
}

// largeRowUsers read the rows of withBlob in all ways. They report a wrong row, and return an error.
var largeRowUsers = map[string]func(t *testing.T, s *Space) error{
	"get": func(t *testing.T, s *Space) (err error) {
		v := s.View()
		defer v.Close()
		for i := 0; i < largeRows && err == nil; i++ {
			_, err = v.Decode(rowKey(i), func(row []byte) error { return checkLargeRow(t, i, row) })
		}
		return err
	},
	"scan": func(t *testing.T, s *Space) (err error) {
		v, i := s.View(), 0
		defer v.Close()
		for _, row := range v.Scan(nil, nil, &err) {
			_ = checkLargeRow(t, i, row)
			i++
		}
		return err
	},
	// Pebble rewrites the file in a goroutine of its own.
	"rewrite": func(t *testing.T, s *Space) error {
		b := s.Batch()
		for i := 0; i < largeRows; i += 2 {
			b.DeleteSized(rowKey(i), 4<<10)
		}
		commit(t, b)
		<-time.After(time.Minute)
		return s.e.Err()
	},
}

func checkLargeRow(t *testing.T, i int, row []byte) error {
	if !bytes.Equal(row, noise(i, 2<<10)) {
		t.Errorf("row %d reads as %.20q", i, row)
	}
	return nil
}

// Pebble would panic (cockroachdb/pebble#5127), or return an empty value.
func TestDamagedBlobFileFailsTheEngine(t *testing.T) {
	var whole *vfs.MemFS
	var path string
	linktest.Bubble(t, func(t *testing.T) { whole, path = withBlob(t) }) // Pebble rewrites no file from the future
	content := fileContent(t, whole, path)
	size := int64(len(content))
	for damage, do := range map[string]func(disk vfs.FS) error{
		"none":  func(vfs.FS) error { return nil },
		"value": func(disk vfs.FS) error { return flip(disk, path, size/2, size/2+2<<10) },
		"index": func(disk vfs.FS) error {
			places, err := blobIndexes(disk, "data/pebble")
			return errors.Join(err, flip(disk, path, places[path]...))
		},
		"footer":  func(disk vfs.FS) error { return flip(disk, path, size-20) },
		"missing": func(disk vfs.FS) error { return disk.Remove(path) },
		"empty":   func(disk vfs.FS) error { replaceFile(t, disk, path, nil); return nil },
		"short":   func(disk vfs.FS) error { replaceFile(t, disk, path, bytes.Clone(content[:size/2])); return nil },
	} {
		for name, use := range largeRowUsers {
			t.Run(damage+"/"+name, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					disk := whole.CrashClone(vfs.CrashCloneCfg{})
					if err := do(disk); err != nil {
						t.Fatal(err)
					}
					e, err := Open(Config{Dir: "data", FS: disk, MemTable: 256 << 10})
					if err == nil {
						if err = use(t, e.Space(store.GroupID{Keyspace: 7}, 1)); (err == nil) != (e.Err() == nil) {
							t.Errorf("the reader has the error %v, and the engine %v", err, e.Err())
						}
						_ = e.Close() // may repeat the error
					}
					if damage == "none" && err == nil {
						return
					}
					if damage == "none" || !errors.Is(err, ErrCorrupt) || !strings.Contains(fmt.Sprint(err, errors.Unwrap(err)), strings.TrimSuffix(whole.PathBase(path), blobSuffix)) {
						t.Errorf("the error is %v", err)
					}
				})
			})
		}
	}
}

func TestBlobFileThatCannotBeReadForARewriteFailsTheEngine(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		disk, path := withBlob(t)
		var bad atomic.Bool
		e, err := Open(Config{Dir: "data", MemTable: 256 << 10, FS: errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if bad.Load() && op.Kind == errorfs.OpFileReadAt && op.Path == path {
				return errBroken
			}
			return nil
		}))})
		if err != nil {
			t.Fatal(err)
		}
		bad.Store(true)
		if err := largeRowUsers["rewrite"](t, e.Space(store.GroupID{Keyspace: 7}, 1)); !errors.Is(err, errBroken) {
			t.Errorf("the engine has the error %v", err)
		}
		closed(t, e)
	})
}

func TestDiskThatFailsDuringABlobFileLosesNothing(t *testing.T) {
	for _, failure := range []Failure{Full, Broken} {
		linktest.Bubble(t, func(t *testing.T) {
			disk, trouble := vfs.NewCrashableMem(), new(Trouble)
			e, err := Open(Config{Dir: "data", FS: failsInBlob{Failing(disk, trouble), trouble, failure}, MemTable: 64 << 10})
			if err != nil {
				t.Fatal(err)
			}
			acknowledged := 0
			for ; acknowledged < 1000; acknowledged++ {
				b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
				b.Set(rowKey(acknowledged), noise(acknowledged, 2<<10))
				if err = b.Commit(true); err != nil {
					break
				}
			}
			if !errors.Is(err, ErrFailed) {
				t.Errorf("%s: the last commit returns %v", failure, err)
			}
			_ = e.Close() // may repeat the error
			s := inMemory(t, disk.CrashClone(vfs.CrashCloneCfg{})).Space(store.GroupID{Keyspace: 7}, 1)
			for i := range acknowledged {
				row, _, err := s.Get(rowKey(i))
				if err := errors.Join(err, checkLargeRow(t, i, row)); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// failsInBlob is a disk that fails as soon as a blob file is created.
type failsInBlob struct {
	vfs.FS
	trouble *Trouble
	failure Failure
}

func (d failsInBlob) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, blobSuffix) {
		defer d.trouble.Set(d.failure)
	}
	return d.FS.Create(name, category)
}
