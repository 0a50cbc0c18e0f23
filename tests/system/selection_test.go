//go:build linux

package system

import (
	"os"
	"strings"
	"testing"
)

func TestClusterIsSelectedAlthoughNobodyReadsTheProgress(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	start := commandAt(t, home, kvctl(t), "cluster", "start", "-n", "1", "--name", "piped")
	start.Stderr = w
	defer output(t, home, kvctl(t), "cluster", "destroy", "--name", "piped", "--yes")

	if err := start.Run(); err != nil {
		t.Fatal(err)
	}

	if got := output(t, home, kvctl(t), "cluster", "seeds", "-o", "json"); !strings.Contains(string(got), `"piped"`) {
		t.Errorf("the selected cluster is %s", got)
	}
}
