package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (a *app) addCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "add [NAME]", Short: "add a node to the cluster", Args: takes(0, 1),
		Long: "Start one more node. It gets a copy of the catalog and a vote in it. It gets replicas only of\n" +
			"groups that have too few, and of new keyspaces.",
		Example: `  kvctl cluster add
  kvctl cluster add n6 --name test`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.withNamed(named(cmd), func(c localcluster.Cluster) error {
				a.progress("starting a node")
				name, err := c.Add(ctx, strings.Join(args, ""))
				if err != nil {
					return err
				}
				return a.show(map[string]any{"added": name, "nodes": c.Nodes()}, func() {
					fmt.Fprintf(a.out, "%s %s is ready and votes: %s\n", a.green("✓"), name, format.Count(len(c.Nodes()), "node"))
				})
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", time.Minute, "how long to wait until it votes")
	return cmd
}

// removedJSON is what cluster remove prints with -o json.
type removedJSON struct {
	Removed string   `json:"removed"`
	Moved   []string `json:"moved"` // groups in which another node took its place
	Nodes   []string `json:"nodes"` // the remaining nodes
}

func (a *app) removeCommand() *cobra.Command {
	var dead bool
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "remove NODE [--dead]", Short: "remove a node permanently", Args: takes(1, 1),
		Long: "Remove a node. Its leaderships and its replicas move to other nodes first; then its process\n" +
			"ends. Its name and its data directory cannot be used again. With --dead nothing waits for the\n" +
			"node. A removal is refused if a group would lose its majority or its only copy.",
		Example: `  kvctl cluster remove n2
  kvctl cluster remove n2 --dead`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.withNamed(named(cmd), func(c localcluster.Cluster) error {
				moved, err := c.Remove(ctx, args[0], dead, func(step string) { a.progress("%s", step) })
				if err != nil {
					return err
				}
				out := removedJSON{Removed: args[0], Moved: append([]string{}, moved...), Nodes: c.Nodes()}
				return a.show(out, func() { a.removed(out) })
			})
		},
	}
	cmd.Flags().BoolVar(&dead, "dead", false, "the node is lost and will not come back")
	cmd.Flags().DurationVar(&patience, "timeout", 2*time.Minute, "how long to wait; the removal continues after that")
	return cmd
}

func (a *app) removed(r removedJSON) {
	fmt.Fprintf(a.out, "%s %s is out: %s left", a.green("✓"), r.Removed, format.Count(len(r.Nodes), "node"))
	if len(r.Moved) > 0 {
		fmt.Fprintf(a.out, "; moved: %s", strings.Join(r.Moved, ", "))
	}
	fmt.Fprintln(a.out)
}

func (a *app) drainCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "drain NODE", Short: "move all leadership off a node, until it restarts", Args: takes(1, 1),
		Example: `  kvctl node drain n1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.with(func(c localcluster.Cluster) error {
				admin, err := c.Admin(args[0])
				if err != nil {
					return err
				}
				resp, err := admin.Drain(ctx, &kvpb.DrainRequest{})
				if err != nil {
					return protocol.FromStatus(err)
				}
				return a.show(map[string]any{"drained": args[0], "moved": resp.GetMoved()}, func() {
					fmt.Fprintf(a.out, "%s is drained: %s handed over; it leads again after kvctl node restart %[1]s\n", args[0], format.Count(int(resp.GetMoved()), "leadership"))
				})
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", 15*time.Second, "how long to wait until others lead")
	return cmd
}

func (a *app) transferCommand() *cobra.Command {
	var group uint32
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "transfer-leader KEYSPACE NODE", Short: "make a node the leader of a group of a cp keyspace", Args: takes(2, 2),
		Example: `  kvctl node transfer-leader orders n2
  kvctl node transfer-leader orders n2 --group 1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.with(func(c localcluster.Cluster) error {
				if _, err := targets(ctx, c, args[1:]); err != nil {
					return err
				}
				leader, err := transferLeader(ctx, c, &kvpb.TransferLeaderRequest{Keyspace: args[0], Shard: group, To: args[1]})
				if err != nil {
					return err
				}
				return a.show(map[string]any{"keyspace": args[0], "group": group, "leader": leader}, func() {
					fmt.Fprintf(a.out, "%s leads group %d of %s\n", leader, group, args[0])
				})
			})
		},
	}
	cmd.Flags().Uint32Var(&group, "group", 0, "which group, from 0")
	cmd.Flags().DurationVar(&patience, "timeout", 10*time.Second, "how long it may take")
	return cmd
}

// transferLeader asks the leader of the group to hand over its leadership, and returns the new
// leader. While the group has no leader, it tries again until ctx ends.
func transferLeader(ctx context.Context, c localcluster.Cluster, r *kvpb.TransferLeaderRequest) (leader string, err error) {
	ask := func(admin kvpb.AdminClient) error {
		resp, err := admin.TransferLeader(ctx, r)
		leader = resp.GetLeader()
		return protocol.FromStatus(err)
	}
	tick := time.NewTicker(glance / 5)
	defer tick.Stop()
	for {
		k, _ := answers(ctx, c).Keyspace(r.GetKeyspace())
		if at := k.Group(r.GetShard()).Leader; at == "" {
			err = onAnyNode(ctx, c, ask) // another node can report other errors, such as an unknown keyspace
		} else if admin, lost := c.Admin(at); lost != nil {
			err = lost
		} else {
			err = ask(admin)
		}
		if !errors.Is(err, store.NotLeader) {
			return leader, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return "", err
		}
	}
}

func (a *app) alterCommand() *cobra.Command {
	var replicas int
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "alter NAME --replicas N", Short: "change how many replicas a keyspace has", Args: takes(1, 1),
		Example: `  kvctl keyspace alter orders --replicas 5`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if replicas < 1 {
				return &store.Error{Code: store.Invalid, Keyspace: args[0], Msg: fmt.Sprintf("%d replicas: there must be at least 1", replicas), Try: "--replicas 3"}
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.with(func(c localcluster.Cluster) error {
				var k shard.Keyspace
				err := onAnyNode(ctx, c, func(admin kvpb.AdminClient) error {
					resp, err := admin.AlterKeyspace(ctx, &kvpb.AlterKeyspaceRequest{Name: args[0], Replicas: uint32(replicas)})
					if err == nil {
						k, err = protocol.FromKeyspace(resp.GetKeyspace())
					}
					return err
				})
				if err != nil {
					return err
				}
				if err := awaitServing(ctx, c, k); err != nil {
					return err
				}
				return a.show(keyspaceOf(k), func() { a.created(k) })
			})
		},
	}
	cmd.Flags().IntVar(&replicas, "replicas", 0, "number of replicas of each group")
	cmd.Flags().DurationVar(&patience, "timeout", time.Minute, "how long to wait; the change continues after that")
	return cmd
}
