package system

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// busyOrders is a cluster whose cp keyspace orders has running writers.
type busyOrders struct {
	*writers
	nodes *localcluster.Procs
}

func startBusyOrders(t *testing.T) busyOrders {
	p := startCluster(t, localcluster.StartConfig{Nodes: 3}, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	o := busyOrders{startWriters(t, connect(t, p), "orders", 2), p}
	o.awaitWrites(t, 50)
	return o
}

func (o busyOrders) alterCommand(t *testing.T, flags ...string) *exec.Cmd {
	cfg, err := o.nodes.Outside()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), kvctl(t), append([]string{"keyspace", "alter", "orders", "--yes", "-o", "json"}, flags...)...)
	cmd.Env = append(os.Environ(), "KV_HOME="+t.TempDir(), "KV_SEEDS="+strings.Join(cfg.Seeds, ","), "KV_CERTS="+cfg.Certs)
	return cmd
}

// migrate runs kvctl, checks the new layout, and waits until the writers have used it.
func (o busyOrders) migrate(t *testing.T, flag, mode string, groups int) {
	t.Helper()
	out, err := o.alterCommand(t, flag).Output()
	var got struct {
		Mode      string `json:"mode"`
		Groups    []any  `json:"groups"`
		Migration any    `json:"migration"`
	}
	if err != nil || json.Unmarshal(out, &got) != nil || got.Mode != mode || len(got.Groups) != groups || got.Migration == nil {
		t.Fatalf("%s: %v: %s", flag, err, out)
	}
	o.awaitWrites(t, 50)
}

func TestMigrationsKeepEveryAcknowledgedWrite(t *testing.T) {
	o := startBusyOrders(t)
	o.migrate(t, "--groups=8", "cp", 8)
	o.migrate(t, "--mode=ap", "ap", 8)
	o.migrate(t, "--mode=cp", "cp", 8)
	o.stop()
	o.verify(t, connect(t, o.nodes).Keyspace("orders"))
}

func TestKillingKvctlAbortsItsMigration(t *testing.T) {
	o := startBusyOrders(t)
	// The delay makes the migration last for seconds.
	if err := o.nodes.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: link.Any, Delay: 75 * time.Millisecond}}); err != nil {
		t.Fatal(err)
	}
	observer, err := o.nodes.Client(t.Context(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	cmd := o.alterCommand(t, "--groups=2")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	awaitCopy(t, observer, true)
	if err := cmd.Process.Kill(); err != nil || cmd.Wait() == nil {
		t.Fatalf("kvctl was not killed: %v", err)
	}
	if err := o.nodes.SetFaults(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	awaitCopy(t, observer, false)
	o.awaitWrites(t, 50)
	o.migrate(t, "--groups=2", "cp", 2) // fails if the first one has switched
	o.stop()
	o.verify(t, observer.Keyspace("orders"))
}

// awaitCopy waits until the staging keyspace of a migration exists, or until it does not.
func awaitCopy(t *testing.T, c *client.Client, exists bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range sleep.Ticks(ctx, 10*time.Millisecond) {
		topology, err := c.Topology(ctx)
		if _, found := topology.Keyspace(backup.MigrationName("orders")); err == nil && found == exists {
			return
		}
	}
	t.Fatalf("the copy exists: %v, want %v", !exists, exists)
}
