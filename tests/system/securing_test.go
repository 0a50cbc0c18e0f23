//go:build linux

package system

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// afterwards ends the nodes of the page, and deletes its network.
const afterwards = `
cleanup() {
  kill $(jobs -p) 2>/dev/null
  wait
  for machine in n1 n2 n3 users; do ip netns delete $machine 2>/dev/null; done
}
trap cleanup EXIT
`

// The page that secures a cluster runs as it is written, and no call of its load fails.
func TestSecuringPageRuns(t *testing.T) {
	linktest.Long(t)
	linktest.NeedsNamespaces(t)
	page, err := os.ReadFile(filepath.Join(root, "docs", "securing.md"))
	if err != nil {
		t.Fatal(err)
	}
	script := "set -eu\n" + afterwards
	blocks := regexp.MustCompile("(?s)```bash\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	for _, block := range blocks {
		script += block[1]
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "kvnode"), []byte("#!/bin/sh\nexec kvctl run-node \"$@\"\n"), 0o700); err != nil { //nolint:gosec // it is a program
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+strings.Join([]string{dir, filepath.Dir(kvctl(t)), os.Getenv("PATH")}, ":"), "KV_HOME="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "alice has no permission to read orders/us/1") {
		t.Fatalf("%d blocks: %v\n%s", len(blocks), err, out)
	}
	var load struct {
		Runs []struct {
			Ops    float64 `json:"ops_per_s"`
			Errors int     `json:"errors"`
		} `json:"runs"`
	}
	text, err := os.ReadFile(filepath.Join(dir, "bench.json"))
	if err == nil {
		err = json.Unmarshal(text, &load)
	}
	if err != nil || len(load.Runs) != 1 || load.Runs[0].Ops == 0 || load.Runs[0].Errors > 0 {
		t.Errorf("the load: %v\n%s", err, text)
	}
}
