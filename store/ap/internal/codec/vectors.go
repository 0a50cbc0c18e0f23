package codec

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// ProtoVector converts a vector to its message.
func ProtoVector(v causal.Vector) *logpb.Vector {
	pb := &logpb.Vector{}
	for _, d := range v.Dots() {
		pb.Actors = append(pb.Actors, uint64(d.Actor))
		pb.Numbers = append(pb.Numbers, d.N)
	}
	return pb
}

// maxActors limits the vectors that are accepted from peers. Actors that a closure number stands for do not count.
const maxActors = 1 << 16

// VectorOf is the inverse of ProtoVector. It returns an error for a message that is not a vector.
func VectorOf(pb *logpb.Vector) (causal.Vector, error) {
	actors, numbers := pb.GetActors(), pb.GetNumbers()
	if len(actors) != len(numbers) || len(actors) > maxActors {
		return nil, fmt.Errorf("a vector has %d actors and %d numbers, the limit is %d", len(actors), len(numbers), maxActors)
	}
	v := make(causal.Vector, len(actors))
	for i, a := range actors {
		if a == 0 || numbers[i] == 0 || numbers[i] == math.MaxUint64 || i > 0 && actors[i-1] >= a {
			return nil, fmt.Errorf("a vector is out of order at actor %s", causal.Actor(a))
		}
		v[causal.Actor(a)] = numbers[i]
	}
	return v, nil
}

// ProtoHistory converts a history to a message for a reader that knows these closures.
func ProtoHistory(h *causal.History, known *causal.Closures) *logpb.Vector {
	short := Shortened(h, known)
	pb := ProtoVector(short.Vector)
	pb.Closed = short.Closed
	return pb
}

// ErrUnknownClosure means that a vector names a closure that the replica has not learned.
var ErrUnknownClosure = errors.New("a vector names a closure that this replica has not learned")

// HistoryOf is the inverse of ProtoHistory. Rows of cluster versions 1 to 4 name all actors and no closure.
func HistoryOf(pb *logpb.Vector, known *causal.Closures) (*causal.History, error) {
	v, err := VectorOf(pb)
	if err != nil {
		return nil, err
	}
	base, ok := known.Find(pb.GetClosed())
	if !ok {
		return nil, fmt.Errorf("%w: %d", ErrUnknownClosure, pb.GetClosed())
	}
	return causal.NewHistory(base, v).Rebase(known), nil
}

// MaxClosed is the largest number of actors in one closure.
const MaxClosed = 1024

// EncodeClosure encodes a closure, with the number of its predecessor.
func EncodeClosure(c causal.Closure, after uint64) ([]byte, error) {
	pb := &logpb.Closure{After: after, Provisional: uint64(c.Provisional), Dropped: uint32(c.Dropped)}
	for _, a := range slices.Sorted(maps.Keys(c.Ends)) {
		pb.Actors, pb.Ends = append(pb.Actors, uint64(a)), append(pb.Ends, c.Ends[a])
	}
	return proto.Marshal(pb)
}

// DecodeClosure decodes the result of EncodeClosure.
func DecodeClosure(b []byte) (c causal.Closure, after uint64, err error) {
	var pb logpb.Closure
	if err := proto.Unmarshal(b, &pb); err != nil {
		return c, 0, Corrupt("a closure", err)
	}
	if len(pb.Actors) != len(pb.Ends) || len(pb.Actors) == 0 && pb.Dropped == 0 || len(pb.Actors) > MaxClosed {
		return c, 0, Corrupt("a closure", fmt.Errorf("it has %d actors and %d numbers, the limit is %d", len(pb.Actors), len(pb.Ends), MaxClosed))
	}
	if pb.Provisional != 0 && !token.IsOrigin(pb.Provisional) || pb.Dropped > math.MaxInt32 {
		return c, 0, Corrupt("a closure", fmt.Errorf("it has the marker %x and drops %d others", pb.Provisional, pb.Dropped))
	}
	ends := make(causal.Vector, len(pb.Actors))
	for i, a := range pb.Actors {
		if a == 0 || i > 0 && pb.Actors[i-1] >= a {
			return c, 0, Corrupt("a closure", fmt.Errorf("it is out of order at actor %s", causal.Actor(a)))
		}
		ends[causal.Actor(a)] = pb.Ends[i]
	}
	return causal.Closure{Ends: ends, Provisional: causal.Actor(pb.Provisional), Dropped: int(pb.Dropped)}, pb.After, nil
}
