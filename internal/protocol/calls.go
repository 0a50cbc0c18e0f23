package protocol

import (
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Nodes call each other over separate connections. A CallRequest or a CallResponse is sent as a
// frame: its length in four bytes, big-endian, and the message.

// FrameHead is the size of a frame before its message.
const FrameHead = 4

// callFields are the numbers of the fields that a stream sets itself.
type callFields struct{ id, timeout protowire.Number }

var (
	manyFields     = callFields{id: fieldID, timeout: fieldTimeout}
	requestFields  = callFields{id: 7, timeout: 8}
	responseFields = callFields{id: 3}
)

// SealCall encodes a call without its id and timeout_ns. Its errors are those of Seal.
func SealCall(r *kvpb.CallRequest) (Sealed, error) { return sealFrame(requestFields, r) }

// SealCallAnswer encodes an answer without its id. Its errors are those of Seal.
func SealCallAnswer(r *kvpb.CallResponse) (Sealed, error) { return sealFrame(responseFields, r) }

func sealFrame(fields callFields, m proto.Message) (s Sealed, err error) {
	size := proto.Size(m)
	if err := checkSize(size+trailer, MaxMessage); err != nil {
		return s, err
	}
	s = sealed(FrameHead + size + trailer)
	s.fields = fields
	if s.wire, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(s.wire[:FrameHead], m); err != nil {
		s.Free()
		return s, &store.Error{Code: store.Invalid, Msg: "the message cannot be encoded", Cause: err}
	}
	return s, nil
}

// Frames returns the messages as frames. They use the memory of the first message, so the caller
// must call Free on all of them afterwards.
func (m Batch) Frames() []byte {
	var b []byte
	for i, s := range m {
		start := len(b)
		if i == 0 {
			b = s.wire
		} else {
			b = append(b, s.wire...)
		}
		b = s.appendHead(b)
		binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-FrameHead))
	}
	return b
}

// Free frees the messages.
func (m Batch) Free() {
	for i := range m {
		m[i].Free()
	}
}

// FrameOfCall returns the frame whose message is b, an encoded CallRequest.
func FrameOfCall(b []byte) (Frame, error) { return frameOf(requestFields, b) }

// FrameOfCallAnswer returns the frame whose message is b, an encoded CallResponse.
func FrameOfCallAnswer(b []byte) (Frame, error) { return frameOf(responseFields, b) }

func frameOf(fields callFields, b []byte) (Frame, error) {
	f := Frame{body: b}
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return f, protowire.ParseError(n)
		}
		b = b[n:]
		switch {
		case kind == protowire.VarintType && number == fields.id:
			f.ID, n = protowire.ConsumeVarint(b)
		case kind == protowire.VarintType && number == fields.timeout:
			var timeout uint64
			timeout, n = protowire.ConsumeVarint(b)
			f.Timeout = time.Duration(timeout)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return f, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return f, nil
}
