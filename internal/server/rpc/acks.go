package rpc

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

const (
	maxAcks    = 1 << 14 // writes that a node remembers, in about 1 MiB
	ackBuckets = 1 << 10
	maxListed  = 1024 // writes of one key that a request examines
)

// ackLog remembers when this node acknowledged its latest writes. Clients need that to tell a stale read from one
// that was concurrent with a write. Times count from the start of the server. The zero value is empty, and it is
// safe for concurrent use.
type ackLog struct {
	mu        sync.Mutex
	ring      []ack              // writes are numbered from 1, and write n has the index (n-1) % maxAcks
	last      uint64             // the number of the latest write
	heads     [ackBuckets]uint64 // the latest write of each bucket of keys
	forgotten time.Duration      // the last time at which an evicted write was seen in progress
}

// ack is a write of one key.
type ack struct {
	key      uint64        // see hashOfKey
	previous uint64        // the previous write of the same bucket, or 0
	ended    time.Duration // or unfinished
	position store.Entry   // its last component is the revision or the dot; nil unless the key was changed
}

// unfinished is the end of a write that is in progress, or whose outcome is unknown.
const unfinished time.Duration = -1

// anyKey is the key under which a change of a range is logged. No real key is empty.
const anyKey = ""

func hashOfKey(group store.GroupID, key string) uint64 {
	return xxhash.Sum64String(key) + group.Keyspace
}

// writtenKeys yields each key whose value a command may change, and whether it did according to the result.
func writtenKeys(c *store.Command, r *store.Result) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		visit := func(op store.Op, key string, ran, found bool) bool {
			return !contract.Has(op, contract.OpChangesValue) || yield(key, ran && (found || op != store.Delete))
		}
		switch {
		case contract.Has(c.Op, contract.OpChangesRange):
			yield(anyKey, false)
		case c.Txn == nil:
			visit(c.Op, c.Key, true, r.Found)
		default:
			for branch, steps := range [][]store.Step{c.Txn.Then, c.Txn.Else} {
				for i, s := range steps {
					ran := r.Held == (branch == 0) && i < len(r.Steps)
					if !visit(s.Op, s.Key, ran, ran && r.Steps[i].Found) {
						return
					}
				}
			}
		}
	}
}

// at returns write n, or nil if there is none or it was evicted. The caller holds mu.
func (l *ackLog) at(n uint64) *ack {
	if n == 0 || l.last-n >= maxAcks {
		return nil
	}
	return &l.ring[(n-1)%maxAcks]
}

// begin logs the writes of a command as unfinished, and returns the number of the first one.
func (l *ackLog) begin(group store.GroupID, c *store.Command, now time.Duration) (first uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first = l.last + 1
	for key := range writtenKeys(c, &store.Result{}) {
		if l.last++; len(l.ring) < maxAcks {
			l.ring = append(l.ring, ack{})
		}
		slot, hash := l.at(l.last), hashOfKey(group, key)
		l.forgotten = max(l.forgotten, slot.endOr(now))
		*slot = ack{key: hash, previous: l.heads[hash%ackBuckets], ended: unfinished}
		l.heads[hash%ackBuckets] = l.last
	}
	return first
}

// endOr returns the end of the write, or now if it is unfinished.
func (a *ack) endOr(now time.Duration) time.Duration {
	if a.ended == unfinished {
		return now
	}
	return a.ended
}

// end logs the outcome of the command for which begin has returned n. The context of the result must not be sealed yet.
func (l *ackLog) end(n uint64, c *store.Command, r *store.Result, err error, now time.Duration) {
	if store.OutcomeOf(err) == store.Unclear {
		return
	}
	position := r.Entry
	if r.Context != nil { // on ap the entry may cover more than this write
		position = r.Context
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, changed := range writtenKeys(c, r) {
		if a := l.at(n); a == nil {
			l.forgotten = max(l.forgotten, now)
		} else if a.ended = now; changed && err == nil {
			a.position = position
		}
		n++
	}
}

// of returns the acknowledged changes of a key, the latest first, and the last time at which a write of the key may
// have been in progress.
func (l *ackLog) of(group store.GroupID, key string, now time.Duration) (acks []ack, busy time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	busy = l.forgotten
	for _, hash := range []uint64{hashOfKey(group, key), hashOfKey(group, anyKey)} {
		for a := l.at(l.heads[hash%ackBuckets]); a != nil; a = l.at(a.previous) {
			if a.key != hash {
				continue
			}
			if busy = max(busy, a.endOr(now)); a.position != nil && len(acks) < maxListed {
				acks = append(acks, *a)
			}
		}
	}
	return acks, busy
}

// MissedWrites is admitted, authorized and counted as an eventual read of the key.
func (s *kv) MissedWrites(ctx context.Context, r *kvpb.MissedWritesRequest) (*kvpb.MissedWritesResponse, error) {
	if _, err := token.DecodeEntry(r.GetEntry()); err != nil {
		return nil, err
	}
	ctx, cancel := protocol.ToAnswer(ctx)
	defer cancel()
	var current protocol.ReadAnswer
	s.read(ctx, &kvpb.ReadRequest{
		Cluster: r.GetCluster(), Keyspace: r.GetKeyspace(), KeyspaceId: r.GetKeyspaceId(), Shard: r.GetShard(),
		Key: r.GetKey(), Level: store.Eventual.String(),
	}, nil, &current)
	if current.Error != nil {
		return nil, protocol.FromError(current.Error)
	}
	now := time.Since(s.began)
	acks, busy := s.acks.of(current.Group, r.GetKey(), now)
	response := &kvpb.MissedWritesResponse{Entry: current.Entry, Digest: protocol.DigestOfValues(current.Items), QuietNs: int64(now - busy)}
	for _, a := range acks {
		components, err := token.DecodeEntry(a.position)
		if err != nil || len(components) == 0 {
			continue
		}
		switch write := token.EncodeEntry(components[len(components)-1:]); {
		case token.Covers(r.GetEntry(), write):
			response.SeenNs = new(int64(now - a.ended))
			return response, nil
		case token.Covers(current.Entry, write): // otherwise it may precede a restore, or entries no longer name its actor
			response.MissedNs = append(response.MissedNs, int64(now-a.ended))
		}
	}
	return response, nil
}
