package system

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
)

// programs is the directory for the program under test.
var programs string

// otherProgram names the environment variable with the path of a program to test instead, such as a script that
// runs kvctl.exe under Wine.
const otherProgram = "KV_TEST_KVCTL"

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "kvctl-systemtest-")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	programs = dir
	m.Run()
}

// kvctl returns the path of the program under test. The first call builds it, unless otherProgram is set.
func kvctl(t testing.TB) string {
	t.Helper()
	if path := os.Getenv(otherProgram); path != "" {
		return path
	}
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var build = sync.OnceValues(func() (string, error) {
	path := filepath.Join(programs, "kvctl")
	if _, err := goTool("build", "-buildvcs=false", "-o", path); err != nil {
		return "", err
	}
	// go test repeats a cached result until a file changes that the test itself has looked at.
	files, err := goTool("list", "-deps", "-f", `{{with .Module}}{{if .Main}}{{range $.GoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range $.EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{end}}{{end}}`)
	for file := range strings.Lines(files) {
		_, _ = os.Stat(strings.TrimSpace(file))
	}
	return path, err
})

// goTool runs a go command on the package of kvctl, in the root module, and returns its output.
func goTool(command string, args ...string) (string, error) {
	args = slices.Concat([]string{command}, buildFlags(), args, []string{"./cmd/kvctl"})
	var stderr strings.Builder
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), nil
}

// buildFlags returns the flags -race and -tags with which this test was built.
func buildFlags() (flags []string) {
	info, _ := debug.ReadBuildInfo()
	for _, s := range info.Settings {
		if s.Key == "-race" || s.Key == "-tags" {
			flags = append(flags, s.Key+"="+s.Value)
		}
	}
	if os.Getenv(coverDir) != "" {
		flags = append(flags, "-cover", "-coverpkg=github.com/dialkv/dialkv/...")
	}
	return flags
}

// coverDir names the environment variable with the directory for the coverage of the program: see go
// help buildflags, and https://go.dev/doc/build-cover.
const coverDir = "GOCOVERDIR"
