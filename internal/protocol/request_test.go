package protocol

import (
	"bytes"
	"cmp"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/wire"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
)

func TestRestoreMayHaveLongLists(t *testing.T) {
	user := &logpb.CatalogUser{Name: "u", Roles: []string{"r"}}
	access := &logpb.BackupAccess{Users: slices.Repeat([]*logpb.CatalogUser{user}, MaxElements)}
	for _, m := range []proto.Message{
		&kvpb.BeginRestoreRequest{Access: access}, &kvpb.PublishKeyspaceRequest{Access: access}, &kvpb.RestoreAccessRequest{Access: access},
		&kvpb.ImportKeysRequest{Import: &logpb.Import{Keys: slices.Repeat([]*logpb.KeyCopy{{Key: "k"}}, 2*MaxElements)}},
	} {
		encoded, err := proto.Marshal(m)
		decoded := m.ProtoReflect().New().Interface()
		if err := cmp.Or(err, unmarshal(encoded, &Request{Message: decoded})); err != nil || !proto.Equal(decoded, m) {
			t.Errorf("%T was not decoded: %v", m, err)
		}
	}
}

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
		"packed numbers":        {new(kvpb.ResetGroupsRequest), field(3, make([]byte, many))},
		"empty bulk elements":   {new(kvpb.BeginRestoreRequest), bytes.Repeat(field(2, nil), many)},
		"lists within elements": {new(kvpb.ManyRequest), nested},
	} {
		var err error
		r := &Request{Message: c.message}
		allocated := alloctest.Bytes(func() { err = unmarshal(c.encoded, r) })
		if err != nil || r.Err == nil || allocated > 1<<20 {
			t.Errorf("%s: decoding allocated %d bytes, and returned %v and %v", name, allocated, err, r.Err)
		}
	}
}
