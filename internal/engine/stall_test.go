package engine

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// hanging is a disk on which the tables that one kind of work makes wait for its end, which is
// a failure.
type hanging struct {
	vfs.FS
	work string
	end  chan struct{}
}

func (h hanging) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") && string(category) == h.work {
		<-h.end
		return nil, syscall.EIO
	}
	return h.FS.Create(name, category)
}

// A write that waits until tables are written, and the engine's end, do not wait for a disk that
// will not write them any more.
func TestStoppedWriteEndsWhenTheDiskFails(t *testing.T) {
	for _, work := range []string{"pebble-memtable-flush", "pebble-compaction"} {
		linktest.Bubble(t, func(t *testing.T) {
			disk := hanging{vfs.NewMem(), work, make(chan struct{})}
			e, err := Open(Config{Dir: "data", FS: disk, MemTable: 64 << 10})
			if err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 2)
			for shard := range uint32(2) {
				s := e.Space(store.GroupID{Keyspace: 7, Shard: shard}, 1)
				go func() {
					for {
						b := s.Batch()
						b.Set([]byte("key"), make([]byte, 8<<10))
						if err := b.Commit(true); err != nil {
							ended <- err
							return
						}
					}
				}()
			}
			time.Sleep(time.Minute)
			if e.Figures().Stalls == 0 || len(ended) > 0 {
				t.Errorf("%s: writes were stopped %d times, and %d have ended", work, e.Figures().Stalls, len(ended))
			}
			if err := e.Admit(); !errors.Is(err, store.Overloaded) || store.AsError(err).RetryAfter <= 0 {
				t.Errorf("%s: another write is admitted with %v", work, err)
			}
			if e.Behind() == nil {
				t.Errorf("%s: the engine is not behind", work)
			}
			close(disk.end)
			synctest.Wait()
			if err := e.Admit(); err != nil {
				t.Errorf("%s: the disk has failed, and a write is refused with %v", work, err)
			}
			if len(ended) < cap(ended) {
				panic(work + ": a write waits for ever") // and so would the end of the test
			}
			for range cap(ended) {
				if err := <-ended; !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
					t.Errorf("%s: a write ends with %v", work, err)
				}
			}
			_ = e.Close() // it has failed
		})
	}
}
