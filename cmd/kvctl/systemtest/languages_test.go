package systemtest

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
	for _, program := range []string{"bash", "curl", "python3"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	page, err := os.ReadFile(filepath.Join(root, "docs", "other-languages.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## HTTP\n")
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
	for _, want := range []string{`"value":"paid"`, `"code":"Conflict"`, `"branch":"then"`, `"gone":true`, `"ttl_ms":10000`, "'value': 'done'", `"op":"put","key":"report"`, "n2 shows tea", "strong Unavailable", "eventual paid"} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("the output lacks %s: %v\n%s", want, err, out)
		}
	}
}
