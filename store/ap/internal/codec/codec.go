// Package codec encodes what a replica of an ap group stores and sends: log entries, siblings, vectors and
// closures, and the entries of sessions. It has no state. Input from peers and clients is checked as it is
// decoded.
package codec

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/protocol/wire"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// Entry is a write in the log, local or remote.
type Entry struct {
	causal.Write
	Key     string
	Request store.Request // session and number, if the client sent them
	Expired bool          // the delete of a value whose TTL had passed
	Deps    token.Deps    // dependencies in other groups that no earlier write has brought
	Raw     []byte        // the encoding, which is logged and sent on unchanged
}

// Encode sets Raw to the encoding of the entry, a logpb.Write.
func (e *Entry) Encode() {
	deps := e.Deps.Encode()
	size := 96 + len(e.Key) + len(e.Field) + len(e.Value) + len(deps) + 24*len(e.Supersedes)
	b := appendDot(make([]byte, 0, size), e.Dot)
	b = wire.AppendFixed(b, 3, uint64(e.Stamp))
	b = wire.AppendBytes(b, 4, e.Key)
	b = wire.AppendBool(b, 5, e.Delete)
	b = wire.AppendBytes(b, 6, e.Value)
	for _, d := range e.Supersedes {
		b = appendDotField(b, 7, d)
	}
	b = wire.AppendUint(b, 8, e.Request.Session)
	b = wire.AppendUint(b, 9, e.Request.Number)
	b = wire.AppendBytes(b, 12, e.Field)
	if e.Count != nil {
		b = wire.AppendBool(b, 13, true)
		b = wire.AppendSint(b, 14, e.Count.Delta)
		var totals []byte
		for _, total := range e.Count.Totals {
			totals = protowire.AppendVarint(totals, protowire.EncodeZigZag(total))
		}
		b = wire.AppendBytes(b, 15, totals)
	}
	b = wire.AppendUint(b, 20, e.Deadline)
	b = wire.AppendBool(b, 21, e.Expired)
	e.Raw = wire.AppendBytes(b, 22, deps)
	if e.Count != nil && e.Count.Fold != nil {
		e.Raw = appendFold(e.Raw, e.Count.Fold)
	}
}

func appendFold(b []byte, f *causal.Fold) []byte {
	b, start := wire.Begin(b, 23)
	for _, d := range f.Dots {
		b = appendDotField(b, 1, d)
	}
	return wire.End(wire.AppendUint(wire.AppendSint(b, 2, f.Merged.Value), 3, f.Merged.Folds), start)
}

func foldOf(pb *logpb.Fold) *causal.Fold {
	if pb == nil {
		return nil
	}
	return &causal.Fold{Dots: dotsOf(pb.Dots), Merged: causal.Merged{Value: pb.Merged, Folds: pb.Folds}}
}

func dotsOf(pb []*logpb.Dot) (dots []causal.Dot) {
	for _, d := range pb {
		dots = append(dots, causal.Dot{Actor: causal.Actor(d.Actor), N: d.Number})
	}
	return dots
}

// maxSuperseded limits how many siblings one write may supersede. A coordinator refuses to add more
// than store.MaxFields to a key, but replicas on different sides of a partition may each have added
// that many.
const maxSuperseded = 16 * store.MaxFields

// DecodeEntry decodes the result of Encode. It returns an error for anything that a replica could
// not have written. The entry refers to raw, which must not change.
func DecodeEntry(raw []byte) (Entry, error) {
	if e, ok := decodePut(raw); ok {
		return e, nil
	}
	return decodeAnyEntry(raw)
}

// decodePut decodes the most common entry without reflection: a put without a field, a TTL or
// dependencies. It returns false for all other input.
func decodePut(raw []byte) (e Entry, ok bool) {
	r := wire.NewReader(raw)
	e.Raw, e.Dot, e.Stamp, e.Key, e.Value = raw, readDot(&r), causal.Stamp(r.Fixed(3)), r.Text(4), r.Bytes(6)
	if len(e.Value) == 0 {
		e.Value = nil
	}
	for b := r.Bytes(7); b != nil; b = r.Bytes(7) {
		dot := wire.NewReader(b)
		if e.Supersedes = append(e.Supersedes, readDot(&dot)); !dot.Done() || len(e.Supersedes) > maxSuperseded {
			return e, false
		}
	}
	e.Request = store.Request{Session: r.Uint(8), Number: r.Uint(9)}
	return e, r.Done() && e.Dot.Actor != 0 && e.Dot.N != 0 && contract.CheckKey(e.Key) == nil && contract.CheckValue(e.Value) == nil
}

