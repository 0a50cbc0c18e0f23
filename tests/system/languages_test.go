package system

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The section about HTTP runs as it is written, with curl and Python.
func TestHTTPSectionRuns(t *testing.T) {
	t.Parallel()
	runSection(t, "HTTP", []string{"curl", "python3"},
		`"value":"paid"`, `"code":"Conflict"`, `"branch":"then"`, `"gone":true`, `"ttl_ms":10000`, "'value': 'done'", `"op":"put","key":"report"`,
		"n2 shows tea", "strong Unavailable", "eventual paid")
}

// The section about gRPC runs as it is written. grpcurl knows the messages only through reflection.
func TestGRPCSectionRuns(t *testing.T) {
	t.Parallel()
	runSection(t, "gRPC", []string{"grpcurl"},
		"rpc Watch (", `"values": [ "cGFpZA==" ]`, `"events": [ { "key": "eu/42", "value": "cGFpZA=="`, "alice has no permission to read orders/us/1")
}

// runSection runs the blocks of a section of docs/other-languages.md, and skips the test if one of the programs is
// missing. The output, with each run of white space as one space, must contain all wanted texts.
func runSection(t *testing.T, heading string, programs []string, wanted ...string) {
	t.Helper()
	for _, program := range append(programs, "bash") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "other-languages.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	dir, script := t.TempDir(), "set -eu\n"
	for _, block := range regexp.MustCompile("(?s)```bash\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	for _, block := range regexp.MustCompile("(?s)```python\n# (\\w+\\.py)\n(.*?)```").FindAllStringSubmatch(section, -1) {
		if err := os.WriteFile(filepath.Join(dir, block[1]), []byte(block[2]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { stopClusters(t, dir) })
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(kvctl(t))+":"+os.Getenv("PATH"), "KV_HOME="+dir)
	out, err := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	for _, want := range wanted {
		if err != nil || !strings.Contains(text, want) {
			t.Fatalf("the output lacks %s: %v\n%s", want, err, out)
		}
	}
}
