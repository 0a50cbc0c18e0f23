// Package registry holds the protobuf files and types of dialkv. The global registries belong to the application
// that imports the client, and they panic if it has a file or a type of the same name.
package registry

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// The generated code fills the registries during initialization. They have no lock, and must not change later.
var (
	Files = new(protoregistry.Files)
	Types = new(protoregistry.Types)
)

// Resolver finds descriptors in Files, or else in the global registry, which has the standard services of gRPC.
type Resolver struct{}

func (Resolver) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if file, err := Files.FindFileByPath(path); err == nil {
		return file, nil
	}
	return protoregistry.GlobalFiles.FindFileByPath(path)
}

func (Resolver) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if d, err := Files.FindDescriptorByName(name); err == nil {
		return d, nil
	}
	return protoregistry.GlobalFiles.FindDescriptorByName(name)
}
