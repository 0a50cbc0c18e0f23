package protocol

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
	"github.com/dialkv/dialkv/store"
)

// plainCodec is a message that is encoded and decoded without package proto if it is plain: a get, an
// unconditional write of one key or a transaction, or the successful answer to one of these or to a scan, without a
// trace. The bytes are the same.
type plainCodec interface {
	// plainSize returns an upper bound of the encoded size, or false if the message is not plain.
	plainSize() (int, bool)
	appendPlain(b []byte) []byte
	// parsePlain replaces the message, which then does not refer to b. If it returns false, b is not
	// a plain message, and the message is undefined.
	parsePlain(b []byte) bool
}

// plainOverhead is an upper bound of the bytes of all tags, lengths, numbers and names of constants in
// a plain message.
const plainOverhead = 344

// itemOverhead is the same for each item, comparison, step and result of a step.
const itemOverhead = 80

// Message is a proto.Message, a *ReadAnswer or a *WriteAnswer. To decode, it may also be a *Request.
type Message any

// The requests as plainCodecs.
type (
	readRequest  kvpb.ReadRequest
	writeRequest kvpb.WriteRequest
)

// codecOf returns m as a plainCodec, or nil if no message of its type is plain.
func codecOf(m Message) plainCodec {
	switch m := m.(type) {
	case *kvpb.ReadRequest:
		return (*readRequest)(m)
	case *kvpb.WriteRequest:
		return (*writeRequest)(m)
	case plainCodec:
		return m
	}
	return nil
}

func hasUnknown(m proto.Message) bool { return len(m.ProtoReflect().GetUnknown()) > 0 }

// asPlain returns the codec of a plain message and its plainSize. It returns nil for other messages,
// and for those that may exceed MaxMessage.
func asPlain(m Message) (plainCodec, int) {
	if p := codecOf(m); p != nil {
		if size, ok := p.plainSize(); ok && size+trailer <= MaxMessage {
			return p, size
		}
	}
	return nil, 0
}

func asProto(m Message) proto.Message {
	switch m := m.(type) {
	case *ReadAnswer:
		return m.Response()
	case *WriteAnswer:
		return m.Response()
	}
	return m.(proto.Message)
}

func unmarshal(b []byte, m Message) (err error) {
	if p := codecOf(m); p != nil && p.parsePlain(b) {
		return nil
	}
	switch m := m.(type) {
	case *Request:
		err = m.decode(b)
	case *ReadAnswer:
		r := new(kvpb.ReadResponse)
		err = proto.Unmarshal(b, r)
		m.set(r)
	case *WriteAnswer:
		r := new(kvpb.WriteResponse)
		err = proto.Unmarshal(b, r)
		m.set(r)
	default:
		err = proto.Unmarshal(b, m.(proto.Message))
	}
	return err
}

// textSize returns the total length of the texts, and whether all of them are UTF-8.
func textSize(texts ...string) (size int, valid bool) {
	for _, s := range texts {
		if s != "" && !utf8.ValidString(s) {
			return 0, false
		}
		size += len(s)
	}
	return size, true
}

func (m *readRequest) plainSize() (int, bool) {
	scan := m.Limit != 0 || m.Prefix != "" || m.To != "" || m.Reverse || m.KeysOnly || m.Count || m.CountStep != 0 || m.Page != "" || m.LastPage || m.Candidate != "" || m.Leases || m.WaitNs != 0
	scan = scan || m.Hold != 0 || m.Reader != 0
	size, valid := textSize(m.Keyspace, m.Key, m.Level, m.Cluster, m.User)
	return plainOverhead + size + len(m.Token), valid && !scan && !m.Siblings && m.Trace == nil && !hasUnknown((*kvpb.ReadRequest)(m))
}

func (m *readRequest) appendPlain(b []byte) []byte {
	b = wire.AppendBytes(b, 1, m.Keyspace)
	b = wire.AppendUint(b, 2, m.KeyspaceId)
	b = wire.AppendUint(b, 3, uint64(m.Shard))
	b = wire.AppendBytes(b, 4, m.Key)
	b = wire.AppendBytes(b, 5, m.Level)
	b = wire.AppendBytes(b, 6, m.Token)
	b = wire.AppendUint(b, 10, uint64(m.BoundNs))
	b = wire.AppendBytes(b, 18, m.Cluster)
	b = wire.AppendBytes(b, 19, m.User)
	b = wire.AppendUint(b, 21, uint64(m.SessionWaitNs))
	b = wire.AppendUint(b, 24, uint64(m.PageBytes))
	return wire.AppendUint(b, 29, uint64(m.MaxLagNs))
}

