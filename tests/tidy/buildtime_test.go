package tidy

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// goList returns the lines that go list prints in the root module.
func goList(t *testing.T, args ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"-C", root, "list"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// pebbleGeneric matches the symbol of a method of a generic type in Pebble or its libraries.
var pebbleGeneric = regexp.MustCompile(`github\.com/cockroachdb/[\w/]+\.\(\*\w+\[`)

// internal/engine/pebble.go explains the rule. Breaking it adds minutes to go test ./....
func TestPebbleIsNotCompiledAboveTheEngine(t *testing.T) {
	const engine = module + "internal/engine"
	args := []string{"-export", "-f", "{{.ImportPath}} {{.Export}}", engine}
	for _, p := range packages(t) {
		if strings.HasPrefix(p.path(), "store/") && slices.Contains(p.Imports, engine) || p.path() == "internal/server/node" {
			args = append(args, p.ImportPath)
		}
	}
	for _, line := range goList(t, args...) {
		path, archive, _ := strings.Cut(line, " ")
		switch symbol := pebbleGeneric.FindString(read(t, archive)); {
		case path == engine && symbol == "":
			t.Error("pebbleGeneric matches no symbol of the engine, so it is out of date")
		case path != engine && symbol != "":
			t.Errorf("%s compiles %s…]) again; see internal/engine/pebble.go", within(path), symbol)
		}
	}
}
