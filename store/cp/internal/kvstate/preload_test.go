package kvstate

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// coldLease returns a machine with an empty index, and a lease whose n keys have values without rows of their own.
func coldLease(t *testing.T, n, size int) (m *Machine, lease uint64, deletes *logpb.Txn) {
	t.Helper()
	m = startedWith(t, engine.Config{Memory: true}, nil)
	lease = applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_GRANT, TtlMs: 1000}})[0].Lease
	deletes = new(logpb.Txn)
	for i := range n {
		key := fmt.Sprint(i)
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_PUT, Key: key, Value: make([]byte, size), Lease: lease}})
		deletes.Else = append(deletes.Else, &logpb.Step{Op: logpb.Command_OP_DELETE, Key: key})
	}
	reinstall(t, m)
	return m, lease, deletes
}

func TestPreloadedCommandSearchesForNoKey(t *testing.T) {
	const keys = 3 * preloadKeys
	for _, op := range []logpb.Command_Op{logpb.Command_OP_TRANSACT, logpb.Command_OP_REVOKE, logpb.Command_OP_EXPIRE} {
		m, lease, deletes := coldLease(t, keys, 10)
		c := &logpb.Command{Op: op, Lease: lease, Txn: deletes}
		if err := m.Preload(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		for _, s := range deletes.Else {
			if meta, known := m.state.index.get(s.Key); !known || meta.lease != lease {
				t.Fatalf("%v: the index has %+v for the key %s", op, meta, s.Key)
			}
		}
	}
}

func TestPreloadReadsFewLargeValuesInOneStep(t *testing.T) {
	const keys, size = fewKeys + 1, maxLoadedSize / 4
	m, lease, _ := coldLease(t, keys, size)
	all, err := m.leaseKeys(lease)
	if err != nil {
		t.Fatal(err)
	}
	if rest, err := m.preloadStep(t.Context(), all); err != nil || len(rest) != keys-4 {
		t.Errorf("a step has left %d of %d keys: %v", len(rest), keys, err)
	}
}

func TestPreloadWaitsForApplyOnlyWithManyKeysAndUntilTheDeadline(t *testing.T) {
	for keys, want := range map[int]error{fewKeys: nil, fewKeys + 1: store.Unavailable} {
		m, _, deletes := coldLease(t, keys, 10)
		ctx, cancel := context.WithTimeout(t.Context(), 0)
		m.writing <- struct{}{}
		if err := m.Preload(ctx, &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: deletes}); !errors.Is(err, want) {
			t.Errorf("%d keys: %v, want %v", keys, err, want)
		}
		<-m.writing
		cancel()
	}
}
