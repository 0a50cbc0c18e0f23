package protocol

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
	"github.com/dialkv/dialkv/store"
)

// Kind is what a message of Many contains. It is the number of the field in the API.
type Kind protowire.Number

// A request and its answer have different numbers: they are fields of different
// messages.
const (
	ReadAsked     Kind = 3
	WriteAsked    Kind = 4
	Cancelled     Kind = 5
	ReadAnswered  Kind = 2
	WriteAnswered Kind = 3
)

const (
	fieldID      = 1
	fieldTimeout = 2
	fieldMore    = 6
	fieldBatches = 7
	trailer      = 24 // bytes of id, timeout and batches, at most
)

const (
	// maxBatch is the maximum number of requests or answers in a message. Clients have no more in
	// progress.
	maxBatch = 4096
	// FullBatch is the maximum size of a message with several of them, which is the initial window
	// of a stream. A larger one is sent alone.
	FullBatch = 64 << 10
)

// Sealed is a request or an answer that its sender has encoded. The goroutine that sends the
// messages of a stream adds only the ID and the remaining time. So a large message costs the others
// only its bytes, and the caller may reuse its value as soon as its call has returned.
type Sealed struct {
	ID      uint64
	Timeout time.Duration // 0: none

	wire   []byte
	pool   *[]byte // where wire came from; nil: from nowhere
	fields callFields
}

// Seal encodes a request or an answer. The error is TooLarge if the message exceeds MaxMessage, and Invalid
// if it cannot be encoded.
func Seal(kind Kind, message Message) (s Sealed, err error) {
	if plain, size := asPlain(message); plain != nil {
		s = sealed(size + trailer)
		b, start := wire.Begin(s.wire, wire.Field(kind))
		s.wire = wire.End(plain.appendPlain(b), start)
		return s, nil
	}
	m := asProto(message)
	size := proto.Size(m)
	if err := checkSize(size+trailer, MaxMessage); err != nil {
		return s, err
	}
	number := protowire.Number(kind)
	s = sealed(protowire.SizeTag(number) + protowire.SizeBytes(size) + trailer)
	s.wire = protowire.AppendTag(s.wire, number, protowire.BytesType)
	s.wire = protowire.AppendVarint(s.wire, uint64(size))
	// The size was computed above, of the same message: UseCachedSize may rely on it.
	if s.wire, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(s.wire, m); err != nil {
		s.Free()
		return s, &store.Error{Code: store.Invalid, Msg: "the message cannot be encoded", Cause: err}
	}
	return s, nil
}

// SealCancel encodes that nobody waits for the answer to the request with the ID.
func SealCancel(id uint64) Sealed {
	s := sealed(trailer)
	s.ID = id
	s.wire = protowire.AppendTag(s.wire, protowire.Number(Cancelled), protowire.BytesType)
	s.wire = protowire.AppendVarint(s.wire, 0)
	return s
}

// SealNothing encodes an answer without contents.
func SealNothing() Sealed { return sealed(trailer) }

func sealed(size int) Sealed {
	b := buffers.Get(size)
	return Sealed{wire: (*b)[:0], pool: b, fields: manyFields}
}

// Len returns the size in bytes.
func (s *Sealed) Len() int { return len(s.wire) }

// Cap returns the size of the buffer, which may be twice Len.
func (s *Sealed) Cap() int { return cap(s.wire) }

// Free frees a message that was not sent.
func (s *Sealed) Free() {
	if s.pool != nil {
		buffers.Put(s.pool)
	}
	s.wire, s.pool = nil, nil
}

// appendTo appends the encoded message to b.
func (s *Sealed) appendTo(b []byte) []byte {
	b = append(b, s.wire...)
	return s.appendHead(b)
}

func (s *Sealed) appendHead(b []byte) []byte {
	b = protowire.AppendTag(b, s.fields.id, protowire.VarintType)
	b = protowire.AppendVarint(b, s.ID)
	if s.Timeout > 0 {
		b = protowire.AppendTag(b, s.fields.timeout, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(s.Timeout))
	}
	return b
}

