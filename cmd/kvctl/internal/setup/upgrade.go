package setup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (cs *Commands) upgradeCommand() *cobra.Command {
	var dryRun bool
	var patience time.Duration
	var consent *cli.Confirmation
	cmd := &cobra.Command{
		Use: "upgrade", Short: "finish an upgrade: raise the cluster version", Args: cli.RangeArgs(0, 0),
		Long: "Finish an upgrade, once all nodes run this release. Until then the cluster keeps its version, uses only\n" +
			"that version's features, and can be downgraded. Afterwards it cannot. Clients can keep reading and writing.\n" +
			"Nothing is changed unless every node responds and knows the new version. If the command is\n" +
			"interrupted, repeat it.",
		Example: `  kvctl cluster upgrade --dry-run
  kvctl cluster upgrade --yes --seeds 10.0.0.1:7400 --certs ./alice`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cs.target.WithNamed(target.NameFlag(cmd), func(c localcluster.Cluster) error {
				u, err := checkUpgrade(cmd.Context(), c, patience)
				if err == nil && !dryRun && !u.Finished {
					if err = cs.confirmUpgrade(cmd, consent, u); err == nil {
						u, err = cs.finishUpgrade(cmd.Context(), c, u, patience)
					}
				}
				if err != nil {
					return err
				}
				return cs.ui.Show(u, func() { cs.upgradeTable(u) })
			})
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check the nodes, and change nothing")
	cmd.Flags().DurationVar(&patience, "timeout", 2*time.Minute, "how long to wait for the nodes")
	consent = cs.ui.AllowConfirmation(cmd)
	return cmd
}

// upgrade is the state of an upgrade. Encoded as JSON it is what cluster upgrade prints.
type upgrade struct {
	Format         string       `json:"format"` // progress to NewestVersion: old, prepared or new
	ClusterVersion uint32       `json:"cluster_version"`
	NewestVersion  uint32       `json:"newest_version"`
	Finished       bool         `json:"finished"`
	Nodes          []nodeFormat `json:"nodes"`

	begun   bool     // the cluster cannot go back
	waiting []string // the nodes that the next step waits for, each with the reason
	try     []string // what to do about these nodes
	silent  []string // those of them that do not answer
}

type nodeFormat struct {
	ID             string `json:"id"`
	Version        string `json:"version"`
	Format         string `json:"format"`
	ClusterVersion uint32 `json:"cluster_version"`
}

func formatName(f kvpb.Format) string {
	return strings.ToLower(strings.TrimPrefix(f.String(), "FORMAT_"))
}

func upgradeOf(r *kvpb.FinishUpgradeResponse) upgrade {
	u := upgrade{
		Format: formatName(r.GetFormat()), ClusterVersion: r.GetClusterVersion(), NewestVersion: r.GetNewestVersion(),
		Finished: r.GetFinished(), begun: r.GetFormat() > kvpb.Format_FORMAT_OLD,
	}
	for _, n := range r.GetNodes() {
		name := n.GetNode()
		u.Nodes = append(u.Nodes, nodeFormat{name, n.GetVersion(), formatName(n.GetFormat()), n.GetClusterVersion()})
		switch {
		case !n.GetAnswers():
			u.waiting = append(u.waiting, name+" does not respond")
			u.silent = append(u.silent, name)
			u.try = append(u.try, "start "+name+"; if it is permanently lost, kvctl doctor says whether it can be removed")
		case n.GetFormat() == kvpb.Format_FORMAT_UNSPECIFIED:
			u.waiting = append(u.waiting, name+" runs an earlier release")
			u.try = append(u.try, "restart "+name+" with this release")
		case n.GetFormat() < r.GetFormat(), n.GetClusterVersion() < r.GetClusterVersion():
			u.waiting = append(u.waiting, name+" has not changed its directory yet")
		}
	}
	return u
}

// unfinished returns the error of an upgrade that waits for nodes, or was interrupted by cause.
func (u upgrade) unfinished(cause error) error {
	msg := "the upgrade is not finished"
	if !u.begun && cause == nil {
		msg = "the upgrade cannot be finished yet, and nothing was changed"
	}
	if len(u.waiting) > 0 {
		msg += ": " + strings.Join(u.waiting, ", ")
	}
	try := advice.Format("%v again", advice.Upgrade())
	if len(u.try) > 0 {
		try = advice.Text(strings.Join(u.try, "; ") + "; then " + try.Text)
	}
	if len(u.silent) > 0 {
		try = advice.BringBack(u.silent...).Before(advice.Upgrade()).As(try.Text)
	}
	return try.On(&store.Error{Code: store.Unavailable, Op: "upgrade", Msg: msg, Cause: cause})
}

// callUpgrade calls FinishUpgrade at any node that knows the newest cluster version.
func callUpgrade(ctx context.Context, c localcluster.Cluster, dryRun bool) (upgrade, error) {
	var resp *kvpb.FinishUpgradeResponse
	var failure error // of the last such node
	err := target.OnAnyNode(ctx, c, func(admin kvpb.AdminClient) (err error) {
		resp, err = admin.FinishUpgrade(ctx, &kvpb.FinishUpgradeRequest{DryRun: dryRun})
		err = protocol.FromStatus(err)
		knowsLess := err == nil && clusterversion.Version(resp.GetNewestVersion()) < clusterversion.Newest
		if !knowsLess {
			failure = err
		} else if failure == nil {
			return &store.Error{
				Code: store.Unavailable, Op: "upgrade", Msg: "all reachable nodes run an earlier release",
				Try: fmt.Sprintf("restart one node after the other with this release; then %v again", advice.Upgrade()),
			}
		}
		return failure
	})
	return upgradeOf(resp), err
}

// checkUpgrade returns the state of the upgrade. It returns an error if a node needs the operator's help.
func checkUpgrade(ctx context.Context, c localcluster.Cluster, patience time.Duration) (upgrade, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	u, err := callUpgrade(ctx, c, true)
	if err == nil && len(u.try) > 0 {
		err = u.unfinished(nil)
	}
	return u, err
}

// confirmUpgrade asks for confirmation if the cluster can still go back.
func (cs *Commands) confirmUpgrade(cmd *cobra.Command, consent *cli.Confirmation, u upgrade) error {
	if u.begun {
		return nil
	}
	if err := consent.Check(cmd); err != nil {
		return err
	}
	return consent.Ask(cmd.Context(), fmt.Sprintf("finish the upgrade of %s, which has %s? You cannot downgrade afterwards.",
		cs.target.Describe(target.NameFlag(cmd)), format.Count(len(u.Nodes), "node")))
}

// upgradePause is the time between two calls that continue an upgrade.
const upgradePause = 500 * time.Millisecond

// finishUpgrade continues the upgrade u until all nodes use the new version. It waits for nodes that fail
// meanwhile.
func (cs *Commands) finishUpgrade(ctx context.Context, c localcluster.Cluster, u upgrade, patience time.Duration) (upgrade, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cs.ui.Progress("raising %s to cluster version %d; earlier releases cannot run them afterwards",
		format.Count(len(u.Nodes), "node"), u.NewestVersion)
	report := cs.ui.ProgressOnChange()
	for {
		next, err := callUpgrade(ctx, c, false)
		switch {
		case err == nil && next.Finished:
			return next, nil
		case err == nil:
			u = next
		case ctx.Err() == nil && !store.AsError(err).Retryable() && !errors.Is(err, store.Unknown):
			return u, err
		}
		if len(u.waiting) > 0 {
			report("waiting: " + strings.Join(u.waiting, ", "))
		}
		if sleep.For(ctx, upgradePause) != nil {
			return u, u.unfinished(context.Cause(ctx))
		}
	}
}

// otherReleases returns the nodes that run another release than this program. Releases may share a cluster version.
func (u upgrade) otherReleases() (names []string) {
	for _, n := range u.Nodes {
		if n.Version != node.Version() {
			names = append(names, n.ID)
		}
	}
	return names
}

func (cs *Commands) upgradeTable(u upgrade) {
	rows := [][]string{{"NODE", "VERSION", "FORMAT", "CLUSTER VERSION"}}
	for _, n := range u.Nodes {
		rows = append(rows, []string{n.ID, n.Version, n.Format, fmt.Sprint(n.ClusterVersion)})
	}
	cs.ui.Table(rows)
	if others := u.otherReleases(); u.Finished && len(others) > 0 {
		fmt.Fprintf(cs.ui.Out, "all nodes use cluster version %d, which needs no change, but not all run this release (%s): %s\n",
			u.ClusterVersion, node.Version(), strings.Join(others, ", "))
		return
	}
	if u.Finished {
		fmt.Fprintf(cs.ui.Out, "%s the upgrade is finished: all nodes use cluster version %d\n", cs.ui.Green("✓"), u.ClusterVersion)
		return
	}
	cs.ui.Advise("all nodes are ready; kvctl cluster upgrade raises the cluster to version %d, after which you cannot downgrade",
		u.NewestVersion)
}
