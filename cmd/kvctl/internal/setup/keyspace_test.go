package setup

import (
	"context"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestLeaderZoneFlag(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		cfg := target.MemoryConfig(2, 1)
		cfg.Zone = func(node string) string { return "z" + node[1:] }
		c, err := localcluster.NewMemory(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, step := range []struct {
			line, zone string
			code       store.Code
		}{
			{"create ks --mode cp --leader-zone z3", "", store.Invalid},
			{"create ks --mode ap --leader-zone z1", "", store.Unsupported},
			{"create ks --mode cp --leader-zone z1", "z1", ""},
			{"alter ks", "", store.Invalid},
			{"alter ks --leader-zone z3", "", store.Invalid},
			{"alter ks --leader-zone z2 --replicas 0", "", store.Invalid},
			{"alter ks --leader-zone z2 --replicas 3", "", store.Invalid},
			{"show ks", "z1", ""},
			{"alter ks --leader-zone z2", "z2", ""},
			{"alter ks --replicas 1", "z2", ""},
			{"alter ks --leader-zone=", "", ""},
		} {
			out, code := runKeyspace(t.Context(), c, step.line)
			_, rest, _ := strings.Cut(out, "leaders prefer the zone ")
			if zone, _, _ := strings.Cut(rest, "\n"); zone != step.zone || code != step.code {
				t.Errorf("%s: error %q, output\n%s", step.line, code, out)
			}
		}
	})
}

// runKeyspace runs a command of kvctl keyspace, and returns its output and the code of its error.
func runKeyspace(ctx context.Context, c localcluster.Cluster, line string) (string, store.Code) {
	var out strings.Builder
	ui := &cli.Console{Out: &out, Err: &out, Getenv: func(string) string { return "" }}
	selector := target.NewSelector(ui.Getenv)
	selector.Demo = c
	cmd := New(ui, selector).Keyspace()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(strings.Fields(line))
	var code store.Code
	if err := cmd.ExecuteContext(ctx); err != nil {
		code = store.AsError(err).Code
		ui.Report(err)
	}
	return out.String(), code
}

func TestQuotaFlagAndSizes(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c, err := localcluster.NewMemory(t.Context(), target.MemoryConfig(3, 1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		want := func(line, text string) {
			if out, code := runKeyspace(t.Context(), c, line); code != "" || !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				t.Errorf("%s: error %q, want %q in\n%s", line, code, text, out)
			}
		}
		want("create ks --mode cp --groups 3 --replicas 1 --quota 1.5g", "its quota is 1.5 GiB")
		want("list", "0 B 1.5 GiB")
		want("alter ks --replicas 1", "its quota is 1.5 GiB")
		want("alter ks --quota 0", "keyspace ks")
		if err := c.Stop(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		want("show ks", "? - GROUP NODES SIZE")
	})
}

func TestCreateWhileOneNodeIsUnreachable(t *testing.T) {
	for _, fault := range []string{"killed", "partitioned"} {
		t.Run(fault, func(t *testing.T) {
			withKeyspace(t, func(t *testing.T, c *localcluster.Memory) {
				ctx := t.Context()
				expect(ctx, t, c, "create healthy --mode ap", "", "!warning")
				// The catalog keeps its leader, so that no request has an unknown outcome.
				node := "n3"
				for _, r := range target.ReportedState(ctx, c).Nodes[2].Status.GetReplicas() {
					if r.GetKeyspace() == contract.CatalogName && r.GetLeader() == node {
						node = "n2"
					}
				}
				err := c.SetFaults(ctx, link.Isolate(node, c.Nodes()))
				if err == nil && fault == "killed" {
					err = c.Kill(ctx, node)
				}
				if err != nil {
					t.Fatal(err)
				}
				expect(ctx, t, c, "create sole --mode cp --groups 3 --replicas 1", "", "!warning") // gossip still lists the node
				expect(ctx, t, c, "show sole", "", "!"+node)
				for _, mode := range []string{"cp", "ap"} {
					expect(ctx, t, c, "create "+mode+" --groups 3 --mode "+mode, "", "warning: "+mode+" is not ready yet on "+node+",")
				}
			})
		})
	}
}