// size returns how many bytes appendTo appends.
func (s *Sealed) size() int {
	n := len(s.wire) + protowire.SizeTag(fieldID) + protowire.SizeVarint(s.ID)
	if s.Timeout > 0 {
		n += protowire.SizeTag(fieldTimeout) + protowire.SizeVarint(uint64(s.Timeout))
	}
	return n
}

// encode returns the message, which is sent alone, and frees it.
func (s *Sealed) encode() mem.BufferSlice {
	b := s.appendHead(s.wire)
	b = protowire.AppendTag(b, fieldBatches, protowire.VarintType)
	b = protowire.AppendVarint(b, 1)
	pool := s.pool
	s.wire, s.pool = nil, nil
	if pool == nil {
		return mem.BufferSlice{mem.SliceBuffer(b)}
	}
	*pool = b
	return mem.BufferSlice{mem.NewBuffer(pool, buffers)}
}

// Batch contains requests, or answers, that are sent in one message. Only ends that have announced
// Frames.Batches get several.
type Batch []Sealed

// encode returns the messages as one, and frees them.
func (m Batch) encode() mem.BufferSlice {
	if len(m) == 1 {
		return m[0].encode()
	}
	size := 0
	for i := range m {
		size += protowire.SizeTag(fieldMore) + protowire.SizeBytes(m[i].size())
	}
	pooled := buffers.Get(size)
	b := (*pooled)[:0]
	for i := range m {
		s := &m[i]
		b = protowire.AppendTag(b, fieldMore, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(s.size()))
		b = s.appendTo(b)
	}
	m.Free()
	*pooled = b
	return mem.BufferSlice{mem.NewBuffer(pooled, buffers)}
}

// Frame is a request or an answer that has arrived and is still encoded.
type Frame struct {
	ID      uint64
	Timeout time.Duration
	Kind    Kind // 0: it carries nothing

	body   []byte
	buffer mem.Buffer // that body lies in
}

// Len returns the size of the contents of a frame that was neither opened nor freed.
func (f *Frame) Len() int { return len(f.body) }

// Open decodes the contents of the frame and frees it.
func (f *Frame) Open(m Message) error {
	defer f.Free()
	if err := unmarshal(f.body, m); err != nil {
		return fmt.Errorf("kvpb: a message of many: %w", err)
	}
	return nil
}

// Free frees a frame that is not opened.
func (f *Frame) Free() {
	if f.buffer != nil {
		f.buffer.Free()
	}
	f.buffer, f.body = nil, nil
}

// Frames are the requests, or the answers, of one message.
type Frames struct {
	List    []Frame
	Batches bool // the sender reads several of them in one message
}

// decode keeps the buffer until each frame was opened or freed.
func (fs *Frames) decode(data mem.BufferSlice) error {
	buffer := data.MaterializeToBuffer(buffers)
	defer buffer.Free()
	clear(fs.List)
	*fs = Frames{List: fs.List[:0]}
	var one Frame
	if err := one.parse(buffer.ReadOnlyData(), fs); err != nil {
		return err
	}
	if len(fs.List) == 0 {
		fs.List = append(fs.List, one)
	}
	for i := range fs.List {
		buffer.Ref()
		fs.List[i].buffer = buffer
	}
	return nil
}

