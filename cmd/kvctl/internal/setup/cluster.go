// Package setup has the commands that create, show, change and recover clusters and keyspaces: kvctl
// cluster, kvctl keyspace, and list and recover of kvctl node.
package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Commands builds the commands of this package. Each method returns a new command.
type Commands struct {
	ui     *cli.Console
	target *target.Selector
}

// New returns commands that print to ui and work on the cluster that t selects.
func New(ui *cli.Console, t *target.Selector) *Commands { return &Commands{ui, t} }

// Cluster returns the command kvctl cluster.
func (cs *Commands) Cluster() *cobra.Command {
	cmd := cli.Group("cluster", "clusters of real processes on this machine",
		cs.startCommand(), cs.stopCommand(), cs.Status("status"), cs.pageCommand(), cs.seedsCommand(), cs.certsCommand(), cs.secureCommand(), cs.upgradeCommand(), cs.ClusterAdd(), cs.ClusterRemove(), cs.balanceCommand(), cs.clusterRecoverCommand(), cs.destroyCommand(), cs.logsCommand(), cs.listCommand())
	cmd.PersistentFlags().String("name", "", "name of the cluster (default: --cluster, KV_CLUSTER, or the current one)")
	cs.target.CompleteClusters(cmd, "name")
	return cmd
}

func (cs *Commands) startCommand() *cobra.Command {
	var cfg localcluster.StartConfig
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "start", Short: "start a new cluster, or a stopped one again", Args: cli.RangeArgs(0, 0),
		Long: "Start a new cluster, or a stopped one again. The command prints the addresses of the seeds,\n" +
			"the web UI, the HTTP API and the Redis protocol, and a command to try for each.\n\n" +
			"With --port 7400, n1 has its seed at 7400, the web UI at 7403, HTTP at 7404 and Redis at 7405.\n" +
			"The ports of n2 begin at 7410, and so on.",
		Example: `  kvctl cluster start
  kvctl cluster start --port 7400
  kvctl cluster start -n 5 --name test --dir ./test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("nodes") && cfg.Nodes < 1 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("-n is %d, it must be at least 1", cfg.Nodes), Try: "-n 3"}
			}
			if cmd.Flags().Changed("port") && cfg.Port < 1 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--port is %d, it must be at least 1", cfg.Port), Try: "--port 7400"}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return cs.start(ctx, target.NameFlag(cmd), cfg)
		},
	}
	cmd.Flags().IntVarP(&cfg.Nodes, "nodes", "n", 0, fmt.Sprintf("number of nodes, at most %d (default 3, or as many as there were)", localcluster.MaxNodes))
	cmd.Flags().IntVar(&cfg.Port, "port", 0, "first of the fixed ports of a new cluster, ten for each node (default: random ports)")
	cmd.Flags().StringVar(&cfg.Dir, "dir", "", "directory for the data")
	cmd.Flags().BoolVar(&cfg.Bare, "no-faults", false, "start nodes without support for fault rules, for measurements")
	cmd.Flags().BoolVar(&cfg.Plain, "plain", false, "start a new cluster without certificates, so that nothing is encrypted")
	cmd.Flags().DurationVar(&patience, "timeout", time.Minute, "how long to wait until every node is ready")
	return cmd
}

func (cs *Commands) start(ctx context.Context, name string, cfg localcluster.StartConfig) error {
	cfg.Name = name
	cfg.Progress = func(node string) { cs.ui.Progress("%s is ready", node) }
	began := time.Now()
	p, err := cs.target.Start(ctx, &cfg)
	if err != nil {
		return err
	}
	defer func() { _ = p.Release() }()
	e, err := p.Entry()
	if err != nil {
		return err
	}
	if e.Bare != cfg.Bare {
		setting := "without"
		if e.Bare {
			setting = "with"
		}
		cs.ui.Progress("warning: cluster %s was running %s --no-faults, and still is; to change that, run kvctl cluster stop --name %[1]s first", e.Name, setting)
	}
	status, err := survey(ctx, p)
	if err != nil {
		return err
	}
	return cs.ui.Show(status, func() {
		fmt.Fprintf(cs.ui.Out, "%s cluster %s: %s in %s\n", cs.ui.Green("✓"), cfg.Name, format.Count(len(status.Nodes), "node"), format.Duration(time.Since(began)))
		cs.nodeTable(status.State, true)
		cs.printConnect(status.Connect)
	})
}

func (cs *Commands) stopCommand() *cobra.Command {
	return &cobra.Command{
		Use: "stop", Short: "stop all nodes and keep the data", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl cluster stop
  kvctl cluster stop --name test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, e, err := cs.entry(cmd)
			if err != nil {
				return err
			}
			if err := p.Close(); err != nil {
				return err
			}
			return cs.ui.Show(map[string]string{"name": e.Name, "state": "stopped"}, func() {
				fmt.Fprintf(cs.ui.Out, "cluster %s is stopped; its data is in %s\n", e.Name, e.Dir)
			})
		},
	}
}

// entry opens the cluster of processes that the command selects, and reads its entry in the registry.
func (cs *Commands) entry(cmd *cobra.Command) (*localcluster.Procs, localcluster.Entry, error) {
	p, err := cs.target.Procs(target.NameFlag(cmd))
	if err != nil {
		return nil, localcluster.Entry{}, err
	}
	e, err := p.Entry()
	return p, e, err
}

func (cs *Commands) seedsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "seeds", Short: "print the addresses of the nodes, for applications and --seeds", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl cluster seeds
  go run ./examples/shop --seeds "$(kvctl cluster seeds)"`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, e, err := cs.entry(cmd)
			if err != nil {
				return err
			}
			var seeds []string
			for _, n := range e.Nodes {
				seeds = append(seeds, n.Listen)
			}
			return cs.ui.Show(map[string]any{"name": e.Name, "seeds": seeds}, func() { fmt.Fprintln(cs.ui.Out, strings.Join(seeds, ",")) })
		},
	}
}