func (m *readRequest) parsePlain(b []byte) bool {
	r := wire.NewReader(b)
	*m = readRequest{
		Keyspace: r.Name(1), KeyspaceId: r.Uint(2), Shard: uint32(r.Uint(3)), Key: r.Text(4), Level: r.Name(5),
		Token: r.Copy(6), BoundNs: int64(r.Uint(10)), Cluster: r.Name(18), User: r.Name(19),
		SessionWaitNs: int64(r.Uint(21)), PageBytes: uint32(r.Uint(24)), MaxLagNs: int64(r.Uint(29)),
	}
	return r.Done()
}

func (m *writeRequest) plainSize() (int, bool) {
	size, valid := textSize(m.Keyspace, m.Key, m.W, m.Field, m.Cluster, m.User)
	size += plainOverhead + len(m.Value) + len(m.Token) + len(m.Context)
	if m.Txn != nil {
		more, plain := txnSize(m.Txn)
		size, valid = size+more, valid && plain
	}
	rare := m.Condition != nil || m.Delta != 0 || m.Prefix != "" || m.KeepTtl || m.Enqueue || m.InheritExpiry || m.MaxSyncNs != 0
	return size, valid && !rare && m.Trace == nil && !hasUnknown((*kvpb.WriteRequest)(m))
}

func (m *writeRequest) appendPlain(b []byte) []byte {
	b = wire.AppendBytes(b, 1, m.Keyspace)
	b = wire.AppendUint(b, 2, m.KeyspaceId)
	b = wire.AppendUint(b, 3, uint64(m.Shard))
	b = wire.AppendUint(b, 4, uint64(m.Op))
	b = wire.AppendBytes(b, 5, m.Key)
	b = wire.AppendBytes(b, 6, m.Value)
	b = wire.AppendBytes(b, 8, m.Token)
	b = wire.AppendBytes(b, 9, m.Context)
	b = wire.AppendBool(b, 10, m.Blind)
	b = wire.AppendBytes(b, 11, m.W)
	b = wire.AppendUint(b, 12, m.Session)
	b = wire.AppendUint(b, 13, m.Number)
	b = wire.AppendUint(b, 14, m.Lowest)
	b = wire.AppendBool(b, 15, m.Retry)
	b = wire.AppendUint(b, 17, uint64(m.TtlNs))
	b = wire.AppendUint(b, 18, m.Lease)
	if m.Txn != nil {
		b = appendTxn(b, 19, m.Txn)
	}
	b = wire.AppendBytes(b, 24, m.Field)
	b = wire.AppendBytes(b, 26, m.Cluster)
	b = wire.AppendBytes(b, 27, m.User)
	b = wire.AppendUint(b, 28, uint64(m.SessionWaitNs))
	b = wire.AppendUint(b, 33, uint64(m.WaitNs))
	return wire.AppendBool(b, 34, m.SessionOptional)
}

func (m *writeRequest) parsePlain(b []byte) bool {
	r := wire.NewReader(b)
	*m = writeRequest{
		Keyspace: r.Name(1), KeyspaceId: r.Uint(2), Shard: uint32(r.Uint(3)), Op: kvpb.Op(r.Uint(4)), Key: r.Text(5),
		Value: r.Copy(6), Token: r.Copy(8), Context: r.Copy(9), Blind: r.Bool(10), W: r.Name(11),
		Session: r.Uint(12), Number: r.Uint(13), Lowest: r.Uint(14), Retry: r.Bool(15),
		TtlNs: int64(r.Uint(17)), Lease: r.Uint(18),
	}
	if txn := r.Bytes(19); txn != nil {
		m.Txn = new(kvpb.Txn)
		if !parseTxn(txn, m.Txn) {
			return false
		}
	}
	m.Field = r.Text(24)
	m.Cluster, m.User = r.Name(26), r.Name(27)
	m.SessionWaitNs, m.WaitNs = int64(r.Uint(28)), int64(r.Uint(33))
	m.SessionOptional = r.Bool(34)
	return r.Done()
}

func (a *ReadAnswer) plainSize() (int, bool) {
	if a.Error != nil || len(a.Spans) > 0 || len(a.Leases) > 0 || a.Leader != "" {
		return 0, false
	}
	p := &a.Proof
	size, valid := textSize(a.Next, a.Mode, p.Node, p.Role, p.Vector, p.WaitedFor)
	for i := range a.Items {
		item := &a.Items[i]
		if len(item.Values) > 1 || len(item.Remaining) > 1 || len(item.Fields)+len(item.Siblings) > 0 {
			return 0, false
		}
		valid = valid && utf8.ValidString(item.Key)
		size += itemOverhead + len(item.Key)
		if len(item.Values) == 1 {
			size += len(item.Values[0])
		}
	}
	return plainOverhead + size + len(a.Context) + len(a.Entry) + len(a.Deps) + len(a.KeyEntry) + len(a.Signatures), valid
}

