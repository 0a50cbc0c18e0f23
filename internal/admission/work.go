package admission

import (
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Class separates calls that must not wait for each other. Each class has gates of its own.
type Class uint8

const (
	// KeepAlive needs no gate. A rejection would cost a lease, and the number of leases limits such calls.
	KeepAlive Class = iota + 1
	// Control revokes a lease, or opens or closes an exactly-once session.
	Control
	SmallWrite
	LargeWrite
	// ReadingWrite is a small transaction with gets, whose response may have any size.
	ReadingWrite
	SmallRead
	LargeRead
	// UnknownRead is a read whose response may have any size.
	UnknownRead
)

// Urgent reports whether calls of the class must never wait behind data.
func (c Class) Urgent() bool { return c == KeepAlive || c == Control }

// Work is the class of a call, and its size in bytes.
type Work struct {
	Class Class
	Size  int
}

// OfWrite returns the work of a write.
func OfWrite(op store.Op, r *kvpb.WriteRequest) Work {
	size := DataSize(r)
	switch {
	case size > Small:
		return Work{LargeWrite, size}
	case HasGets(r.GetTxn()):
		return Work{ReadingWrite, Usual}
	case op == store.KeepAlive && !mutant.QueueKeepAlives:
		return Work{KeepAlive, size}
	case op == store.Revoke, op == store.OpenSession, op == store.CloseSession:
		return Work{Control, size}
	}
	return Work{SmallWrite, size + len(r.GetKey())}
}

// DataSize returns about how many bytes the value or the transaction of a write has in a message.
func DataSize(r *kvpb.WriteRequest) int {
	size, t := len(r.GetValue()), r.GetTxn()
	if t == nil {
		return size
	}
	const overhead = 8 // of a comparison or a step
	for _, c := range t.GetIf() {
		size += overhead + len(c.GetKey()) + len(c.GetValue())
	}
	for _, steps := range [...][]*kvpb.Step{t.GetThen(), t.GetElse()} {
		for _, s := range steps {
			size += overhead + len(s.GetKey()) + len(s.GetValue())
		}
	}
	return size
}

// HasGets reports whether the response to a transaction may be large.
func HasGets(t *kvpb.Txn) bool {
	isGet := func(s *kvpb.Step) bool { return s.GetOp() == kvpb.Op_OP_GET }
	return slices.ContainsFunc(t.GetThen(), isGet) || slices.ContainsFunc(t.GetElse(), isGet)
}

// SizeWith returns the size of a write once its result is known.
func (w Work) SizeWith(r *store.Result) int {
	size := max(w.Size, 0)
	for i := range r.Steps {
		size += len(r.Steps[i].Value)
	}
	return size
}

// OfRead returns the work of a read whose response has size bytes.
func OfRead(size int) Work {
	if size > Small {
		return Work{LargeRead, size}
	}
	return Work{SmallRead, size}
}

// SizeOf returns the bytes of the keys and values in a page.
func SizeOf(p *store.Page) (size int) {
	for i := range p.Items {
		size += len(p.Items[i].Key)
		for _, value := range p.Items[i].Values {
			size += len(value)
		}
	}
	return size
}
