package kvstate

import (
	"cmp"
	"maps"
	"regexp"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// candidateKey matches the keys that package client writes for the candidates of a lock or an election. Its
// submatches are the prefix of the queue, and the ID of the lease in a key of release 985fcee3 or earlier.
var candidateKey = regexp.MustCompile(`(?s)^((?:lock|election)/.*\{.+\}.*/)(?:(00[0-9a-f]{14})|[0-9a-v]{16})$`)

// waiterFilter passes on the rows of a state that is restored or forced, without the keys of the candidates that
// wait for a lock or an election.
//
// A waiter may have got the lock after that state. Its fence is accepted as long as its key exists. If the keys
// before it came back as well, the lock would have several holders whose fenced writes all succeed.
//
// The rows may come in any order, so the filter keeps candidates and granted leases in memory until flush.
type waiterFilter struct {
	emit       emitRow
	leases     map[uint64]*logpb.Lease // without those that were made for the TTL of a key
	candidates []candidate
}

// candidate is a key that matches candidateKey.
type candidate struct {
	key, queue string
	record     *logpb.Record
	mayHaveTTL bool // in place of a granted lease; so it is before cluster version 3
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
		if len(key) > attachedPrefix && candidateKey.Match(key[attachedPrefix:]) {
			return nil // emitCandidate writes it again
		}
	case keyRecord:
		if match := candidateKey.FindSubmatch(key[1:]); match != nil {
			c := candidate{key: string(match[0]), queue: string(match[1]), record: new(logpb.Record), mayHaveTTL: match[2] == nil}
			if err := decodeRow("record", value, c.record); err != nil {
				return unreadable(err)
			}
			f.candidates = append(f.candidates, c)
			return nil
		}
	}
	return f.emit(key, value)
}

// flush passes on the oldest candidate of each queue, and the granted leases. A key without a lease is no
// candidate, and stays. The TTL of a key that is left out stays until it has ended.
func (f *waiterFilter) flush() error {
	slices.SortStableFunc(f.candidates, func(a, b candidate) int {
		return cmp.Compare(a.record.CreateRevision, b.record.CreateRevision)
	})
	held := map[string]bool{} // by queue
	for _, c := range f.candidates {
		lease := f.leases[c.record.Lease]
		queued := lease != nil || c.mayHaveTTL && c.record.Lease != 0
		if queued && held[c.queue] {
			if lease != nil {
				lease.Keys--
			}
			continue
		}
		held[c.queue] = held[c.queue] || queued
		if err := f.emitCandidate(c); err != nil {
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

func (f *waiterFilter) emitCandidate(c candidate) error {
	err := f.emit(append([]byte{keyRecord}, c.key...), encode(c.record))
	if err != nil || c.record.Lease == 0 {
		return err
	}
	return f.emit(append([]byte{keyAttached}, attachment{c.record.Lease, c.key}.bytes()...), nil)
}