func decodeAnyEntry(raw []byte) (Entry, error) {
	var w logpb.Write
	if err := proto.Unmarshal(raw, &w); err != nil {
		return Entry{}, err
	}
	e := Entry{Key: w.Key, Raw: raw, Expired: w.Expired, Request: store.Request{Session: w.Session, Number: w.Request}}
	e.Dot, e.Stamp = causal.Dot{Actor: causal.Actor(w.Actor), N: w.Number}, causal.Stamp(w.Stamp)
	e.Delete, e.Field, e.Value, e.Deadline = w.Delete, w.Field, w.Value, w.DeadlineMs
	deps, err := token.DecodeDeps(w.Deps)
	if err != nil {
		return Entry{}, fmt.Errorf("the write %s: %w", e.Dot, err)
	}
	e.Deps = deps
	if w.Count {
		e.Count = &causal.Count{Delta: w.Delta, Totals: w.Totals, Fold: foldOf(w.Fold)}
	}
	e.Supersedes = dotsOf(w.Supersedes)
	if d, err := DotOf(raw); err != nil || d != e.Dot {
		return Entry{}, fmt.Errorf("the write is named %s and %s: %w", d, e.Dot, err)
	}
	switch {
	case e.Delete && len(e.Value) > 0:
		return Entry{}, fmt.Errorf("the delete %s has a value", e.Dot)
	case e.Delete && e.Deadline > 0 || e.Expired && !e.Delete:
		return Entry{}, fmt.Errorf("the write %s adds a value that has expired, or a deadline without a value", e.Dot)
	case len(e.Supersedes) > maxSuperseded:
		return Entry{}, fmt.Errorf("the write %s supersedes %d siblings, the limit is %d", e.Dot, len(e.Supersedes), maxSuperseded)
	}
	if err := checkCount(&e, &w); err != nil {
		return Entry{}, err
	}
	if e.Field != "" {
		if err := contract.CheckField(e.Field); err != nil {
			return Entry{}, err
		}
	}
	if err := errors.Join(contract.CheckKey(e.Key), checkDeadline(e.Dot, e.Deadline)); err != nil {
		return Entry{}, err
	}
	return e, contract.CheckValue(e.Value)
}

// checkCount returns an error if the entry is not a valid write to a counter.
func checkCount(e *Entry, w *logpb.Write) error {
	wrong := func(what string) error { return fmt.Errorf("the write %s %s", e.Dot, what) }
	switch {
	case e.Count == nil && (w.Delta != 0 || len(w.Totals) > 0 || w.Fold != nil):
		return wrong("counts and does not say so")
	case e.Count == nil:
		return nil
	case len(e.Count.Totals) != len(e.Supersedes):
		return wrong("does not tell the total of each sibling it supersedes")
	case e.Field != "" || len(e.Value) > 0 || e.Delete && e.Count.Delta != 0:
		return wrong("counts and is something else, too")
	case w.Fold != nil && (e.Delete || len(w.Fold.Dots) < 2 || !slices.IsSortedFunc(e.Count.Fold.Dots, causal.Dot.Compare)):
		return wrong("has an invalid fold")
	case !e.Delete && len(e.Supersedes) > 1:
		return wrong("adds to more than one sum")
	case !e.Delete && len(e.Supersedes) == 1 && (e.Supersedes[0].Actor != e.Dot.Actor || e.Supersedes[0].N >= e.Dot.N):
		return wrong("adds to a sum that is not its actor's")
	}
	return nil
}

// NameOf decodes only the dot of an encoded entry. For a merge entry it returns the merged
// vector.
func NameOf(raw []byte, known *causal.Closures) (causal.Dot, *causal.History, error) {
	d, err := DotOf(raw)
	if err == nil {
		return d, nil, nil
	}
	var w logpb.Write
	if proto.Unmarshal(raw, &w) != nil || w.Merged == nil {
		return d, nil, err
	}
	merged, err := HistoryOf(w.Merged, known)
	return causal.Dot{}, merged, err
}

