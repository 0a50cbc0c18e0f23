// Package logcodec encodes and decodes, without reflection, the messages of logpb that every put and transaction needs.
// It leaves unusual messages to package proto. The bytes are the same.
package logcodec

import (
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
)

// These say where the messages have the values of keys.
var (
	BatchValues  = engine.Fields{2: {3: nil, 14: {2: {3: nil}, 3: {3: nil}}}} // of commands, and of the steps of their transactions
	RecordValues = engine.Fields{1: nil}
	ChangeValues = engine.Fields{1: {4: nil}}
)

// Append appends the encoding of m to b. It may drop unknown fields of batches, records, changes and answers.
// The strings of m must be UTF-8.
func Append(b []byte, m proto.Message) []byte {
	switch m := m.(type) {
	case *logpb.Batch:
		return appendBatch(b, m)
	case *logpb.Record:
		return appendRecord(b, m)
	case *logpb.Change:
		return appendChange(b, m)
	case *logpb.Answers:
		for _, a := range m.Answers {
			b = appendAnswer(b, 1, a)
		}
		return b
	}
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
	if err != nil {
		panic(err)
	}
	return b
}

func appendRecord(b []byte, m *logpb.Record) []byte {
	b = wire.AppendBytes(b, 1, m.Value)
	b = wire.AppendUint(b, 2, m.CreateRevision)
	b = wire.AppendUint(b, 3, m.ModifyRevision)
	b = wire.AppendUint(b, 4, m.Version)
	return wire.AppendUint(b, 5, m.Lease)
}

func appendChange(b []byte, m *logpb.Change) []byte {
	for _, e := range m.Events {
		var start int
		b, start = wire.Begin(b, 1)
		b = wire.AppendBytes(b, 1, e.Key)
		b = wire.AppendBool(b, 2, e.Deleted)
		b = wire.AppendBool(b, 3, e.Expired)
		b = wire.AppendBytes(b, 4, e.Value)
		b = wire.AppendUint(b, 5, e.Replaced)
		b = wire.AppendUint(b, 6, e.Version)
		b = wire.AppendUint(b, 7, e.Lease)
		b = wire.AppendBool(b, 15, e.Prefix)
		b = wire.End(b, start)
	}
	b = wire.AppendUint(b, 2, uint64(m.LeaderMs))
	return wire.AppendUint(b, 3, m.Total)
}

func appendAnswer(b []byte, f wire.Field, m *logpb.Answer) []byte {
	b, start := wire.Begin(b, f)
	if m.Code != "" || m.Msg != "" || m.Reason != "" || m.PostponedWork != 0 {
		return wire.End(Append(b, m), start)
	}
	b = wire.AppendUint(b, 1, m.Number)
	b = wire.AppendUint(b, 3, m.Revision)
	b = wire.AppendUint(b, 4, m.Replaced)
	b = wire.AppendBool(b, 5, m.Found)
	b = wire.AppendBytes(b, 6, m.Value)
	b = wire.AppendUint(b, 8, m.Lease)
	b = wire.AppendUint(b, 9, uint64(m.TtlMs))
	b = wire.AppendBool(b, 10, m.Held)
	for _, s := range m.Steps {
		b = appendStepAnswer(b, 11, s)
	}
	b = wire.AppendUint(b, 12, m.Epoch)
	b = wire.AppendUint(b, 13, m.Deleted)
	b = wire.AppendBool(b, 14, m.More)
	return wire.End(b, start)
}

func appendStepAnswer(b []byte, f wire.Field, m *logpb.StepAnswer) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendBool(b, 1, m.Found)
	b = wire.AppendBytes(b, 2, m.Value)
	b = wire.AppendUint(b, 3, m.Revision)
	b = wire.AppendUint(b, 4, m.Replaced)
	b = wire.AppendUint(b, 5, m.Lease)
	b = wire.AppendUint(b, 6, uint64(m.RemainingMs))
	return wire.End(b, start)
}

// ParseRecord replaces m by the record in b. The value is copied.
func ParseRecord(b []byte, m *logpb.Record) error {
	err := PeekRecord(b, m)
	m.Value = append([]byte(nil), m.Value...)
	return err
}

// PeekRecord replaces m by the record in b. The value may refer to b.
func PeekRecord(b []byte, m *logpb.Record) error {
	r := wire.NewReader(b)
	*m = logpb.Record{Value: r.Bytes(1), CreateRevision: r.Uint(2), ModifyRevision: r.Uint(3), Version: r.Uint(4), Lease: r.Uint(5)}
	if r.Done() {
		return nil
	}
	return proto.Unmarshal(b, m)
}

// MayChange reports whether the encoded logpb.Change in b may have an event for a wanted key. It reads no value.
func MayChange(b []byte, wanted func(key string) bool) bool {
	r := wire.NewReader(b)
	for encoded := r.Bytes(1); encoded != nil; encoded = r.Bytes(1) {
		event := wire.NewReader(encoded)
		key := event.Text(1)
		event.Bool(2)
		event.Bool(3)
		event.Bytes(4)
		event.Uint(5)
		event.Uint(6)
		event.Uint(7)
		if !event.Done() || wanted(key) { // the event of a prefix has another field
			return true
		}
	}
	r.Uint(2)
	r.Uint(3)
	return !r.Done()
}
