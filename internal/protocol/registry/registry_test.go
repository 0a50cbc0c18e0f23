package registry_test

import (
	"testing"

	_ "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"

	_ "github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/registry"
)

func TestResolverFindsOwnAndStandardServices(t *testing.T) {
	var r registry.Resolver
	for _, name := range []protoreflect.FullName{"dialkv.kv.v1.Front", "dialkv.kv.v1.Backup", "grpc.health.v1.Health"} {
		service, err := r.FindDescriptorByName(name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		file, err := r.FindFileByPath(service.ParentFile().Path())
		if err != nil {
			t.Fatalf("the file of %s: %v", name, err)
		}
		if _, err := protodesc.NewFile(protodesc.ToFileDescriptorProto(file), r); err != nil {
			t.Errorf("the imports of %s: %v", name, err)
		}
	}
}
