package client

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/store"
)

// SetTTL makes a key expire after ttl, and never earlier. It replaces the TTL or the lease that the key
// had, and keeps its value. An absent key is no error: Result.Found is false, and nothing changes. SetTTL
// takes conditions and Fenced. cp only.
//
// The change is a write: the key gets a new revision and version, and watches see a put of the same value.
// It is Unsupported at cluster version 1.
func (k *Keyspace) SetTTL(ctx context.Context, key string, ttl time.Duration, opts ...Option) (Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.SetTTL, Key: key, TTL: ttl}, opts...)
	return resultOf(r), err
}

// RemoveTTL removes the TTL or the lease of a key, so that the key stays. If the key has neither or is
// absent, nothing changes, and Result.Replaced is 0. Otherwise it is a write like SetTTL. cp only.
func (k *Keyspace) RemoveTTL(ctx context.Context, key string, opts ...Option) (Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.RemoveTTL, Key: key}, opts...)
	return resultOf(r), err
}

// SetTTLStep is SetTTL as a step of a transaction. A put or an increment takes its TTL in store.Step.
func SetTTLStep(key string, ttl time.Duration) store.Step {
	return store.Step{Op: store.SetTTL, Key: key, TTL: ttl}
}

// RemoveTTLStep is RemoveTTL as a step of a transaction.
func RemoveTTLStep(key string) store.Step { return store.Step{Op: store.RemoveTTL, Key: key} }

// HasTTL holds if the key has a TTL or a lease.
func HasTTL(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetLease, Relation: store.NotEqual}
}

// NoTTL holds if the key has neither a TTL nor a lease, or is absent.
func NoTTL(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetLease, Relation: store.Equal}
}

// TTL returns how long the key had left when it was read: at least a millisecond, or 0 if it does not
// expire or is absent. On ap that is the time of its longest-lived value. See Remaining.
func (i Item) TTL() time.Duration {
	if len(i.Remaining) == 0 || slices.Contains(i.Remaining, 0) {
		return 0
	}
	return slices.Max(i.Remaining)
}
