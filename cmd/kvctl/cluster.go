package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (a *app) clusterCommand() *cobra.Command {
	cmd := group("cluster", "clusters of real processes on this machine",
		a.startCommand(), a.stopCommand(), a.statusCommand("status"), a.pageCommand(), a.seedsCommand(), a.certsCommand(), a.secureCommand(), a.addCommand(), a.removeCommand(), a.clusterRecoverCommand(), a.destroyCommand(), a.logsCommand(), a.listCommand())
	cmd.PersistentFlags().String("name", "", "name of the cluster (default: --cluster, KV_CLUSTER, or the current one)")
	a.complete(cmd, "name", a.clusterNames)
	return cmd
}

// named returns the value of --name, or "" if the command does not have that flag.
func named(cmd *cobra.Command) string {
	if f := cmd.Flag("name"); f != nil {
		return f.Value.String()
	}
	return ""
}

func (a *app) startCommand() *cobra.Command {
	var cfg localcluster.StartConfig
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "start", Short: "start a new cluster, or a stopped one again", Args: takes(0, 0),
		Example: `  kvctl cluster start
  kvctl cluster start -n 5 --name test --dir ./test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("nodes") && cfg.Nodes < 1 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("-n is %d, it must be at least 1", cfg.Nodes), Try: "-n 3"}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.start(ctx, named(cmd), cfg)
		},
	}
	cmd.Flags().IntVarP(&cfg.Nodes, "nodes", "n", 0, "number of nodes (default 3, or as many as there were)")
	cmd.Flags().StringVar(&cfg.Dir, "dir", "", "directory for the data")
	cmd.Flags().BoolVar(&cfg.Bare, "no-faults", false, "start nodes without support for fault rules, for measurements")
	cmd.Flags().BoolVar(&cfg.Plain, "plain", false, "start a new cluster without certificates, so that nothing is encrypted")
	cmd.Flags().DurationVar(&patience, "timeout", time.Minute, "how long to wait until every node is ready")
	return cmd
}

func (a *app) start(ctx context.Context, name string, cfg localcluster.StartConfig) error {
	r, err := a.registry()
	if err != nil {
		return err
	}
	cfg.Name = cmp.Or(name, a.cluster, a.getenv("KV_CLUSTER"), r.Current(), "dev")
	cfg.Command, cfg.Certs = nodeCommandLine(), a.certs
	cfg.Progress = func(node string) { a.progress("%s is ready", node) }
	began := time.Now()
	p, err := r.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = p.Release() }()
	status, err := survey(ctx, p)
	if err != nil {
		return err
	}
	return a.show(status, func() {
		fmt.Fprintf(a.out, "%s cluster %s: %d nodes in %s\n", a.green("✓"), cfg.Name, len(status.Nodes), format.Duration(time.Since(began)))
		a.nodeTable(status.Nodes)
	})
}

func (a *app) stopCommand() *cobra.Command {
	return &cobra.Command{
		Use: "stop", Short: "stop all nodes and keep the data", Args: takes(0, 0),
		Example: `  kvctl cluster stop
  kvctl cluster stop --name test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, err := a.procs(named(cmd))
			if err != nil {
				return err
			}
			if err := p.Close(); err != nil {
				return err
			}
			e, err := p.Entry()
			if err != nil {
				return err
			}
			return a.show(map[string]string{"name": e.Name, "state": "stopped"}, func() {
				fmt.Fprintf(a.out, "cluster %s is stopped; its data is in %s\n", e.Name, e.Dir)
			})
		},
	}
}

