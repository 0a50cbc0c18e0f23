package ap

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

// Replicas with equal vectors hold equal data, because the state of a key is a function of the
// applied writes. Digests verify this on request. They detect bugs and disks that return wrong
// data, and repair nothing.

// Buckets is the number of parts in which the keys are compared. The bucket of a key is the first
// byte of its hash.
const Buckets = 256

// Limits for BucketKeys: the number of keys in a bucket, and their total length.
const (
	maxBucketKeys  = 4096
	maxBucketBytes = 1 << 20
)

// Digests are the digests of all keys in one view.
type Digests struct {
	Entry  store.Entry // the vector of the view; only digests with equal vectors are comparable
	Vector string      // Entry in readable form
	Rows   [Buckets]uint64
	Sums   [Buckets]uint64 // sums of the digests of the keys in each bucket
	// Unreadable is the number of rows that cannot be decoded.
	Unreadable uint64
}

// KeyDigest is the digest of one key.
type KeyDigest struct {
	Key        string
	Sum        uint64
	Unreadable bool // the row cannot be decoded
}

// Digests reads all rows of a view that covers after.
func (r *Replica) Digests(ctx context.Context, after store.Entry) (Digests, error) {
	d := Digests{}
	err := r.scrub(ctx, after, func(bucket int, key KeyDigest) bool {
		d.Rows[bucket]++
		d.Sums[bucket] += key.Sum
		if key.Unreadable {
			d.Unreadable++
		}
		return true
	}, func(v *state.View) { d.Entry, d.Vector = v.Entry(), v.Text() })
	return d, err
}

// BucketKeys returns the digests of the keys in one bucket, in key order, and the vector of the
// view. It returns TooLarge if the bucket has too many keys.
func (r *Replica) BucketKeys(ctx context.Context, after store.Entry, bucket int) (store.Entry, []KeyDigest, error) {
	if bucket < 0 || bucket >= Buckets {
		return nil, nil, r.fault(store.Invalid, "scrub", fmt.Sprintf("the bucket %d is not one of 0 to %d", bucket, Buckets-1), "")
	}
	var keys []KeyDigest
	var entry store.Entry
	size := 0
	err := r.scrub(ctx, after, func(in int, key KeyDigest) bool {
		if in == bucket {
			keys, size = append(keys, key), size+len(key.Key)
		}
		return len(keys) <= maxBucketKeys && size <= maxBucketBytes
	}, func(v *state.View) { entry = v.Entry() })
	if err == nil && (len(keys) > maxBucketKeys || size > maxBucketBytes) {
		err = r.fault(store.TooLarge, "scrub", fmt.Sprintf("the bucket has more than %d keys or %d bytes of keys", maxBucketKeys, maxBucketBytes), "")
	}
	return entry, keys, err
}

// scrub calls visit for the keys of a view, until visit returns false.
func (r *Replica) scrub(
	ctx context.Context, after store.Entry, visit func(bucket int, key KeyDigest) bool, of func(*state.View),
) error {
	need, err := codec.DecodeNeed(after)
	if err == nil {
		err = r.tracker.CheckServing()
	}
	if err == nil {
		_, err = r.await(ctx, "scrub", need)
	}
	if err != nil {
		return r.annotate("scrub", err)
	}
	v, _, err := r.views.Acquire()
	if err != nil {
		return r.annotate("scrub", err)
	}
	defer r.views.Release(v)
	of(v)
	var failed error
	seen := 0
	for key, value := range v.Rows(scan.Range{})(&failed) {
		if seen++; seen%scan.Stride == 0 && ctx.Err() != nil {
			return r.annotate("scrub", contract.Expired(ctx, "all rows to be read"))
		}
		d, there := digest(key, value)
		if there && !visit(bucketOf(key), d) {
			break
		}
	}
	return r.annotate("scrub", codec.Unreadable(failed))
}

func bucketOf(key []byte) int {
	sum := sha256.Sum256(key)
	return int(sum[0])
}

// digest returns the digest of a key's visible value. It does not use the row itself, because the
// remains of deletes in a counter may differ between replicas. A key that has only such remains
// does not count as present. For a row that cannot be decoded, it uses the raw bytes.
func digest(key, row []byte) (d KeyDigest, there bool) {
	d.Key = string(key)
	siblings, err := codec.DecodeSiblings(row)
	if err != nil {
		d.Unreadable, d.Sum = true, sum64(key, row)
		return d, true
	}
	siblings = causal.Alive(siblings)
	var all bytes.Buffer
	for _, s := range siblings {
		for _, n := range []uint64{uint64(s.Dot.Actor), s.Dot.N, uint64(s.Stamp), s.Deadline} {
			all.Write(binary.BigEndian.AppendUint64(nil, n))
		}
		value := s.Value
		if s.Sum != nil {
			value = []byte(s.Sum.Value().String())
		}
		for _, part := range [][]byte{[]byte(s.Field), value} {
			all.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
			all.Write(part)
		}
	}
	d.Sum = sum64(key, all.Bytes())
	return d, len(siblings) > 0
}

func sum64(key, what []byte) uint64 {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(key))))
	h.Write(key)
	h.Write(what)
	return binary.BigEndian.Uint64(h.Sum(nil))
}
