// Command protogen is protoc-gen-go with one change: the generated code registers its files and types with
// package registry, and not globally. buf.gen.yaml runs it.
package main

import (
	"fmt"
	"strings"

	gengo "google.golang.org/protobuf/cmd/protoc-gen-go/internal_gengo"
	"google.golang.org/protobuf/compiler/protogen"
)

const registry protogen.GoImportPath = "github.com/dialkv/dialkv/internal/protocol/registry"

func main() {
	protogen.Options{}.Run(func(plugin *protogen.Plugin) error {
		plugin.SupportedFeatures = gengo.SupportedFeatures
		plugin.SupportedEditionsMinimum, plugin.SupportedEditionsMaximum = gengo.SupportedEditionsMinimum, gengo.SupportedEditionsMaximum
		for _, file := range plugin.Files {
			if !file.Generate {
				continue
			}
			if err := generate(plugin, file); err != nil {
				return err
			}
		}
		return nil
	})
}

// generate adds the code for one file to the response. protoc-gen-go has no option for the registries, so it edits
// the text, and returns an error if that has an unexpected form.
func generate(plugin *protogen.Plugin, file *protogen.File) error {
	original := gengo.GenerateFile(plugin, file)
	original.Skip()
	types, files := original.QualifiedGoIdent(registry.Ident("Types")), original.QualifiedGoIdent(registry.Ident("Files"))
	code, err := original.Content()
	if err != nil {
		return err
	}
	const builder = "File: protoimpl.DescBuilder{\n"
	before, after, found := strings.Cut(string(code), builder)
	if !found {
		return fmt.Errorf("the code for %s does not contain %q", file.Desc.Path(), builder)
	}
	edited := plugin.NewGeneratedFile(file.GeneratedFilenamePrefix+".pb.go", file.GoImportPath)
	edited.P(before, "TypeRegistry: ", types, ",\n", builder, "FileRegistry: ", files, ",\n", after)
	return nil
}
