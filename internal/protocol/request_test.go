package protocol

import (
	"bytes"
	"runtime"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
)

func TestOversizedRequestIsNotDecoded(t *testing.T) {
	const many = 1 << 20
	field := func(number protowire.Number, content []byte) []byte { return wire.AppendElement(nil, number, content) }
	nested := []byte{}
	for range MaxElements / 8 {
		nested = field(6, append(nested, bytes.Repeat(field(6, nil), 8)...))
	}
	for name, c := range map[string]struct {
		message proto.Message
		encoded []byte
	}{
		"steps":                 {new(kvpb.WriteRequest), field(19, bytes.Repeat(field(2, nil), many))},
		"merged transactions":   {new(kvpb.WriteRequest), bytes.Repeat(field(19, field(1, nil)), many)},
		"texts":                 {new(kvpb.SetUserRequest), bytes.Repeat(field(2, nil), many)},
		"lists within elements": {new(kvpb.ManyRequest), nested},
	} {
		var before, after runtime.MemStats
		r := &Request{Message: c.message}
		runtime.ReadMemStats(&before)
		err := unmarshal(c.encoded, r)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || r.Err == nil || allocated > 1<<20 {
			t.Errorf("%s: decoding allocated %d bytes, and returned %v and %v", name, allocated, err, r.Err)
		}
	}
}