// DotOf decodes only the dot of an encoded entry.
func DotOf(raw []byte) (causal.Dot, error) {
	var d causal.Dot
	for len(raw) > 0 && (d.Actor == 0 || d.N == 0) {
		field, kind, n := protowire.ConsumeTag(raw)
		if n < 0 {
			return d, protowire.ParseError(n)
		}
		raw = raw[n:]
		switch {
		case field == 1 && kind == protowire.Fixed64Type:
			var actor uint64
			actor, n = protowire.ConsumeFixed64(raw)
			d.Actor = causal.Actor(actor)
		case field == 2 && kind == protowire.VarintType:
			d.N, n = protowire.ConsumeVarint(raw)
		default:
			n = protowire.ConsumeFieldValue(field, kind, raw)
		}
		if n < 0 {
			return d, protowire.ParseError(n)
		}
		raw = raw[n:]
	}
	if d.Actor == 0 || d.N == 0 {
		return d, errors.New("the entry has no name")
	}
	return d, nil
}

// ProtoDot converts a dot to its message.
func ProtoDot(d causal.Dot) *logpb.Dot {
	return &logpb.Dot{Actor: uint64(d.Actor), Number: d.N}
}

// AppendSiblings appends the encoding of siblings, a logpb.Siblings, to b.
func AppendSiblings(b []byte, siblings []causal.Sibling) []byte {
	size := 0
	for i := range siblings {
		size += 40 + len(siblings[i].Field) + len(siblings[i].Value)
	}
	b = slices.Grow(b, size)
	for _, s := range siblings {
		var start, sum int
		b, start = wire.Begin(b, 1)
		b = appendDot(b, s.Dot)
		b = wire.AppendFixed(b, 3, uint64(s.Stamp))
		b = wire.AppendBytes(b, 4, s.Value)
		b = wire.AppendBytes(b, 8, s.Field)
		if s.Sum != nil {
			b, sum = wire.Begin(b, 9)
			b = wire.AppendSint(b, 1, s.Sum.Total)
			b = wire.AppendUint(b, 2, s.Sum.Base)
			b = wire.AppendSint(b, 3, s.Sum.Off)
			b = appendDotField(b, 4, s.Sum.By)
			b = wire.AppendSint(b, 5, s.Sum.Merged.Value)
			b = wire.End(wire.AppendUint(b, 6, s.Sum.Merged.Folds), sum)
		}
		b = wire.AppendUint(b, 20, s.Deadline)
		b = wire.End(b, start)
	}
	return b
}

// ProtoSiblings converts siblings to their messages.
func ProtoSiblings(siblings []causal.Sibling) []*logpb.Sibling {
	pb := make([]*logpb.Sibling, len(siblings))
	for i, s := range siblings {
		pb[i] = &logpb.Sibling{Actor: uint64(s.Dot.Actor), Number: s.Dot.N, Stamp: uint64(s.Stamp), Field: s.Field, Value: s.Value, DeadlineMs: s.Deadline}
		if s.Sum != nil {
			pb[i].Sum = &logpb.Sum{
				Total: s.Sum.Total, Base: s.Sum.Base, Off: s.Sum.Off, By: ProtoDot(s.Sum.By), Merged: s.Sum.Merged.Value, Folds: s.Sum.Merged.Folds,
			}
		}
	}
	return pb
}

// DecodeSiblings decodes the result of AppendSiblings. The siblings do not refer to b.
func DecodeSiblings(b []byte) ([]causal.Sibling, error) {
	if only, ok := PeekSibling(b); ok {
		only.Value = bytes.Clone(only.Value)
		return []causal.Sibling{only}, nil
	}
	if siblings, ok := decodeValues(b); ok {
		return siblings, nil
	}
	return decodeAnySiblings(b)
}

// decodeValues decodes siblings without reflection, which would copy each value twice. It returns false for those of a
// counter, and for unusual input.
func decodeValues(b []byte) ([]causal.Sibling, bool) {
	row := wire.NewReader(b)
	siblings := make([]causal.Sibling, row.Count(1))
	for i := range siblings {
		r := wire.NewReader(row.Bytes(1))
		siblings[i] = causal.Sibling{
			Dot: readDot(&r), Stamp: causal.Stamp(r.Fixed(3)), Value: append([]byte{}, r.Bytes(4)...), Field: r.Text(8), Deadline: r.Uint(20),
		}
		if !r.Done() || siblings[i].Deadline > maxDeadline {
			return nil, false
		}
	}
	return siblings, row.Done()
}

