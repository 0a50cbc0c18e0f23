package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func (a *app) nodeCommand() *cobra.Command {
	return group("node", "list, stop, restart and drain nodes",
		a.nodeListCommand(),
		a.breakCommand("kill", "kill nodes, like kill -9", "killed", localcluster.Cluster.Kill),
		a.breakCommand("pause", "pause nodes, like SIGSTOP", "paused", localcluster.Cluster.Pause),
		a.breakCommand("resume", "resume paused nodes", "resumed", localcluster.Cluster.Resume),
		a.breakCommand("restart", "restart nodes with the data on their disks", "restarted", localcluster.Cluster.Restart),
		a.drainCommand(),
		a.transferCommand(),
		a.recoverCommand(),
	)
}

func (a *app) nodeListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "the nodes and their state", Args: takes(0, 0),
		Example: `  kvctl node list
  kvctl node list -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c localcluster.Cluster) error {
				status, err := survey(cmd.Context(), c)
				if err != nil {
					return err
				}
				return a.show(map[string]any{"nodes": status.Nodes}, func() { a.nodeTable(status.Nodes) })
			})
		},
	}
}

func (a *app) breakCommand(use, short, done string, do func(localcluster.Cluster, context.Context, string) error) *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: use + " NODE… | leader:KEYSPACE", Short: short, Args: takes(1, -1),
		Example: fmt.Sprintf("  kvctl node %s n1 n2\n  kvctl node %[1]s leader:orders", use),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.with(func(c localcluster.Cluster) error {
				nodes, err := targets(ctx, c, args)
				if err != nil {
					return err
				}
				err = together(nodes, func(name string) error { return do(c, ctx, name) }, func(name string) {
					if a.output == "table" {
						fmt.Fprintf(a.out, "%s %s\n", name, done)
					}
				}, func(left []string) {
					a.progress("waiting for %s; this ends on Ctrl-C, or after %v (--timeout)", strings.Join(left, ", "), patience)
				})
				if err != nil {
					return err
				}
				if a.output == "json" {
					a.json(map[string]any{done: nodes})
				}
				return nil
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", 30*time.Second, "how long it may take")
	return cmd
}

// slow is the interval at which a command reports the nodes that it still waits for.
const slow = 5 * time.Second

// together calls do for all nodes concurrently, because a node may need the others to become ready.
// It calls succeeded with each node that succeeded and, at intervals, waiting with the nodes that
// are left. It waits for all nodes and returns the first error.
func together(nodes []string, do func(string) error, succeeded func(string), waiting func(left []string)) error {
	type result struct {
		node string
		err  error
	}
	results := make(chan result)
	for _, name := range nodes {
		go func() { results <- result{name, do(name)} }()
	}
	tick := time.NewTicker(slow)
	defer tick.Stop()
	var first error
	for left := slices.Clone(nodes); len(left) > 0; {
		select {
		case <-tick.C:
			waiting(left)
		case r := <-results:
			left = slices.DeleteFunc(left, func(name string) bool { return name == r.node })
			if r.err == nil {
				succeeded(r.node)
			} else if first == nil {
				first = r.err
			}
		}
	}
	return first
}

// targets resolves arguments that are names of nodes or leader:KEYSPACE. It returns each node once.
// If one of them does not exist, it returns an error, and the command changes nothing.
func targets(ctx context.Context, c localcluster.Cluster, args []string) ([]string, error) {
	var nodes []string
	for _, arg := range args {
		found := []string{arg}
		if keyspace, ok := strings.CutPrefix(arg, "leader:"); ok {
			var err error
			if found, err = leaders(ctx, c, keyspace); err != nil {
				return nil, err
			}
		} else if !slices.Contains(c.Nodes(), arg) {
			return nil, &store.Error{
				Code: store.Invalid, Msg: fmt.Sprintf("there is no node %q", arg),
				Try: "one of " + strings.Join(c.Nodes(), ", ") + ", or leader:KEYSPACE",
			}
		}
		for _, name := range found {
			if !slices.Contains(nodes, name) {
				nodes = append(nodes, name)
			}
		}
	}
	return nodes, nil
}
