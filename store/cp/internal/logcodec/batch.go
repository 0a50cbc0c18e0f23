package logcodec

import (
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
)

func appendBatch(b []byte, m *logpb.Batch) []byte {
	b = wire.AppendUint(b, 1, uint64(m.Version))
	for _, c := range m.Commands {
		b = appendCommand(b, 2, c)
	}
	b = wire.AppendUint(b, 3, uint64(m.LeaderMs))
	b = wire.AppendUint(b, 4, uint64(m.ElapsedMs))
	b = wire.AppendUint(b, 5, m.Term)
	return wire.AppendUint(b, 6, m.Budget)
}

// ParseBatch replaces m by the batch in b. Values may refer to b.
func ParseBatch(b []byte, m *logpb.Batch) error {
	r := wire.NewReader(b)
	*m = logpb.Batch{
		Version: uint32(r.Uint(1)), Commands: wire.Messages(&r, 2, parseCommand),
		LeaderMs: int64(r.Uint(3)), ElapsedMs: int64(r.Uint(4)), Term: r.Uint(5), Budget: r.Uint(6),
	}
	if r.Done() {
		return nil
	}
	return proto.Unmarshal(b, m)
}

// isRare reports whether a command has a field that appendCommand and parseCommand leave to package proto.
func isRare(m *logpb.Command) bool {
	return m.Condition != 0 || len(m.ExpectValue) > 0 || m.ExpectRevision != 0 || m.Delta != 0 || m.Renewals != 0 ||
		m.Restore != nil || m.Epoch != 0 || m.Budget != 0 || m.KeepTtl || m.Grant || m.Gate != 0 || m.Import != nil || m.Extendable
}

func appendCommand(b []byte, f wire.Field, m *logpb.Command) []byte {
	b, start := wire.Begin(b, f)
	if isRare(m) {
		return wire.End(Append(b, m), start)
	}
	b = wire.AppendUint(b, 1, uint64(m.Op))
	b = wire.AppendBytes(b, 2, m.Key)
	b = wire.AppendBytes(b, 3, m.Value)
	b = wire.AppendUint(b, 7, m.Session)
	b = wire.AppendUint(b, 8, m.Number)
	b = wire.AppendUint(b, 9, m.Lowest)
	b = wire.AppendUint(b, 11, uint64(m.TtlMs))
	b = wire.AppendUint(b, 12, m.Lease)
	if m.Txn != nil {
		b = appendTxn(b, 14, m.Txn)
	}
	b = wire.AppendBytes(b, 17, m.Deps)
	b = wire.AppendBytes(b, 18, m.Owner)
	b = wire.AppendBool(b, 22, m.ManyGroups)
	return wire.End(b, start)
}

func parseCommand(b []byte, m *logpb.Command) bool {
	r := wire.NewReader(b)
	m.Op = logpb.Command_Op(r.Uint(1))
	m.Key = r.Text(2)
	m.Value = r.Bytes(3)
	m.Session = r.Uint(7)
	m.Number = r.Uint(8)
	m.Lowest = r.Uint(9)
	m.TtlMs = int64(r.Uint(11))
	m.Lease = r.Uint(12)
	txn := r.Bytes(14)
	m.Deps = r.Bytes(17)
	m.Owner = r.Name(18)
	m.ManyGroups = r.Bool(22)
	if txn != nil {
		m.Txn = new(logpb.Txn)
	}
	if r.Done() && (txn == nil || parseTxn(txn, m.Txn)) {
		return true
	}
	return proto.Unmarshal(b, m) == nil
}

func appendTxn(b []byte, f wire.Field, m *logpb.Txn) []byte {
	b, start := wire.Begin(b, f)
	for _, c := range m.If {
		b = appendCompare(b, 1, c)
	}
	for _, s := range m.Then {
		b = appendStep(b, 2, s)
	}
	for _, s := range m.Else {
		b = appendStep(b, 3, s)
	}
	return wire.End(b, start)
}

func parseTxn(b []byte, m *logpb.Txn) bool {
	r := wire.NewReader(b)
	m.If = wire.Messages(&r, 1, parseCompare)
	m.Then = wire.Messages(&r, 2, parseStep)
	m.Else = wire.Messages(&r, 3, parseStep)
	return r.Done()
}

func appendCompare(b []byte, f wire.Field, m *logpb.Compare) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendBytes(b, 1, m.Key)
	b = wire.AppendUint(b, 2, uint64(m.Target))
	b = wire.AppendUint(b, 3, uint64(m.Relation))
	b = wire.AppendBytes(b, 4, m.Value)
	b = wire.AppendUint(b, 5, m.Number)
	return wire.End(b, start)
}

func parseCompare(b []byte, m *logpb.Compare) bool {
	r := wire.NewReader(b)
	m.Key = r.Text(1)
	m.Target = logpb.Compare_Target(r.Uint(2))
	m.Relation = logpb.Compare_Relation(r.Uint(3))
	m.Value = r.Bytes(4)
	m.Number = r.Uint(5)
	return r.Done()
}

func appendStep(b []byte, f wire.Field, m *logpb.Step) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendUint(b, 1, uint64(m.Op))
	b = wire.AppendBytes(b, 2, m.Key)
	b = wire.AppendBytes(b, 3, m.Value)
	b = wire.AppendSint(b, 4, m.Delta)
	b = wire.AppendUint(b, 5, m.Lease)
	b = wire.AppendUint(b, 6, uint64(m.TtlMs))
	b = wire.AppendBool(b, 7, m.KeepTtl)
	return wire.End(b, start)
}

func parseStep(b []byte, m *logpb.Step) bool {
	r := wire.NewReader(b)
	m.Op = logpb.Command_Op(r.Uint(1))
	m.Key = r.Text(2)
	m.Value = r.Bytes(3)
	m.Delta = r.Sint(4)
	m.Lease = r.Uint(5)
	m.TtlMs = int64(r.Uint(6))
	m.KeepTtl = r.Bool(7)
	return r.Done()
}
