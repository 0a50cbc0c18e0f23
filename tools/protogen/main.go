// Command protogen runs protoc-gen-go and edits its output, so that the generated code registers its files and types
// with package registry, and not globally. protoc-gen-go has no option for that. buf.gen.yaml runs this command.
package main

import (
	"fmt"
	"go/format"
	"os"
	"os/exec"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/pluginpb"
)

// insertions lists lines of the generated code, and the line to insert after each.
var insertions = []struct{ after, line string }{
	{"import (", `registry "github.com/dialkv/dialkv/internal/protocol/registry"`},
	{"out := protoimpl.TypeBuilder{", "TypeRegistry: registry.Types,"},
	{"File: protoimpl.DescBuilder{", "FileRegistry: registry.Files,"},
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "protogen:", err)
		os.Exit(1)
	}
}

func run() error {
	plugin := exec.Command("go", "tool", "protoc-gen-go")
	plugin.Stdin, plugin.Stderr = os.Stdin, os.Stderr
	out, err := plugin.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	for _, file := range response.File {
		code, err := edit(file.GetContent())
		if err != nil {
			return fmt.Errorf("%s: %w", file.GetName(), err)
		}
		file.Content = &code
	}
	if out, err = proto.Marshal(&response); err == nil {
		_, err = os.Stdout.Write(out)
	}
	return err
}

// edit applies the insertions. It returns an error if the code has an unexpected form.
func edit(code string) (string, error) {
	for _, in := range insertions {
		if n := strings.Count(code, in.after+"\n"); n != 1 {
			return "", fmt.Errorf("the line %q occurs %d times", in.after, n)
		}
		code = strings.Replace(code, in.after+"\n", in.after+"\n"+in.line+"\n", 1)
	}
	formatted, err := format.Source([]byte(code))
	return string(formatted), err
}