func (a *ReadAnswer) appendPlain(b []byte) []byte {
	for i := range a.Items {
		b = appendItem(b, 1, &a.Items[i])
	}
	b = wire.AppendBytes(b, 2, a.Next)
	b = wire.AppendUint(b, 3, a.Revision)
	b = wire.AppendBytes(b, 4, a.Context)
	b = wire.AppendBytes(b, 5, a.Entry)
	b = appendProof(b, 6, &a.Proof)
	b = wire.AppendBytes(b, 8, a.Mode)
	b = wire.AppendUint(b, 9, a.Group.Keyspace)
	b = wire.AppendUint(b, 10, uint64(a.Group.Shard))
	b = wire.AppendUint(b, 12, a.Count)
	b = wire.AppendBytes(b, 14, a.Deps)
	b = wire.AppendBytes(b, 16, a.KeyEntry)
	return wire.AppendBytes(b, 30, a.Signatures)
}

func (a *ReadAnswer) parsePlain(b []byte) bool {
	r := wire.NewReader(b)
	items, ok := parseItems(&r)
	a.Page = store.Page{Items: items, Next: r.Text(2), Revision: r.Uint(3), Context: r.Copy(4), Entry: r.Copy(5)}
	proof := r.Bytes(6)
	a.Envelope = Envelope{Mode: r.Name(8), Group: store.GroupID{Keyspace: r.Uint(9), Shard: uint32(r.Uint(10))}}
	a.Count = r.Uint(12)
	a.Deps, a.KeyEntry = r.Copy(14), r.Copy(16)
	a.Signatures = r.Copy(30)
	a.Leader = ""
	return ok && r.Done() && parseProof(proof, &a.Proof)
}

func (a *WriteAnswer) plainSize() (int, bool) {
	p := &a.Proof
	size, valid := textSize(a.Mode, a.Ahead, p.Node, p.Role, p.Vector, p.WaitedFor)
	size += plainOverhead + len(a.Value) + len(a.Context) + len(a.Entry) + len(a.Deps) + len(a.Signatures)
	for i := range a.Steps {
		size += itemOverhead + len(a.Steps[i].Value)
	}
	return size, valid && a.Error == nil && len(a.Spans) == 0 && a.Deleted == 0 && !a.More
}

func (a *WriteAnswer) appendPlain(b []byte) []byte {
	b = wire.AppendUint(b, 1, a.Revision)
	b = wire.AppendUint(b, 2, a.Replaced)
	b = wire.AppendBool(b, 3, a.Found)
	b = wire.AppendBytes(b, 4, a.Value)
	b = wire.AppendBytes(b, 5, a.Context)
	b = wire.AppendUint(b, 6, uint64(uint32(a.Acked)))
	b = wire.AppendUint(b, 7, uint64(uint32(a.Wanted)))
	b = wire.AppendBytes(b, 8, a.Entry)
	b = appendProof(b, 9, &a.Proof)
	b = wire.AppendBytes(b, 11, a.Mode)
	b = wire.AppendUint(b, 12, a.Group.Keyspace)
	b = wire.AppendUint(b, 13, uint64(a.Group.Shard))
	b = wire.AppendUint(b, 15, a.Lease)
	b = wire.AppendUint(b, 16, uint64(a.TTL))
	b = wire.AppendBool(b, 17, a.Held)
	b = appendStepResults(b, 18, a.Steps)
	b = wire.AppendBytes(b, 19, a.Deps)
	b = wire.AppendBool(b, 23, a.Queued)
	b = wire.AppendBytes(b, 24, a.Ahead)
	return wire.AppendBytes(b, 30, a.Signatures)
}

func (a *WriteAnswer) parsePlain(b []byte) bool {
	r := wire.NewReader(b)
	a.Result = store.Result{
		Revision: r.Uint(1), Replaced: r.Uint(2), Found: r.Bool(3), Value: r.Copy(4), Context: r.Copy(5),
		Acked: int(uint32(r.Uint(6))), Wanted: int(uint32(r.Uint(7))), Entry: r.Copy(8),
	}
	proof := r.Bytes(9)
	a.Envelope = Envelope{Mode: r.Name(11), Group: store.GroupID{Keyspace: r.Uint(12), Shard: uint32(r.Uint(13))}}
	a.Lease, a.TTL = r.Uint(15), time.Duration(r.Uint(16))
	a.Held = r.Bool(17)
	var ok bool
	a.Steps, ok = parseStepResults(&r, 18)
	a.Deps = r.Copy(19)
	a.Queued, a.Ahead = r.Bool(23), r.Text(24)
	a.Signatures = r.Copy(30)
	return ok && r.Done() && parseProof(proof, &a.Proof)
}