// parse sets the fields of f from a message, and adds the frames of a batch to outer. outer is nil for a message
// within a batch. Unknown fields, perhaps of a later release, are skipped.
func (f *Frame) parse(b []byte, outer *Frames) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		var err error
		switch kind {
		case protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			err = f.setNumber(number, v, outer)
		case protowire.BytesType:
			var body []byte
			body, n = protowire.ConsumeBytes(b)
			if number >= 2 && number <= 5 {
				f.Kind, f.body = Kind(number), body
			} else if number == fieldMore && outer != nil {
				err = outer.add(body)
			}
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

var errNegativeTimeout = errors.New("the timeout is negative")

// setNumber takes a varint field for parse.
func (f *Frame) setNumber(number protowire.Number, v uint64, outer *Frames) error {
	switch {
	case number == fieldID:
		f.ID = v
	case number == fieldTimeout && int64(v) < 0:
		return errNegativeTimeout
	case number == fieldTimeout:
		f.Timeout = time.Duration(v)
	case number == fieldBatches && outer != nil:
		outer.Batches = v != 0
	}
	return nil
}

// add parses a message within a batch.
func (fs *Frames) add(b []byte) error {
	if len(fs.List) == maxBatch {
		return fmt.Errorf("more than %d calls in one message", maxBatch)
	}
	fs.List = append(fs.List, Frame{})
	return fs.List[len(fs.List)-1].parse(b, nil)
}

// Encoded is the encoded answer to a unary call. It must be sent once, or freed.
type Encoded struct{ buffer *[]byte }

// EncodePlain encodes a message without package proto. It returns false if the message is not plain.
func EncodePlain(m Message) (Encoded, bool) {
	plain, size := asPlain(m)
	if plain == nil {
		return Encoded{}, false
	}
	b := buffers.Get(size)
	*b = plain.appendPlain((*b)[:0])
	return Encoded{b}, true
}

// Free frees an answer that was not sent.
func (e Encoded) Free() { buffers.Put(e.buffer) }

// Codec is the codec of protobuf, which also encodes Batch and Frames as messages of Many, sends Encoded, and
// decodes Request, ReadAnswer and WriteAnswer. The bytes on the wire are the same.
//
// It does not use the codec that is registered with gRPC, because an application may have replaced that.
type Codec struct{}

// Name returns the content subtype.
func (Codec) Name() string { return "proto" }

// Marshal encodes a message.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case Batch:
		return m.encode(), nil
	case Encoded:
		return mem.BufferSlice{mem.NewBuffer(m.buffer, buffers)}, nil
	case proto.Message:
		return marshalProto(m)
	}
	return nil, fmt.Errorf("%T is not a protobuf message", v)
}

// EncodedSize returns about how much memory the result of Codec.Marshal takes.
func EncodedSize(v any) (size int) {
	switch m := v.(type) {
	case Batch:
		for i := range m {
			size += m[i].Len()
		}
	case Encoded:
		return cap(*m.buffer)
	case proto.Message:
		size = proto.Size(m)
	}
	return classSize(classOf(size))
}

// marshalProto encodes a generated message, into a buffer of the pool if it is large.
func marshalProto(m proto.Message) (_ mem.BufferSlice, err error) {
	size, sized := proto.Size(m), proto.MarshalOptions{UseCachedSize: true}
	if mem.IsBelowBufferPoolingThreshold(size) { // gRPC would not return the buffer
		b, err := sized.Marshal(m)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	buffer := buffers.Get(size)
	if *buffer, err = sized.MarshalAppend((*buffer)[:0], m); err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buffer, buffers)}, nil
}

// Unmarshal decodes a message.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if frames, ok := v.(*Frames); ok {
		return frames.decode(data)
	}
	buffer := data.MaterializeToBuffer(buffers)
	defer buffer.Free()
	return unmarshal(buffer.ReadOnlyData(), v)
}

// CheckSize returns an error for a message that the other end would not accept.
func CheckSize(m Message) error {
	if plain, _ := asPlain(m); plain != nil {
		return nil
	}
	message, limit := asProto(m), MaxMessage
	switch message.(type) {
	case *kvpb.ReadResponse, *kvpb.WatchResponse:
		limit = MaxAnswer
	}
	return checkSize(proto.Size(message), limit)
}

func checkSize(size, limit int) error {
	if size > limit {
		return &store.Error{
			Code: store.TooLarge, Msg: fmt.Sprintf("the message has %d bytes, the limit is %d", size, limit),
			Try: "smaller values, or fewer at a time",
		}
	}
	return nil
}
