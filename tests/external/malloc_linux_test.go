package external

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestThreadsShareOneArena(t *testing.T) {
	if _, err := exec.LookPath("gcc"); err != nil {
		t.Skip("cgo needs a C compiler")
	}
	if err := exec.CommandContext(t.Context(), "getconf", "GNU_LIBC_VERSION").Run(); err != nil {
		t.Skip("this system has no GNU C library")
	}
	program := filepath.Join(t.TempDir(), "threads")
	build := exec.CommandContext(t.Context(), "go", "-C", root, "build", "-o", program, "./internal/sys/malloc/testdata/threads")
	build.Env = append(os.Environ(), "CGO_ENABLED=1")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for variable, want := range map[string]int{"OTHER=1": 1, "MALLOC_ARENA_MAX=3": 3} {
		run := exec.CommandContext(t.Context(), program)
		run.Env = []string{variable}
		out, err := run.CombinedOutput()
		if got := strings.Count(string(out), "Arena "); err != nil || got != want {
			t.Errorf("with %s there are %d arenas, want %d: %v", variable, got, want, err)
		}
	}
}