// appendItem appends an item that has at most one value.
func appendItem(b []byte, f wire.Field, item *store.Item) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendBytes(b, 1, item.Key)
	if len(item.Values) == 1 {
		b = wire.AppendElement(b, 2, item.Values[0])
	}
	b = wire.AppendUint(b, 3, item.Revision)
	b = wire.AppendUint(b, 5, item.Created)
	b = wire.AppendUint(b, 6, item.Version)
	b = wire.AppendUint(b, 7, item.Lease)
	if len(item.Remaining) == 1 { // a packed list
		var list int
		b, list = wire.Begin(b, 13)
		b = wire.End(binary.AppendUvarint(b, uint64(item.Remaining[0])), list)
	}
	return wire.End(b, start)
}

// parseItems reads the items of an answer, and returns false if one is not plain. Each item has memory of
// its own, so that a caller who keeps a few does not keep their page.
func parseItems(r *wire.Reader) ([]store.Item, bool) {
	first := r.Bytes(1)
	if first == nil {
		return nil, true
	}
	more := r.Count(1)
	if more == 0 {
		one := new(struct { // allocated together
			item  [1]store.Item
			value [1][]byte
		})
		return one.item[:], parseItem(first, &one.item[0], one.value[:0])
	}
	items := make([]store.Item, 1+more)
	ok := parseItem(first, &items[0], nil)
	for i := 1; ok && i < len(items); i++ {
		ok = parseItem(r.Bytes(1), &items[i], nil)
	}
	return items, ok
}

// parseItem fills in an empty item, and returns false if b is not plain. It appends the value to values.
func parseItem(b []byte, item *store.Item, values [][]byte) bool {
	r := wire.NewReader(b)
	item.Key = r.Text(1)
	if value := r.Bytes(2); value != nil {
		item.Values = append(values, bytes.Clone(value))
	}
	item.Revision, item.Created = r.Uint(3), r.Uint(5)
	item.Version, item.Lease = r.Uint(6), r.Uint(7)
	if list := r.Bytes(13); list != nil {
		left, size := protowire.ConsumeVarint(list)
		if size != len(list) {
			return false
		}
		item.Remaining = []time.Duration{time.Duration(left)}
	}
	return r.Done()
}

func appendProof(b []byte, f wire.Field, p *store.Proof) []byte {
	b, start := wire.Begin(b, f)
	b = wire.AppendBytes(b, 1, p.Node)
	b = appendGroupName(b, 2, p.Group)
	b = wire.AppendBytes(b, 3, p.Role)
	b = wire.AppendUint(b, 4, p.Term)
	b = wire.AppendBytes(b, 5, p.Vector)
	b = wire.AppendBytes(b, 6, LevelName(p.Asked))
	b = wire.AppendBytes(b, 7, LevelName(p.Served))
	b = wire.AppendUint(b, 8, uint64(p.Waited))
	b = wire.AppendBytes(b, 9, p.WaitedFor)
	b = wire.AppendUint(b, 10, uint64(p.Staleness))
	b = wire.AppendBool(b, 11, p.Fresh)
	b = wire.AppendBool(b, 12, p.Degraded)
	return wire.End(b, start)
}

// appendGroupName appends the result of orDefault without allocating it.
func appendGroupName(b []byte, f wire.Field, g store.GroupID) []byte {
	if g == (store.GroupID{}) {
		return b
	}
	b, start := wire.Begin(b, f)
	b = append(strconv.AppendUint(b, g.Keyspace, 10), '/')
	return wire.End(strconv.AppendUint(b, uint64(g.Shard), 10), start)
}

func parseProof(b []byte, p *store.Proof) bool {
	r := wire.NewReader(b)
	var errs [3]error
	p.Node = r.Name(1)
	p.Group, errs[0] = groupOf(r.Name(2))
	p.Role, p.Term = r.Name(3), r.Uint(4)
	p.Vector = r.Name(5)
	asked, served := r.Name(6), r.Bytes(7)
	p.Asked, errs[1] = store.ParseLevel(asked)
	p.Served = p.Asked
	if string(served) != asked {
		p.Served, errs[2] = store.ParseLevel(string(served))
	}
	p.Waited, p.WaitedFor = time.Duration(r.Uint(8)), r.Name(9)
	p.Staleness, p.Fresh = time.Duration(r.Uint(10)), r.Bool(11)
	p.Degraded = r.Bool(12)
	return r.Done() && errs == [3]error{}
}