func (a *app) statusCommand(use string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: "show the nodes, the keyspaces and their leaders", Args: takes(0, 0),
		Example: `  kvctl cluster status
  kvctl cluster status -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withNamed(named(cmd), func(c localcluster.Cluster) error {
				status, err := survey(cmd.Context(), c)
				if err != nil {
					return err
				}
				return a.show(status, func() { a.statusTable(status) })
			})
		},
	}
}

// entry opens the cluster of processes that the command selects, and reads its entry in the registry.
func (a *app) entry(cmd *cobra.Command) (*localcluster.Procs, localcluster.Entry, error) {
	p, err := a.procs(named(cmd))
	if err != nil {
		return nil, localcluster.Entry{}, err
	}
	e, err := p.Entry()
	return p, e, err
}

func (a *app) seedsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "seeds", Short: "print the addresses of the nodes, for applications and --seeds", Args: takes(0, 0),
		Example: `  kvctl cluster seeds
  go run ./examples/shop --seeds "$(kvctl cluster seeds)"`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, e, err := a.entry(cmd)
			if err != nil {
				return err
			}
			var seeds []string
			for _, n := range e.Nodes {
				seeds = append(seeds, n.Listen)
			}
			return a.show(map[string]any{"name": e.Name, "seeds": seeds}, func() { fmt.Fprintln(a.out, strings.Join(seeds, ",")) })
		},
	}
}

func (a *app) certsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "certs", Short: "print the directory with the certificate for applications, client.Config.Certs", Args: takes(0, 0),
		Example: `  kvctl cluster certs
  kvctl get orders/42 --seeds "$(kvctl cluster seeds)" --certs "$(kvctl cluster certs)"`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, e, err := a.entry(cmd)
			if err != nil {
				return err
			}
			dir := e.UserCerts()
			if dir == "" {
				return &store.Error{Code: store.NotFound, Msg: "cluster " + e.Name + " has no certificates", Try: "kvctl cluster secure --name " + e.Name}
			}
			return a.show(map[string]any{"name": e.Name, "certs": dir}, func() { fmt.Fprintln(a.out, dir) })
		},
	}
}

func (a *app) secureCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "secure", Short: "give certificates to a cluster that has none, while it is in use", Args: takes(0, 0),
		Long: "Create certificates for a cluster that has none, and restart each of its nodes twice, one after\n" +
			"the other. Clients can go on reading and writing, and need no certificates until the cluster has\n" +
			"users. If the command is interrupted, repeat it.",
		Example: `  kvctl cluster secure
  kvctl cluster secure --name test`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			p, err := a.procs(named(cmd))
			if err != nil {
				return err
			}
			defer func() { _ = p.Release() }()
			if err := p.Secure(ctx, func(step string) { a.progress("%s", step) }); err != nil {
				return err
			}
			e, err := p.Entry()
			if err != nil {
				return err
			}
			return a.show(map[string]any{"name": e.Name, "certs": e.UserCerts()}, func() {
				fmt.Fprintf(a.out, "%s cluster %s has certificates; that for applications is in %s\n", a.green("✓"), e.Name, e.UserCerts())
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", 5*time.Minute, "how long it may take")
	return cmd
}

// withNamed calls do with the cluster called name or, if name is empty, with the selected cluster.
func (a *app) withNamed(name string, do func(localcluster.Cluster) error) error {
	if name == "" {
		return a.with(do)
	}
	p, err := a.procs(name)
	if err != nil {
		return err
	}
	return errors.Join(do(p), p.Release())
}

func (a *app) statusTable(s clusterstate.State) {
	fmt.Fprintf(a.out, "cluster %s\n", s.Name)
	a.nodeTable(s.Nodes)
	if len(s.Keyspaces) == 0 {
		if answered := func(n clusterstate.Node) bool {
			return n.State == "ready" || n.State == "starting" || n.State == clusterstate.NoQuorum
		}; !slices.ContainsFunc(s.Nodes, answered) {
			fmt.Fprintln(a.out, "no node answers, so the keyspaces are not known")
			return
		}
		fmt.Fprintln(a.out, "no keyspaces")
		return
	}
	rows := [][]string{{"KEYSPACE", "MODE", "GROUP", "LEADER", "TERM", "REPLICAS"}}
	for _, k := range s.Keyspaces {
		for _, g := range k.Groups {
			rows = append(rows, []string{k.Name, k.Mode, g.ID, format.Dash(g.Leader), format.Dash(strings.TrimPrefix(strconv.FormatUint(g.Term, 10), "0")), replicaList(g)})
		}
	}
	a.table(rows)
	a.losses(s.Keyspaces)
}

// losses prints how many writes the replicas that keep their data in memory lost in restarts.
func (a *app) losses(keyspaces []clusterstate.Keyspace) {
	for _, k := range keyspaces {
		for _, g := range k.Groups {
			for _, r := range g.Replicas {
				if r.Lost > 0 {
					fmt.Fprintf(a.out, "%s group %s at %s: %s that it held in memory %s gone after %s\n", k.Name, g.ID, r.Node,
						format.Count(int(r.Lost), "write"), isAre(r.Lost), format.Count(int(r.Emptied), "restart"))
				}
			}
		}
	}
}

func isAre(n uint64) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

func replicaList(g clusterstate.Group) string {
	var names []string
	for _, r := range g.Replicas {
		name := r.Node
		switch {
		case r.Role == clusterstate.Unreachable:
			name += "(" + clusterstate.Unreachable + ")"
		case !r.Ready:
			name += "(not ready)"
		}
		if r.Behind > 0 && (r.Role == clusterstate.Unreachable || !r.Ready) { // a replica that is ready catches up soon
			name += fmt.Sprintf("(%d behind)", r.Behind)
		}
		names = append(names, name)
	}
	return strings.Join(names, ",")
}

func (a *app) nodeTable(nodes []clusterstate.Node) {
	rows := [][]string{{"NODE", "STATE", "PID", "GRPC", "GROUPS"}}
	for _, n := range nodes {
		pid := format.Dash(strings.TrimPrefix(strconv.Itoa(n.PID), "0"))
		state := n.State
		if n.Drained {
			state += " (drained)"
		}
		if len(n.Reasons) > 0 {
			state += " (" + strings.Join(n.Reasons, ", ") + ")"
		}
		rows = append(rows, []string{n.ID, state, pid, n.GRPC, strconv.Itoa(n.Groups)})
	}
	a.table(rows)
}

func (a *app) destroyCommand() *cobra.Command {
	var consent *consent
	cmd := &cobra.Command{
		Use: "destroy", Short: "stop all nodes and delete the data", Args: takes(0, 0),
		Example: `  kvctl cluster destroy
  kvctl cluster destroy --name test --yes`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, e, err := a.entry(cmd)
			if err != nil {
				return err
			}
			if err := consent.to(cmd.Context(), fmt.Sprintf("delete cluster %s and everything in %s?", e.Name, e.Dir)); err != nil {
				return err
			}
			if err := p.Destroy(); err != nil {
				return err
			}
			return a.show(map[string]string{"name": e.Name, "state": "destroyed"}, func() { fmt.Fprintf(a.out, "cluster %s is deleted\n", e.Name) })
		},
	}
	consent = a.consent(cmd)
	return cmd
}

func (a *app) logsCommand() *cobra.Command {
	lines := 0
	cmd := &cobra.Command{
		Use: "logs NODE", Short: "print the log of a node", Args: takes(1, 1),
		Example: `  kvctl cluster logs n1
  kvctl cluster logs n2 --lines 20 --name test`,
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := a.procs(named(cmd))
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
			return a.show(map[string]any{"node": args[0], "file": path, "lines": last}, func() { fmt.Fprintln(a.out, strings.Join(last, "\n")) })
		},
	}
	cmd.Flags().IntVar(&lines, "lines", 100, "number of lines, from the end")
	return cmd
}

// listedCluster is a row of kvctl cluster list.
type listedCluster struct {
	Name    string `json:"name"`
	Current bool   `json:"current"`
	Dir     string `json:"dir"`
	Nodes   int    `json:"nodes"`
	Up      int    `json:"up"`
	State   string `json:"state"` // up, partly up, down
}

func (a *app) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the clusters on this machine", Args: takes(0, 0),
		Example: `  kvctl cluster list
  kvctl cluster list -o json`,
		RunE: func(*cobra.Command, []string) error {
			r, err := a.registry()
			if err != nil {
				return err
			}
			names, err := r.Names()
			if err != nil {
				return err
			}
			list := []listedCluster{}
			for _, name := range names {
				e, err := r.Entry(name)
				if err != nil {
					return err
				}
				list = append(list, listed(e, name == r.Current()))
			}
			return a.show(map[string]any{"clusters": list}, func() { a.clusterTable(list) })
		},
	}
}

func listed(e localcluster.Entry, current bool) listedCluster {
	l := listedCluster{Name: e.Name, Current: current, Dir: e.Dir, Nodes: len(e.Nodes), State: "partly up"}
	for _, n := range e.Nodes {
		if n.State() != "down" {
			l.Up++
		}
	}
	switch l.Up {
	case 0:
		l.State = "down"
	case l.Nodes:
		l.State = "up"
	}
	return l
}

func (a *app) clusterTable(list []listedCluster) {
	if len(list) == 0 {
		fmt.Fprintln(a.out, "no clusters; kvctl cluster start creates one")
		return
	}
	rows := [][]string{{"", "CLUSTER", "STATE", "NODES", "DIR"}}
	for _, l := range list {
		mark := " "
		if l.Current {
			mark = "*"
		}
		rows = append(rows, []string{mark, l.Name, l.State, fmt.Sprintf("%d/%d", l.Up, l.Nodes), l.Dir})
	}
	a.table(rows)
}
