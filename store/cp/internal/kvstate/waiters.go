package kvstate

import (
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// waiterFilter passes on the rows of a state that is restored or forced, without the keys of the candidates that
// wait for a lock or an election: see backup.SplitWaiters.
//
// The rows may come in any order, so the filter keeps queue keys and granted leases in memory until flush.
type waiterFilter struct {
	emit   emitRow
	leases map[uint64]*logpb.Lease // without those that were made for the TTL of a key
	queued []backup.QueueKey
}

func newWaiterFilter(emit emitRow) *waiterFilter {
	return &waiterFilter{emit: emit, leases: map[uint64]*logpb.Lease{}}
}

// add passes on a row, or keeps it for flush. It returns Corrupt if it cannot decode the row.
func (f *waiterFilter) add(key, value []byte) error {
	const attachedPrefix = 1 + 8 // the kind and the lease
	switch key[0] {
	case keyLease:
		l := new(logpb.Lease)
		if err := decodeRow("lease", value, l); err != nil {
			return unreadable(err)
		}
		if !l.Own {
			f.leases[l.Id] = l
			return nil
		}
	case keyAttached:
		if len(key) > attachedPrefix && backup.IsQueueKey(key[attachedPrefix:]) {
			return nil // emitQueued writes it again
		}
	case keyRecord:
		if backup.IsQueueKey(key[1:]) {
			k := backup.QueueKey{Key: string(key[1:]), Record: new(logpb.Record)}
			if err := decodeRow("record", value, k.Record); err != nil {
				return unreadable(err)
			}
			f.queued = append(f.queued, k)
			return nil
		}
	}
	return f.emit(key, value)
}

// flush passes on the queue keys that are no waiters, and the granted leases. The lease of a waiter stays until it
// has ended.
func (f *waiterFilter) flush() error {
	for i, k := range f.queued {
		f.queued[i].Granted = f.leases[k.Record.Lease] != nil
	}
	kept, waiters := backup.SplitWaiters(f.queued)
	for _, k := range waiters {
		if k.Granted {
			f.leases[k.Record.Lease].Keys--
		}
	}
	for _, k := range kept {
		if err := f.emitQueued(k); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.leases)) {
		if err := f.emit(append([]byte{keyLease}, numberKey(id)...), encode(f.leases[id])); err != nil {
			return err
		}
	}
	return nil
}

func (f *waiterFilter) emitQueued(k backup.QueueKey) error {
	err := f.emit(append([]byte{keyRecord}, k.Key...), encode(k.Record))
	if err != nil || k.Record.Lease == 0 {
		return err
	}
	return f.emit(append([]byte{keyAttached}, attachment{k.Record.Lease, k.Key}.bytes()...), nil)
}