func (cs *Commands) certsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "certs", Short: "print the directory with the certificate for applications, client.Config.Certs", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl cluster certs
  kvctl get orders/42 --seeds "$(kvctl cluster seeds)" --certs "$(kvctl cluster certs)"`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, e, err := cs.entry(cmd)
			if err != nil {
				return err
			}
			dir := e.UserCerts()
			if dir == "" {
				return &store.Error{Code: store.NotFound, Msg: "cluster " + e.Name + " has no certificates", Try: "kvctl cluster secure --name " + e.Name}
			}
			return cs.ui.Show(map[string]any{"name": e.Name, "certs": dir}, func() { fmt.Fprintln(cs.ui.Out, dir) })
		},
	}
}

func (cs *Commands) secureCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "secure", Short: "enable TLS on a running cluster", Args: cli.RangeArgs(0, 0),
		Long: "Create certificates for a cluster that has none, and restart each of its nodes twice, one after\n" +
			"the other. Clients can keep reading and writing, and need no certificates until the cluster has\n" +
			"users. If the command is interrupted, repeat it.",
		Example: `  kvctl cluster secure
  kvctl cluster secure --name test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			p, err := cs.target.Procs(target.NameFlag(cmd))
			if err != nil {
				return err
			}
			defer func() { _ = p.Release() }()
			if err := p.Secure(ctx, func(step string) { cs.ui.Progress("%s", step) }); err != nil {
				return err
			}
			e, err := p.Entry()
			if err != nil {
				return err
			}
			return cs.ui.Show(map[string]any{"name": e.Name, "certs": e.UserCerts()}, func() {
				fmt.Fprintf(cs.ui.Out, "%s cluster %s has certificates; that for applications is in %s\n", cs.ui.Green("✓"), e.Name, e.UserCerts())
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", 5*time.Minute, "how long it may take")
	return cmd
}

func (cs *Commands) destroyCommand() *cobra.Command {
	var consent *cli.Confirmation
	cmd := &cobra.Command{
		Use: "destroy", Short: "stop all nodes and delete the data", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl cluster destroy
  kvctl cluster destroy --name test --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, e, err := cs.entry(cmd)
			if err != nil {
				return err
			}
			question := fmt.Sprintf("delete cluster %s and everything in %s?", e.Name, e.Dir)
			if e.Displaced() {
				question = fmt.Sprintf("delete cluster %s, and keep the other cluster that is now in %s?", e.Name, e.Dir)
			}
			if err := consent.Ask(cmd.Context(), question); err != nil {
				return err
			}
			if err := p.Destroy(); err != nil {
				return err
			}
			return cs.ui.Show(map[string]string{"name": e.Name, "state": "destroyed"}, func() { fmt.Fprintf(cs.ui.Out, "cluster %s is deleted\n", e.Name) })
		},
	}
	consent = cs.ui.RequireConfirmation(cmd)
	return cmd
}

