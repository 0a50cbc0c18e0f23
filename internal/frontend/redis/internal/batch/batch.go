// Package batch divides the keys of a command into calls of the client, so that they stay within the node's memory.
package batch

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

const (
	// A call of the client has a goroutine for each key, up to maxParallel. That takes about keyBytes.
	maxParallel = 128
	keyBytes    = 16 << 10
	// freeKeys is how many keys a call may have without a reservation.
	freeKeys = 8
)

// ErrTooLarge is the error of a key that was not read, because the values of the others have reached the limit.
var ErrTooLarge = &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the values have more than %d bytes", client.MaxBatchBytes), Try: "fewer keys"}

// Size returns how many of n keys to pass to each GetMulti or Batch, and a function to call after the last one.
func Size(memory *budget.Account, n int) (size int, release func()) {
	wanted := min(n, maxParallel)
	size, release = memory.Parallel(wanted, freeKeys, keyBytes)
	if size == wanted {
		size = client.MaxBatch
	}
	return size, release
}

// Reader reads keys, and charges each value when it arrives.
type Reader struct {
	Keyspace *client.Keyspace
	Options  []client.Option
	Memory   *budget.Meter
	// Drops is set if the caller keeps no value. Then there is no limit on their sum.
	Drops bool
}

// Read calls use with the result for each key, in the order of the keys, and stops at its first error. The error in a
// result may be ErrTooLarge, or one of Memory.
func (r Reader) Read(ctx context.Context, keys []string, use func(client.Got) error) error {
	most := client.MaxBatch
	if r.Drops {
		most = client.MaxBatchBytes / store.MaxValue
	}
	size, release := Size(r.Memory.Account, min(len(keys), most))
	defer release()
	var bytes atomic.Int64
	ctx = protocol.WithValueCheck(ctx, func(n int) error {
		sum := bytes.Add(int64(n))
		if sum > client.MaxBatchBytes && !r.Drops {
			return ErrTooLarge
		}
		return r.Memory.Grow(sum)
	})
	for some := range slices.Chunk(keys, min(size, most)) {
		got, err := r.Keyspace.GetMulti(ctx, some, r.Options...)
		if err != nil {
			return err
		}
		for i := range got {
			if err := use(got[i]); err != nil {
				return err
			}
			got[i] = client.Got{} // use may have copied the value
		}
		if r.Drops {
			bytes.Store(0)
		}
	}
	return nil
}
