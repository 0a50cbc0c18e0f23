package setup

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

func TestUpgradeNamesANodeThatIsDownAndFinishesWithIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx, cfg := t.Context(), target.MemoryConfig(3, 1)
		cfg.OldFormat = true
		c, err := localcluster.NewMemory(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		time.Sleep(3 * time.Second) // until all nodes vote
		if err := c.Stop(ctx, "n3"); err != nil {
			t.Fatal(err)
		}
		_, err = checkUpgrade(ctx, c, time.Minute)
		if !errors.Is(err, store.Unavailable) || !strings.Contains(err.Error(), "nothing was changed: n3 does not respond") || !strings.Contains(store.AsError(err).Try, "start n3") {
			t.Errorf("without n3: %v", err)
		}

		if err := c.Restart(ctx, "n3"); err != nil {
			t.Fatal(err)
		}
		u, err := checkUpgrade(ctx, c, time.Minute)
		if err != nil || u.Format != "old" || u.ClusterVersion != uint32(clusterversion.Oldest) || !target.ReportedState(ctx, c).Upgrading {
			t.Fatalf("before the upgrade: %+v, %v", u, err)
		}
		u, err = New(&cli.Console{Out: io.Discard, Err: io.Discard, Getenv: func(string) string { return "" }}, nil).finishUpgrade(ctx, c, u, time.Minute)
		if err != nil || !u.Finished || u.Nodes[2].Format != "new" {
			t.Errorf("after the upgrade: %+v, %v", u, err)
		}
		if s := target.ReportedState(ctx, c); s.Upgrading || s.ClusterVersion != clusterversion.Newest {
			t.Errorf("the state after the upgrade: %+v", s)
		}
	})
}

func TestUpgradeIsNotFinishedWhileANodeRunsAnotherRelease(t *testing.T) {
	for version, want := range map[string]string{node.Version(): "the upgrade is finished", "another build": "not all run this release (" + node.Version() + "): n2\n"} {
		var out strings.Builder
		u := upgrade{Finished: true, Nodes: []nodeFormat{{ID: "n1", Version: node.Version()}, {ID: "n2", Version: version}}}
		New(&cli.Console{Out: &out, Getenv: func(string) string { return "" }}, nil).upgradeTable(u)
		if !strings.Contains(out.String(), want) {
			t.Errorf("with n2 on %s:\n%s", version, &out)
		}
	}
}
