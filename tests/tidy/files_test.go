package tidy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// localPath matches an absolute path that exists on one machine only.
var localPath = regexp.MustCompile("(^|[\\s\"'`=(:])/(home|Users|root|work)/[[:word:]]")

func TestNoFileNamesAMachine(t *testing.T) {
	linktest.Bulk(t)
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Skipf("not a git checkout: %v", err)
	}
	for _, name := range bytes.Split(bytes.TrimRight(out, "\x00"), []byte{0}) {
		content, err := os.ReadFile(filepath.Join(root, string(name)))
		if err != nil || bytes.IndexByte(content, 0) >= 0 {
			continue // deleted, or not text
		}
		for n, line := range bytes.Split(content, []byte("\n")) {
			if found := localPath.Find(line); found != nil {
				t.Errorf("%s:%d names a folder of one machine: %q", name, n+1, found)
			}
		}
	}
}

// Git for Windows converts line endings by default, unless an attribute fixes them.
func TestCheckoutIsTheSameOnEverySystem(t *testing.T) {
	cmd := exec.Command("git", "ls-files", "--eol")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Skipf("not a git checkout: %v", err)
	}
	for line := range bytes.Lines(out) {
		if !bytes.Contains(line, []byte("eol=lf")) && !bytes.Contains(line, []byte("attr/-text")) {
			t.Fatalf(".gitattributes does not fix the line endings of %s", line)
		}
	}
}
