package node_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/registry"
	"github.com/dialkv/dialkv/store"
)

// rawText would clear a terminal and add a line to a log.
const rawText = "a\x1b[2J\nb"

func expectQuoted(t *testing.T, call any, err error) {
	t.Helper()
	if err == nil {
		return
	}
	e := store.AsError(err)
	if text := e.Error() + " " + e.Try; strings.Contains(text, "\x1b") {
		t.Errorf("%v: the error is %q", call, text)
	}
}

// usualTexts are valid values of fields, so that a request passes the checks that precede that of another field.
var usualTexts = map[protoreflect.Name]string{"keyspace": "orders", "name": "orders", "key": "k", "user": "alice", "role": "alice", "mode": "cp"}

// withRawText returns a request for each text field of a message, at any depth, in which that field has rawText.
func withRawText(empty protoreflect.Message, depth int) (requests []protoreflect.Message) {
	fields := empty.Descriptor().Fields()
	add := func(f protoreflect.FieldDescriptor, value protoreflect.Value) {
		m := empty.New()
		for i := range fields.Len() {
			if other := fields.Get(i); other.Kind() == protoreflect.StringKind && !other.IsList() {
				m.Set(other, protoreflect.ValueOfString(usualTexts[other.Name()]))
			}
		}
		if f.IsList() {
			m.Mutable(f).List().Append(value)
		} else {
			m.Set(f, value)
		}
		requests = append(requests, m)
	}
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.Kind() == protoreflect.StringKind:
			add(f, protoreflect.ValueOfString(rawText))
		case f.Kind() == protoreflect.MessageKind && !f.IsMap() && depth > 0:
			for _, inner := range withRawText(newMessage(f.Message()), depth-1) {
				add(f, protoreflect.ValueOfMessage(inner))
			}
		}
	}
	return requests
}

func newMessage(d protoreflect.MessageDescriptor) protoreflect.Message {
	typ, err := registry.Types.FindMessageByName(d.FullName())
	if err != nil {
		panic(err)
	}
	return typ.New()
}

// errorOfCall makes a unary call, and returns the error in its status or in its response.
func errorOfCall(ctx context.Context, conn grpc.ClientConnInterface, method protoreflect.MethodDescriptor, request proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	response := newMessage(method.Output()).Interface()
	if err := conn.Invoke(ctx, "/"+string(method.Parent().FullName())+"/"+string(method.Name()), request, response); err != nil {
		return protocol.FromStatus(err)
	}
	if r, ok := response.(interface{ GetError() *kvpb.Error }); ok && r.GetError() != nil {
		return protocol.FromError(r.GetError())
	}
	return nil
}

func TestErrorsQuoteTheTextOfUsers(t *testing.T) {
	t.Parallel()
	c := startSecured(t, "n1")
	ctx, root := t.Context(), c.admin("root")
	must(t, second(root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})))
	must(t, second(root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})))

	for _, user := range []string{"alice", "root"} {
		app := c.client(client.Config{Certs: c.issue(user, false)})
		expectQuoted(t, "get", second(app.Keyspace("orders").Get(ctx, rawText)))
		expectQuoted(t, "put", second(app.Keyspace("orders").Put(ctx, rawText, nil)))
		expectQuoted(t, "keyspace", second(app.Keyspace(rawText).Get(ctx, "k")))
		expectQuoted(t, "fence", second(app.Keyspace("orders").Put(ctx, "k", nil, client.Fenced(client.Fence{Key: rawText, Revision: 1}))))

		conn := c.dial(user, "n1")
		for _, name := range []protoreflect.FullName{"dialkv.kv.v1.KV", "dialkv.kv.v1.Front", "dialkv.kv.v1.Backup", "dialkv.kv.v1.Admin"} {
			service, err := registry.Files.FindDescriptorByName(name)
			must(t, err)
			methods := service.(protoreflect.ServiceDescriptor).Methods()
			for i := range methods.Len() {
				method := methods.Get(i)
				if method.IsStreamingClient() || method.IsStreamingServer() {
					continue
				}
				for _, request := range withRawText(newMessage(method.Input()), 2) {
					expectQuoted(t, method.FullName(), errorOfCall(ctx, conn, method, request.Interface()))
				}
			}
		}
	}
}
