//go:build unix

package system

import (
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestReleasedClientContinuesAcrossAMigration(t *testing.T) {
	withReleasesSince(t, fifthRelease, func(t *testing.T, released string) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		p := startCluster(t, localcluster.StartConfig{Nodes: 1}, &kvpb.CreateKeyspaceRequest{Name: "jobs", Mode: "cp"})
		cfg, err := p.Outside()
		check(err)
		source, err := filepath.Abs("testdata/migrationclient/main.go")
		check(err)
		cmd := exec.CommandContext(t.Context(), "go", "run", source, cfg.Seeds[0])
		cmd.Dir, cmd.Stderr = strings.TrimSuffix(filepath.Dir(released), "-bin"), t.Output() // the module of the release
		stdin, err := cmd.StdinPipe()
		check(err)
		stdout, err := cmd.StdoutPipe()
		check(errors.Join(err, cmd.Start()))
		defer func() { check(errors.Join(stdin.Close(), cmd.Wait())) }()
		_, err = stdout.Read(make([]byte, 1))
		check(err)

		admin, err := p.Admin("n1")
		check(err)
		progress, err := admin.Migrate(t.Context(), &kvpb.MigrateRequest{Name: "jobs", Groups: 4})
		for err == nil {
			_, err = progress.Recv()
		}
		if !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
	})
}
