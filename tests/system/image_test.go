//go:build linux

package system

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// image is a root with kvctl and the directories that the Containerfile creates.
type image struct {
	root, workdir string
	user          syscall.Credential
	env           []string
}

const imageKvctl = "/usr/local/bin/kvctl"

func buildImage(t *testing.T) image {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	program, err := os.ReadFile(kvctl(t))
	check(err)
	header, err := elf.NewFile(bytes.NewReader(program))
	check(err)
	if header.Section(".interp") != nil {
		t.Skip("needs CGO_ENABLED=0")
	}
	m := image{root: filepath.Join(t.TempDir(), "root")}
	check(os.MkdirAll(m.root+filepath.Dir(imageKvctl), 0o755))
	check(os.WriteFile(m.root+imageKvctl, program, 0o755))
	text, err := os.ReadFile("../../deploy/container/Containerfile")
	check(err)
	for line := range strings.Lines(string(text)) {
		switch instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " "); instruction {
		case "ENV":
			m.env = append(m.env, strings.Fields(rest)...)
		case "USER":
			_, err := fmt.Sscanf(rest, "%d:%d", &m.user.Uid, &m.user.Gid)
			check(err)
		case "WORKDIR":
			m.workdir = rest
		case "COPY": // builders disagree about the directories of WORKDIR
			var uid, gid int
			var file, dir string
			if _, err := fmt.Sscanf(rest, "--chown=%d:%d %s %s", &uid, &gid, &file, &dir); err == nil {
				_, err := os.Stat("../../" + file)
				check(err)
				check(os.MkdirAll(m.root+dir, 0o755))
				check(os.Chown(m.root+dir, uid, gid))
			}
		}
	}
	return m
}

func TestImageImportsAndRestoresFromStandardInput(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	// The test is not parallel: a process that another test forks would keep the copy of kvctl open for writing.
	m := buildImage(t)
	cfg, err := startCluster(t, localcluster.StartConfig{Nodes: 1, Plain: true}, &kvpb.CreateKeyspaceRequest{Name: "prices", Mode: "cp"}).Outside()
	if err != nil {
		t.Fatal(err)
	}
	inside := func(input string, args ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), imageKvctl, append([]string{"--seeds", cfg.Seeds[0]}, args...)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: m.root, Credential: &m.user}
		cmd.Dir, cmd.Env, cmd.Stdin, cmd.Stderr = m.workdir, m.env, strings.NewReader(input), &stderr
		out, err := cmd.Output()
		if errors.Is(err, syscall.EPERM) {
			t.Skip("needs the right to call chroot")
		} else if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
		}
		return string(out)
	}

	inside("key,value\ntea,4\n", "import", "prices", "-")
	backup := inside("", "backup", "save", "-")
	inside("", "keyspace", "delete", "prices", "--yes")
	inside(backup, "backup", "restore", "-", "--groups", "2")
	if got := inside("", "get", "prices/tea"); strings.TrimSpace(got) != "4" {
		t.Errorf("got %q, want 4", got)
	}
}
