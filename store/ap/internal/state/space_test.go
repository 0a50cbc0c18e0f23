package state

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

func TestSpaceOfARowThatShrinksComesBack(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const keys, size = 1000, engine.LargeValue / 2
		e, err := engine.Open(engine.Config{Dir: "data", FS: vfs.NewMem(), MemTable: 256 << 10})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		group := store.GroupID{Keyspace: 1}
		s, err := load(e.Space(group, 'a'), 1<<20, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, valueSize := range []int{size, 1} {
			s.begin()
			for i := range keys {
				key, value := fmt.Sprint(i), make([]byte, valueSize)
				_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value) // never fails
				before, err := s.siblings(key)
				if err != nil {
					t.Fatal(err)
				}
				s.store(key, before, []causal.Sibling{{Dot: causal.Dot{Actor: 5, N: 1}, Value: value}}, engine.ValueID{})
			}
			if err := s.commit(false); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		if left := e.GroupSize(group); left > keys*size/4 {
			t.Errorf("%d bytes are left", left)
		}
	})
}
