package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestLaterCommitHasHigherDebianVersion(t *testing.T) {
	for _, program := range []string{"dpkg", "git"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	tools := filepath.Join(t.TempDir(), "tools")
	if err := os.Mkdir(tools, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir(tools)
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_COMMITTER_DATE", "2026-01-01T12:00:00Z") // a rebase gives many commits the same time
	git := func(args ...string) {
		t.Helper()
		if _, err := output(t.Context(), "git", append([]string{"-c", "user.name=a", "-c", "user.email=a@example.com"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	setNext := func(name string) {
		t.Helper()
		file := filepath.Join(root, versionFile)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(name+"-dev\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	previous := "0.0.0+99999~gffffffff" // the highest version that earlier releases may have
	expectHigher := func() {
		t.Helper()
		r, err := describe(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		version := debianVersion(r.version())
		if out, err := exec.CommandContext(t.Context(), "dpkg", "--compare-versions", previous, "lt", version).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s is not before %s: %v %s", previous, version, err, out)
		}
		previous = version
	}

	git("init", "--quiet")
	tags := map[int]string{11: "v0.1.0-rc.1", 13: "v0.1.0", 15: "v0.1.1"} // after the count has got a second digit
	next := map[int]string{0: "v0.1.0", 12: "v0.1.0-rc.2", 14: "v0.1.1"}
	for i := range 16 {
		if name := next[i]; name != "" {
			setNext(name)
		}
		git("commit", "--quiet", "--all", "--allow-empty", "--message", "a change")
		if tag := tags[i]; tag != "" {
			git("tag", tag)
		}
		expectHigher()

		if err := os.WriteFile("file", []byte(previous), 0o600); err != nil {
			t.Fatal(err)
		}
		git("add", ".")
		expectHigher() // with changes that are not committed
	}
}
