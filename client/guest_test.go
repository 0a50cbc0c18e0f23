package client_test

import (
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// applicationCodec is the codec of an application. It knows none of the client's messages.
type applicationCodec struct{}

func (applicationCodec) Name() string                { return "proto" }
func (applicationCodec) Marshal(any) ([]byte, error) { return nil, store.Invalid }
func (applicationCodec) Unmarshal([]byte, any) error { return store.Invalid }

func TestClientIgnoresTheCodecAndTheMetadataOfTheApplication(t *testing.T) {
	defer encoding.RegisterCodecV2(encoding.GetCodecV2("proto"))
	encoding.RegisterCodec(applicationCodec{})
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		// gRPC fails a call that would send this value.
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "not\nprintable")
		for _, at := range []string{"", "n1"} {
			c := join(t, m, at)
			for _, size := range []int{1, store.MaxValue} {
				must(t, errOf(c.Keyspace("ks").Put(ctx, "k", make([]byte, size))))
				must(t, errOf(c.Keyspace("ks").Get(ctx, "k")))
			}
			must(t, errOf(c.Keyspace("ks").Watch(ctx, everything)))
		}
		must(t, errOf(join(t, m, "").SaveBackup(ctx, io.Discard, client.BackupConfig{})))
	})
}

func TestNoProtobufNameIsRegisteredGlobally(t *testing.T) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if strings.HasPrefix(string(file.Package()), "dialkv.") {
			t.Errorf("the file %s is registered", file.Path())
		}
	}
	for message := range protoregistry.GlobalTypes.RangeMessages {
		if name := message.Descriptor().FullName(); strings.HasPrefix(string(name), "dialkv.") {
			t.Errorf("the message %s is registered", name)
		}
	}
}
