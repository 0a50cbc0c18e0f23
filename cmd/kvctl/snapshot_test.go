package main

import (
	"os"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// piped runs a command line on the cluster with the given standard input, and checks its exit status.
func piped(t *testing.T, c localcluster.Cluster, want int, stdin, line string) (stdout, stderr string) {
	t.Helper()
	a, out, errs := quiet(nil)
	a.target.Demo, a.ui.In = c, strings.NewReader(stdin)
	if status := a.execute(t.Context(), strings.Fields(line)); status != want {
		t.Fatalf("kvctl %s: status %d, want %d\n%.2000s%s", line, status, want, out, errs)
	}
	return out.String(), errs.String()
}

func TestSnapshotUsesStandardStreamsForADash(t *testing.T) {
	c := inMemory(t, 1)
	t.Chdir(t.TempDir())
	kvctl(t, c, 0, "put", "orders/1", "paid")
	snapshot, said := piped(t, c, 0, "", "snapshot save orders - -o json")
	if files, _ := os.ReadDir("."); len(files) > 0 || !strings.HasPrefix(said, `{"outcome":"ok","file":"-"`) {
		t.Errorf("save created %v, and said %s", files, said)
	}
	if said, _ := piped(t, c, 0, snapshot, "snapshot verify -"); !strings.Contains(said, "standard input is sound") {
		t.Errorf("verify said %s", said)
	}

	kvctl(t, c, 0, "put", "orders/1", "lost")
	piped(t, c, 1, snapshot[:len(snapshot)-1], "snapshot restore - --yes")
	if got := kvctl(t, c, 0, "get", "orders/1"); got != "lost\n" {
		t.Errorf("a truncated stream changed the key to %q", got)
	}
	piped(t, c, 0, snapshot, "snapshot restore - --yes")
	if got := kvctl(t, c, 0, "get", "orders/1"); got != "paid\n" {
		t.Errorf("after the restore the key is %q", got)
	}

	kvctl(t, c, 0, "snapshot", "save", "orders", "f")
	kvctl(t, c, 5, "snapshot", "save", "orders", "f")
	kvctl(t, c, 0, "snapshot", "save", "orders", "f", "--overwrite")
	kvctl(t, c, 0, "snapshot", "restore", "f", "--yes")
}

func TestFileOfAnotherCommandIsRecognized(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/1", "paid")
	files := map[string]string{"gunzip": "\x1f\x8b\x08\x00", "zstd -dc": "\x28\xb5\x2f\xfd\x00"} // by the command that reads them
	files["kvctl backup"], _ = piped(t, c, 0, "", "backup save -")
	files["kvctl snapshot"], _ = piped(t, c, 0, "", "snapshot save orders -")
	files["kvctl import"], _ = piped(t, c, 0, "", "export orders")
	for _, line := range []string{"backup verify -", "backup restore -", "snapshot verify -", "snapshot restore - --yes", "import orders -"} {
		for reader, file := range files {
			if strings.HasPrefix("kvctl "+line, reader) {
				continue
			}
			if _, said := piped(t, c, 2, file, line); !strings.Contains(said, reader) || strings.Contains(said, "damaged") {
				t.Errorf("%s says of a file for %s: %s", line, reader, said)
			}
		}
	}
	for _, command := range []string{"backup", "snapshot"} {
		for n := range 20 { // a truncated file is damaged, even if the rest looks like text
			piped(t, c, 1, files["kvctl "+command][:n], command+" verify -")
		}
	}
}
