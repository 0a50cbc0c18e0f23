package setup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (cs *Commands) balanceCommand() *cobra.Command {
	return cli.Group("balance", "show, pause and resume the spreading of replicas and leaders",
		cs.balancePlanCommand(), cs.balanceWaitCommand(),
		cs.balancePauseCommand("pause", "begin no more moves of replicas and leaders; those in progress are completed", true),
		cs.balancePauseCommand("resume", "let replicas and leaders spread again", false))
}

// balancePlan is what cluster balance plan and wait print with -o json.
type balancePlan struct {
	clusterstate.Balancing
	Moves []replicaMove `json:"moves"` // those in progress come first
}

type replicaMove struct {
	Keyspace string `json:"keyspace"`
	Group    string `json:"group"`
	From     string `json:"from"`
	To       string `json:"to"`
	State    string `json:"state"` // running or planned
}

func (p *balancePlan) add(state string, moves []*kvpb.ReplicaMove) {
	for _, m := range moves {
		p.Moves = append(p.Moves, replicaMove{m.GetKeyspace(), m.GetGroup(), m.GetFrom(), m.GetTo(), state})
	}
}

// askPlan returns the plan as the catalog's majority has it now.
func askPlan(ctx context.Context, c localcluster.Cluster) (balancePlan, error) {
	resp, err := target.CallAny(ctx, c, kvpb.AdminClient.BalancePlan, &kvpb.BalancePlanRequest{})
	p := balancePlan{Moves: []replicaMove{}}
	if err != nil {
		return p, err
	}
	p.Paused, p.Running, p.Planned = resp.GetPaused(), len(resp.GetRunning()), len(resp.GetPlanned())
	p.add("running", resp.GetRunning())
	p.add("planned", resp.GetPlanned())
	if len(p.Moves) > 0 {
		p.WaitsFor = target.ReportedState(ctx, c).Balancing.WaitsFor
	}
	return p, nil
}

// describeBalancing returns the progress of balancing in one line.
func describeBalancing(b clusterstate.Balancing) string {
	moves := fmt.Sprintf("%s running, %d planned", format.Count(b.Running, "move"), b.Planned)
	switch {
	case b.Paused:
		return "balancing is paused: " + moves
	case b.Running+b.Planned == 0:
		return "the replicas are balanced"
	case b.WaitsFor != "" && b.Planned > 0:
		return "balancing: " + moves + "; waiting because " + b.WaitsFor
	}
	return "balancing: " + moves
}

func (cs *Commands) balancePlanCommand() *cobra.Command {
	return &cobra.Command{
		Use: "plan", Short: "list the moves of replicas that are in progress or planned", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl cluster balance plan
  kvctl cluster balance plan -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cs.target.Within(cmd, target.AdminTimeout, func(ctx context.Context, c localcluster.Cluster) error {
				p, err := askPlan(ctx, c)
				if err != nil {
					return err
				}
				return cs.ui.Show(p, func() { cs.planTable(p) })
			})
		},
	}
}

func (cs *Commands) planTable(p balancePlan) {
	fmt.Fprintln(cs.ui.Out, describeBalancing(p.Balancing))
	if len(p.Moves) == 0 {
		return
	}
	rows := [][]string{{"KEYSPACE", "GROUP", "FROM", "TO", "STATE"}}
	for _, m := range p.Moves {
		rows = append(rows, []string{m.Keyspace, m.Group, format.Dash(m.From), format.Dash(m.To), m.State})
	}
	cs.ui.Table(rows)
}

func (cs *Commands) balanceWaitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait", Short: "wait until no replica has to move any more", Args: cli.RangeArgs(0, 0),
		Long: "Wait until the replicas are balanced or, if balancing is paused, until the moves in progress are\n" +
			"complete. Balancing continues if the command times out.",
		Example: `  kvctl cluster balance wait
  kvctl cluster balance wait --timeout 2h`,
		RunE: cs.target.Run(func(ctx context.Context, c localcluster.Cluster, _ []string) error {
			p, err := cs.awaitBalance(ctx, c)
			if err != nil {
				return err
			}
			return cs.ui.Show(p, func() { fmt.Fprintln(cs.ui.Out, cs.ui.Green("✓"), describeBalancing(p.Balancing)) })
		}),
	}
	cmd.Flags().Duration("timeout", 10*time.Minute, "how long to wait")
	return cmd
}

// awaitBalance shows the progress of balancing until it has ended. Once a node has answered, it also waits
// through times in which the catalog is unavailable.
func (cs *Commands) awaitBalance(ctx context.Context, c localcluster.Cluster) (balancePlan, error) {
	last, report := "", cs.ui.ProgressOnChange()
	for range sleep.Ticks(ctx, time.Second) {
		p, err := askPlan(ctx, c)
		switch {
		case err != nil && last != "" && (ctx.Err() != nil || errors.Is(err, store.Unavailable)):
			continue
		case err != nil || p.Running == 0 && (p.Planned == 0 || p.Paused):
			return p, err
		}
		last = describeBalancing(p.Balancing)
		report(last)
	}
	return balancePlan{}, &store.Error{
		Code: store.Unavailable, Op: "balance", Cause: context.Cause(ctx),
		Msg: "stopped waiting, but balancing continues; " + last, Try: "kvctl cluster balance plan",
	}
}

func (cs *Commands) balancePauseCommand(use, short string, paused bool) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: cli.RangeArgs(0, 0),
		Example: fmt.Sprintf("  kvctl cluster balance %s\n  kvctl cluster balance %[1]s --name test", use),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cs.target.Within(cmd, target.AdminTimeout, func(ctx context.Context, c localcluster.Cluster) error {
				_, err := target.CallAny(ctx, c, kvpb.AdminClient.PauseBalancing, &kvpb.PauseBalancingRequest{Paused: paused})
				if err != nil {
					return err
				}
				return cs.ui.Show(map[string]bool{"paused": paused}, func() { fmt.Fprintf(cs.ui.Out, "%s balancing is %sd\n", cs.ui.Green("✓"), use) })
			})
		},
	}
}