func (cs *Commands) logsCommand() *cobra.Command {
	lines := 0
	cmd := &cobra.Command{
		Use: "logs NODE", Short: "print the log of a node", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl cluster logs n1
  kvctl cluster logs n2 --lines 20 --name test`,
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := cs.target.Procs(target.NameFlag(cmd))
			if err != nil {
				return err
			}
			path, err := p.Log(args[0])
			if err != nil {
				return err
			}
			b, err := os.ReadFile(path)
			if err != nil {
				return fmt.Errorf("logs: %w", err)
			}
			all := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
			last := all[max(0, len(all)-lines):]
			return cs.ui.Show(map[string]any{"node": args[0], "file": path, "lines": last}, func() { fmt.Fprintln(cs.ui.Out, strings.Join(last, "\n")) })
		},
	}
	cmd.Flags().IntVar(&lines, "lines", 100, "number of lines, from the end")
	return cmd
}

// ClusterAdd returns the command kvctl cluster add.
func (cs *Commands) ClusterAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add [NAME]", Short: "add a node to the cluster", Args: cli.RangeArgs(0, 1),
		Long: "Start one more node. It gets a copy of the catalog and a vote in it. A few seconds later\n" +
			"replicas and leaders begin to move to it, until the nodes are balanced: see kvctl cluster balance.",
		Example: `  kvctl cluster add
  kvctl cluster add n6 --name test`,
		RunE: cs.target.Run(func(ctx context.Context, c localcluster.Cluster, args []string) error {
			cs.ui.Progress("starting a node")
			name, err := c.Add(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return cs.ui.Show(map[string]any{"added": name, "nodes": c.Nodes()}, func() {
				fmt.Fprintf(cs.ui.Out, "%s %s is ready and votes: %s\n", cs.ui.Green("✓"), name, format.Count(len(c.Nodes()), "node"))
			})
		}),
	}
	cmd.Flags().Duration("timeout", time.Minute, "how long to wait until it votes")
	return cmd
}

// removedJSON is what cluster remove prints with -o json.
type removedJSON struct {
	Removed string   `json:"removed"`
	Moved   []string `json:"moved"` // groups in which another node took its place
	Nodes   []string `json:"nodes"` // the remaining nodes
}

// ClusterRemove returns the command kvctl cluster remove.
func (cs *Commands) ClusterRemove() *cobra.Command {
	var dead, cancel bool
	var consent *cli.Confirmation
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "remove NODE [--dead] | [NODE] --cancel", Short: "remove a node permanently", Args: cli.RangeArgs(0, 1),
		Long: "Remove a node. Its leaderships and its replicas move to other nodes first; then its process\n" +
			"exits. Its name and its data directory cannot be used again. With --dead nothing waits for the\n" +
			"node, and the ap writes that only it holds are lost. A removal is rejected if a group would lose\n" +
			"its majority or its only copy. Until the node is out, --cancel lets it stay, except after --dead.\n" +
			"Without NODE it cancels all removals at once.",
		Example: `  kvctl cluster remove n2
  kvctl cluster remove n2 --cancel
  kvctl cluster remove n2 --dead`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dead && cancel {
				return cli.Invalid("--dead and --cancel exclude each other", "only one of them")
			}
			if len(args) == 0 && !cancel {
				return cli.Invalid("a node must be given", "kvctl cluster remove NODE")
			}
			if dead && cli.IsTerminal(cs.ui.In) && cli.IsTerminal(cs.ui.Err) { // scripts need no --yes
				question := fmt.Sprintf("remove %s from %s permanently, and lose the ap writes that only it holds?", args[0], cs.target.Describe(target.NameFlag(cmd)))
				if err := consent.Ask(cmd.Context(), question); err != nil {
					return err
				}
			}
			return cs.target.Within(cmd, patience, func(ctx context.Context, c localcluster.Cluster) error {
				if cancel {
					return cs.cancelRemoval(ctx, c, strings.Join(args, ""))
				}
				moved, err := c.Remove(ctx, args[0], dead, func(step string) { cs.ui.Progress("%s", step) })
				if err != nil {
					return err
				}
				out := removedJSON{Removed: args[0], Moved: append([]string{}, moved...), Nodes: c.Nodes()}
				return cs.ui.Show(out, func() { cs.removed(out, dead) })
			})
		},
	}
	consent = cs.ui.AllowConfirmation(cmd)
	cmd.Flags().Lookup("yes").Usage = "do not ask before --dead on a terminal"
	cmd.Flags().BoolVar(&dead, "dead", false, "the node is lost and will not come back")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel a removal that is in progress, and keep the node")
	cmd.Flags().DurationVar(&patience, "timeout", 2*time.Minute, "how long to wait; the removal continues after that")
	return cmd
}

// cancelRemoval cancels the removal of a node, or all removals if node is empty.
func (cs *Commands) cancelRemoval(ctx context.Context, c localcluster.Cluster, node string) error {
	_, err := target.CallAny(ctx, c, kvpb.AdminClient.CancelRemoval, &kvpb.CancelRemovalRequest{Node: node})
	if err != nil {
		return err
	}
	return cs.ui.Show(map[string]string{"canceled": cmp.Or(node, "*")}, func() {
		fmt.Fprintf(cs.ui.Out, "%s %s stays in the cluster\n", cs.ui.Green("✓"), cmp.Or(node, "every node that was leaving"))
	})
}

func (cs *Commands) removed(r removedJSON, dead bool) {
	if dead {
		cs.ui.Progress("ap writes that only %s held are lost", r.Removed)
	}
	fmt.Fprintf(cs.ui.Out, "%s %s is out: %s left", cs.ui.Green("✓"), r.Removed, format.Count(len(r.Nodes), "node"))
	if len(r.Moved) > 0 {
		fmt.Fprintf(cs.ui.Out, "; moved: %s", strings.Join(r.Moved, ", "))
	}
	fmt.Fprintln(cs.ui.Out)
}
