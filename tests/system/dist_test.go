package system

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The archive of a release has all that a machine without Go needs, and the same commit gives the
// same archive again.
func TestReleaseRunsWithoutGoAndIsReproducible(t *testing.T) {
	linktest.Long(t)
	target := runtime.GOOS + "/" + runtime.GOARCH
	first, second := filepath.Join(t.TempDir(), "dist"), filepath.Join(t.TempDir(), "dist")
	sums := release(t, first, target)
	if again := release(t, second, target); !bytes.Equal(sums, again) {
		t.Errorf("the first build has\n%s\nand the second\n%s", sums, again)
	}

	empty := t.TempDir()
	run(t, exec.Command("tar", "-xf", only(t, first, "dialkv_*_"+runtime.GOOS+"_"+runtime.GOARCH+".*"), "-C", empty))
	tour := exec.CommandContext(t.Context(), only(t, empty, "dialkv_*", "bin", "kvctl*"), "demo", "--tour")
	tour.Dir, tour.Env = empty, []string{"PATH="}
	run(t, tour)
	only(t, empty, "dialkv_*", "proto", "kv", "v1", "kv.proto")

	t.Run("Debian package", func(t *testing.T) {
		if _, err := exec.LookPath("dpkg"); err != nil || os.Getuid() != 0 {
			t.Skip("needs dpkg, and root")
		}
		debianPackage(t, only(t, first, "*.deb"))
	})
}

// debianPackage installs a package into a directory as if that were the root of a system, then
// upgrades, removes and purges it.
func debianPackage(t *testing.T, deb string) {
	root := t.TempDir()
	path := func(name string) string { return filepath.Join(root, filepath.FromSlash(name)) }
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(path(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	has := func(name, text string) {
		t.Helper()
		if data, err := os.ReadFile(path(name)); err != nil || !strings.Contains(string(data), text) {
			t.Errorf("/%s has no %q: %v", name, text, err)
		}
	}
	dpkg := func(args ...string) {
		t.Helper()
		run(t, exec.CommandContext(t.Context(), "dpkg", append([]string{"--root=" + root, "--log=" + path("dpkg.log"), "--force-script-chrootless"}, args...)...))
	}
	write("var/lib/dpkg/status", "")
	if err := os.MkdirAll(path("var/lib/dpkg/updates"), 0o755); err != nil {
		t.Fatal(err)
	}

	dpkg("--install", deb)
	run(t, exec.CommandContext(t.Context(), path("usr/bin/kvctl"), "version"))
	has("usr/lib/systemd/system/dialkv.service", "\nExecStart=/usr/bin/kvnode --config /etc/dialkv/dialkv.yaml\n")
	has("usr/lib/systemd/system/dialkv-backup.service", "exec /usr/bin/kvctl backup save ")
	has("usr/lib/systemd/system/dialkv-backup.timer", "\nOnCalendar=")
	has("usr/share/doc/dialkv/proto/kv/v1/kv.proto", "service Front")
	if _, err := exec.LookPath("systemd-sysusers"); err == nil {
		has("etc/passwd", "dialkv:")
	}

	const edited, data, enabled = "etc/dialkv/dialkv.yaml", "var/lib/dialkv/data", "etc/systemd/system/multi-user.target.wants/dialkv.service"
	write(edited, "id: n7\n")
	write(data, "kept")
	write(enabled, "")
	dpkg("--install", deb)
	has(edited, "id: n7\n")
	dpkg("--remove", "dialkv")
	has(edited, "id: n7\n")
	has(enabled, "")
	dpkg("--purge", "dialkv")
	has(data, "kept")
	for _, name := range []string{edited, enabled, "usr/bin/kvnode"} {
		if _, err := os.Stat(path(name)); !os.IsNotExist(err) {
			t.Errorf("/%s is left: %v", name, err)
		}
	}
}

// only returns the path that matches a pattern, which must be one.
func only(t *testing.T, pattern ...string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(pattern...))
	if err != nil || len(found) != 1 {
		t.Fatalf("%v: %v, %v", pattern, found, err)
	}
	return found[0]
}

func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// release builds the release for one target into dir and returns its checksums.
func release(t *testing.T, dir, target string) []byte {
	t.Helper()
	run(t, exec.CommandContext(t.Context(), "go", "-C", filepath.Join(root, "tools"), "run", "./dist", "-o", dir, target))
	sums, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if err != nil || !strings.Contains(string(sums), strings.ReplaceAll(target, "/", "_")) {
		t.Fatalf("checksums: %q, %v", sums, err)
	}
	return sums
}
