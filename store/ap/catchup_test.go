package ap

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// countedDisk adds up the bytes that are read from the files of large values.
type countedDisk struct {
	vfs.FS
	read *atomic.Int64
}

func (d countedDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".blob") {
		return f, err
	}
	return countedFile{f, d.read}, nil
}

type countedFile struct {
	vfs.File
	read *atomic.Int64
}

func (f countedFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(b, at)
	f.read.Add(int64(n))
	return n, err
}

func TestMembersReadOnlyTheValuesThatTheySend(t *testing.T) {
	const writes, size = 100, 40 << 10
	run(t, 3, Config{Policy: store.LWW}, func(w *world) {
		var read atomic.Int64
		w.stopAll()
		w.disk = func(fs vfs.FS) vfs.FS { return countedDisk{fs, &read} }
		w.start("n1")
		w.start("n2")
		random, values := rand.NewChaCha8([32]byte{}), make([]string, writes)
		for i := range values {
			value := make([]byte, size)
			_, _ = random.Read(value)
			values[i] = string(value)
			w.put(w.names[i%2], fmt.Sprint("k", i), values[i])
		}
		time.Sleep(time.Second)

		read.Store(0)
		w.disk = nil
		w.start("n3")
		time.Sleep(5 * time.Second)
		w.mu.Lock()
		sent := w.sent[[2]string{"n1", "n3"}] + w.sent[[2]string{"n2", "n3"}]
		w.mu.Unlock()
		if got := int(read.Load()); got < sent/2 || got > sent*5/4 || sent > writes*size*5/4 {
			t.Errorf("the other members have read %d bytes and sent %d, and %d were missing", got, sent, writes*size)
		}
		for i, want := range values {
			if !slices.Equal(w.get("n3", fmt.Sprint("k", i)), []string{want}) {
				t.Fatalf("the member that was away has another value of k%d", i)
			}
		}
	})
}
