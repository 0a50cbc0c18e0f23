package protocol

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// MaxElements limits the elements of all lists in a request. An empty one has two bytes in a message, and takes about
// a hundred once it is decoded. The longest list of an ordinary request has the 10,000 watches of a feed.
const MaxElements = 16 << 10

// bulkElementSize is the fewest bytes for each element of a bulk request that has more than MaxElements.
const bulkElementSize = 4

// isBulk reports whether a request is part of a restore or a migration, whose lists are limited only by the size of a message.
func isBulk(m proto.Message) bool {
	switch m.(type) {
	case *kvpb.BeginRestoreRequest, *kvpb.PublishKeyspaceRequest, *kvpb.RestoreAccessRequest, *kvpb.ImportKeysRequest:
		return true
	}
	return false
}

// decodingBulk is held while a request with more than MaxElements is decoded. Its caller is not authorized yet.
var decodingBulk sync.Mutex

// Request is a message that a node receives from a client. It is decoded only if its lists are within their limit.
type Request struct {
	Message Message
	// Err is TooLarge if Message was not decoded. Codec cannot return that error, because gRPC would replace it.
	Err *store.Error
}

func (r *Request) decode(b []byte) error {
	m, ok := r.Message.(proto.Message)
	if !ok || len(b) <= MaxElements {
		return unmarshal(b, r.Message)
	}
	limit := MaxElements
	if isBulk(m) {
		limit = max(limit, len(b)/bulkElementSize)
	}
	switch n := countElements(b, m.ProtoReflect().Descriptor(), limit); {
	case n > limit:
		r.Err = &store.Error{
			Code: store.TooLarge, Msg: fmt.Sprintf("the lists of the request have more than %d elements", limit),
			Try: fmt.Sprintf("several requests; a transaction may have %d comparisons, and as many steps in each branch", store.MaxTxnSteps),
		}
		return nil
	case n > MaxElements:
		decodingBulk.Lock()
		defer decodingBulk.Unlock()
	}
	return unmarshal(b, m)
}

// countElements counts the elements of the lists in an encoded message, and stops once they exceed the limit. A nested
// message counts as an element, which also limits the depth. It leaves a malformed message to the decoder.
func countElements(b []byte, message protoreflect.MessageDescriptor, limit int) (n int) {
	fields := message.Fields()
	for len(b) > 0 && n <= limit {
		number, kind, length := protowire.ConsumeField(b)
		if length < 0 {
			break
		}
		switch field := fields.ByNumber(number); {
		case field == nil:
		case field.Message() != nil && kind == protowire.BytesType:
			_, _, tag := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tag:])
			n += 1 + countElements(content, field.Message(), limit-n-1)
		case field.IsPacked():
			n += length // each number has at least one byte
		case field.IsList():
			n++
		}
		b = b[length:]
	}
	return n
}