// DecodeNames is DecodeSiblings for a caller that needs no value. It copies none if there is one sibling.
func DecodeNames(b []byte) ([]causal.Sibling, error) {
	row := wire.NewReader(b)
	r := wire.NewReader(row.Bytes(1))
	only := causal.Sibling{Dot: readDot(&r), Stamp: causal.Stamp(r.Fixed(3))}
	r.Bytes(4)
	only.Deadline = r.Uint(20)
	if row.Done() && r.Done() && only.Dot.N != 0 && only.Deadline <= maxDeadline {
		return []causal.Sibling{only}, nil
	}
	return DecodeSiblings(b)
}

// PeekSibling decodes the row of a key that has one value without a field or a TTL, as most keys do. It
// returns false for other rows. The value refers to b.
func PeekSibling(b []byte) (causal.Sibling, bool) {
	row := wire.NewReader(b)
	r := wire.NewReader(row.Bytes(1))
	only := causal.Sibling{Dot: readDot(&r), Stamp: causal.Stamp(r.Fixed(3)), Value: r.Bytes(4)}
	return only, row.Done() && r.Done() && only.Value != nil
}

func decodeAnySiblings(b []byte) ([]causal.Sibling, error) {
	var row logpb.Siblings
	if err := proto.Unmarshal(b, &row); err != nil {
		return nil, Corrupt("the siblings of a key", err)
	}
	siblings, err := SiblingsOf(row.Siblings)
	if err != nil {
		return nil, Corrupt("the siblings of a key", err)
	}
	return siblings, nil
}

// SiblingsOf is the inverse of ProtoSiblings. It copies the values.
func SiblingsOf(pb []*logpb.Sibling) ([]causal.Sibling, error) {
	siblings := make([]causal.Sibling, len(pb))
	for i, s := range pb {
		siblings[i] = causal.Sibling{
			Dot:   causal.Dot{Actor: causal.Actor(s.Actor), N: s.Number},
			Stamp: causal.Stamp(s.Stamp),
			Field: s.Field,
			Value: append([]byte{}, s.Value...), Deadline: s.DeadlineMs,
		}
		if err := checkDeadline(siblings[i].Dot, s.DeadlineMs); err != nil {
			return nil, err
		}
		if sum := s.Sum; sum != nil {
			by := causal.Dot{Actor: causal.Actor(sum.By.GetActor()), N: sum.By.GetNumber()}
			siblings[i].Sum = &causal.Sum{Total: sum.Total, Base: sum.Base, Off: sum.Off, By: by, Merged: causal.Merged{Value: sum.Merged, Folds: sum.Folds}}
		}
	}
	return siblings, nil
}

// Corrupt returns the error for a stored row that cannot be decoded.
func Corrupt(what string, cause error) error {
	return &store.Error{Code: store.Corrupt, Msg: what + " does not read as it was written", Cause: cause}
}

// appendDot appends the first fields of a dot, a write or a sibling.
func appendDot(b []byte, d causal.Dot) []byte {
	return wire.AppendUint(wire.AppendFixed(b, 1, uint64(d.Actor)), 2, d.N)
}

// readDot reads the fields that appendDot has written.
func readDot(r *wire.Reader) causal.Dot {
	return causal.Dot{Actor: causal.Actor(r.Fixed(1)), N: r.Uint(2)}
}

func appendDotField(b []byte, f wire.Field, d causal.Dot) []byte {
	b, start := wire.Begin(b, f)
	return wire.End(appendDot(b, d), start)
}

// maxDeadline limits the deadlines that are accepted from peers, so that sums do not overflow.
const maxDeadline = 1 << 53

func checkDeadline(d causal.Dot, deadline uint64) error {
	if deadline > maxDeadline {
		return fmt.Errorf("the deadline %d of %s is too far", deadline, d)
	}
	return nil
}

// Unreadable converts an error from reading a view into a store error.
func Unreadable(err error) error {
	if err == nil {
		return nil
	}
	if e := store.AsError(err); e.Code != store.Unknown {
		return e
	}
	return &store.Error{Code: store.Unavailable, Msg: "the storage cannot be read", Cause: err}
}

// GarbageError reports data that a correct peer would not have sent.
type GarbageError struct{ Cause error }

func (e GarbageError) Error() string { return "not a frame of the protocol: " + e.Cause.Error() }

func (e GarbageError) Unwrap() error { return e.Cause }

// Garbage formats a GarbageError.
func Garbage(format string, args ...any) error { return GarbageError{fmt.Errorf(format, args...)} }
