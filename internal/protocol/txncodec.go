package protocol

import (
	"bytes"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
	"github.com/dialkv/dialkv/store"
)

// This file has the parts of the plainCodecs of writes that concern transactions.

// txnSize returns an upper bound of the encoded size of a transaction, or false if it is not plain.
func txnSize(t *kvpb.Txn) (size int, plain bool) {
	for _, c := range t.If {
		if hasUnknown(c) || !utf8.ValidString(c.Key) {
			return 0, false
		}
		size += itemOverhead + len(c.Key) + len(c.Value)
	}
	for _, steps := range [...][]*kvpb.Step{t.Then, t.Else} {
		for _, s := range steps {
			if hasUnknown(s) || !utf8.ValidString(s.Key) {
				return 0, false
			}
			size += itemOverhead + len(s.Key) + len(s.Value)
		}
	}
	return size, !hasUnknown(t)
}

func appendTxn(b []byte, f wire.Field, t *kvpb.Txn) []byte {
	b, start := wire.Begin(b, f)
	for _, c := range t.If {
		b = appendCompare(b, 1, c)
	}
	for _, s := range t.Then {
		b = appendStep(b, 2, s)
	}
	for _, s := range t.Else {
		b = appendStep(b, 3, s)
	}
	return wire.End(b, start)
}

func parseTxn(b []byte, t *kvpb.Txn) bool {
	r := wire.NewReader(b)
	t.If = wire.Messages(&r, 1, parseCompare)
	t.Then = wire.Messages(&r, 2, parseStep)
	t.Else = wire.Messages(&r, 3, parseStep)
	return r.Done()
}

func appendCompare(b []byte, f wire.Field, c *kvpb.Compare) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendBytes(b, 1, c.Key)
	b = wire.AppendUint(b, 2, uint64(c.Target))
	b = wire.AppendUint(b, 3, uint64(c.Relation))
	if c.Value != nil { // the field is optional, so an empty value differs from none
		b = wire.AppendElement(b, 4, c.Value)
	}
	b = wire.AppendUint(b, 5, c.Number)
	return wire.End(b, start)
}

func parseCompare(b []byte, c *kvpb.Compare) bool {
	r := wire.NewReader(b)
	c.Key = r.Text(1)
	c.Target = kvpb.Compare_Target(r.Uint(2))
	c.Relation = kvpb.Compare_Relation(r.Uint(3))
	c.Value = bytes.Clone(r.Bytes(4))
	c.Number = r.Uint(5)
	return r.Done()
}

func appendStep(b []byte, f wire.Field, s *kvpb.Step) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendUint(b, 1, uint64(s.Op))
	b = wire.AppendBytes(b, 2, s.Key)
	b = wire.AppendBytes(b, 3, s.Value)
	b = wire.AppendSint(b, 4, s.Delta)
	b = wire.AppendUint(b, 5, s.Lease)
	b = wire.AppendUint(b, 6, uint64(s.TtlNs))
	b = wire.AppendBool(b, 7, s.KeepTtl)
	return wire.End(b, start)
}

func parseStep(b []byte, s *kvpb.Step) bool {
	r := wire.NewReader(b)
	s.Op = kvpb.Op(r.Uint(1))
	s.Key = r.Text(2)
	s.Value = r.Copy(3)
	s.Delta = r.Sint(4)
	s.Lease = r.Uint(5)
	s.TtlNs = int64(r.Uint(6))
	s.KeepTtl = r.Bool(7)
	return r.Done()
}

func appendStepResults(b []byte, f wire.Field, steps []store.StepResult) []byte {
	for i := range steps {
		s := &steps[i]
		var start int
		b, start = wire.Begin(b, f)
		b = wire.AppendBool(b, 1, s.Found)
		b = wire.AppendBytes(b, 2, s.Value)
		b = wire.AppendUint(b, 3, s.Revision)
		b = wire.AppendUint(b, 4, s.Replaced)
		b = wire.AppendUint(b, 5, uint64(s.Remaining))
		b = wire.End(b, start)
	}
	return b
}

// parseStepResults reads the results of the steps of an answer, and returns false if one is not plain.
func parseStepResults(answer *wire.Reader, f wire.Field) ([]store.StepResult, bool) {
	count := answer.Count(f)
	if count == 0 {
		return nil, true
	}
	steps := make([]store.StepResult, count)
	for i := range steps {
		r := wire.NewReader(answer.Bytes(f))
		steps[i] = store.StepResult{
			Found: r.Bool(1), Value: r.Copy(2), Revision: r.Uint(3), Replaced: r.Uint(4), Remaining: time.Duration(r.Uint(5)),
		}
		if !r.Done() {
			return nil, false
		}
	}
	return steps, true
}
