package cost

import (
	"flag"
	"strconv"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

const callers = 32

var calls = flag.Int("calls", callers, "how many calls of each kind are counted")

// checkpoint makes callgrind write its counts, and begin again.
//
//go:noinline
func checkpoint() {}

// Each caller has a key of its own, so that no reads are shared.
func TestCalls(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		cluster := clienttest.Start(t, clienttest.Config{Seed: 1})
		keyspace, value := cluster.Create(clienttest.Keyspace{Name: "k", Mode: store.CP}), make([]byte, 256)
		put := func(key string) error {
			_, err := keyspace.Put(t.Context(), key, value)
			return err
		}
		getAt := func(level store.Level) func(string) error {
			return func(key string) error {
				_, err := keyspace.Get(t.Context(), key, client.At(level))
				return err
			}
		}
		kinds := []func(key string) error{put, getAt(store.Strong), getAt(store.Eventual)}
		for _, call := range kinds { // connects, and fills the caches
			repeat(t, 4*callers, call)
		}
		checkpoint()
		for _, call := range kinds {
			repeat(t, *calls, call)
			checkpoint()
		}
	})
}

func repeat(t *testing.T, calls int, call func(key string) error) {
	var all sync.WaitGroup
	for caller := range callers {
		key := "key/" + strconv.Itoa(caller)
		all.Go(func() {
			for range calls / callers {
				if err := call(key); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}
