// Package inprocess runs commands of kvctl in the calling process, for jepsen-lite. Its operator types them, and its
// simulations record kvctl check run in virtual time. It is not meant for applications.
package inprocess

import (
	"bytes"
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/backups"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/checks"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/faults"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/operations"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/setup"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

// Kvctl returns a function that runs the commands cluster, keyspace, node, backup and doctor on a cluster.
func Kvctl(cluster localcluster.Cluster) nemesis.Kvctl {
	return func(ctx context.Context, args ...string) ([]byte, error) {
		var out bytes.Buffer
		ui := &cli.Console{In: strings.NewReader(""), Out: &out, Err: io.Discard, Getenv: func(string) string { return "" }}
		selector := target.NewSelector(ui.Getenv)
		selector.Demo = cluster
		commands := setup.New(ui, selector)
		root := &cobra.Command{Use: "kvctl", SilenceErrors: true, SilenceUsage: true}
		root.PersistentFlags().StringVarP(&ui.Output, "output", "o", "table", "")
		root.AddCommand(
			commands.Cluster(), commands.Keyspace(), backups.Command(ui, selector), operations.New(ui, selector).Doctor(),
			faults.New(ui, selector).Node(commands.NodeList(), commands.NodeRecover()),
		)
		root.SetArgs(args)
		err := root.ExecuteContext(ctx)
		return out.Bytes(), err
	}
}

// Record records the run that the flags of kvctl check run describe, on a cluster in this process, and calls
// recorded before it stops the cluster. The progress goes to progress, and the logs of the nodes to logs. Record returns
// Invalid or Unsupported without a call of recorded if the flags are refused.
func Record(ctx context.Context, flags []string, progress, logs io.Writer, recorded func(*scenario.Recording)) error {
	return checks.New(&cli.Console{Out: progress, Err: progress}, nil, Kvctl).Record(ctx, flags, logs, recorded)
}
