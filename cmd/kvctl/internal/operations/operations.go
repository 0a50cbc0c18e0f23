// Package operations has the commands that examine and secure a running cluster: kvctl doctor, top,
// use, cert, user and role.
package operations

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
)

// Commands builds the commands of this package. Each method returns a new command.
type Commands struct {
	ui     *cli.Console
	target *target.Selector
}

// New returns commands that print to ui and work on the cluster that t selects.
func New(ui *cli.Console, t *target.Selector) *Commands { return &Commands{ui, t} }

// Use returns the command kvctl use.
func (cs *Commands) Use() *cobra.Command {
	return &cobra.Command{
		Use: "use CLUSTER", Short: "make a cluster the current one", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl use test`,
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := cs.target.Registry()
			if err != nil {
				return err
			}
			if err := r.Use(args[0]); err != nil {
				return err
			}
			return cs.ui.Show(map[string]string{"current": args[0]}, func() { fmt.Fprintf(cs.ui.Out, "the current cluster is %s\n", args[0]) })
		},
	}
}
