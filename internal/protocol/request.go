package protocol

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/dialkv/dialkv/store"
)

// MaxElements limits the elements of all lists in a request. An empty one has two bytes in a message, and takes about
// a hundred once it is decoded. The longest legal list has the 10,000 watches of a feed.
const MaxElements = 16 << 10

// Request is a message that a node receives from a client. It is decoded only if it is within MaxElements.
type Request struct {
	Message Message
	// Err is TooLarge if Message was not decoded. Codec cannot return that error, because gRPC would replace it.
	Err *store.Error
}

func (r *Request) decode(b []byte) error {
	m, ok := r.Message.(proto.Message)
	if ok && len(b) > MaxElements && countElements(b, m.ProtoReflect().Descriptor(), 0) > MaxElements {
		r.Err = &store.Error{
			Code: store.TooLarge, Msg: fmt.Sprintf("the lists of the request have more than %d elements", MaxElements),
			Try: fmt.Sprintf("several requests; a transaction may have %d comparisons, and as many steps in each branch", store.MaxTxnSteps),
		}
		return nil
	}
	return unmarshal(b, r.Message)
}

// countElements adds the elements of the lists in an encoded message to n, and stops once that exceeds MaxElements.
// A nested message counts as an element, which also limits the depth. It leaves a malformed message to the decoder.
func countElements(b []byte, message protoreflect.MessageDescriptor, n int) int {
	fields := message.Fields()
	for len(b) > 0 && n <= MaxElements {
		number, kind, length := protowire.ConsumeField(b)
		if length < 0 {
			break
		}
		switch field := fields.ByNumber(number); {
		case field == nil:
		case field.Message() != nil && kind == protowire.BytesType:
			_, _, tag := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tag:])
			n = countElements(content, field.Message(), n+1)
		case field.IsList():
			n++
		}
		b = b[length:]
	}
	return n
}
