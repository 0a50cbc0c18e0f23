package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// synonyms returns hidden commands with the names that etcdctl, redis-cli and kubectl use. Each does
// what another command of kvctl does.
func (c commandSet) synonyms(inShell bool) []*cobra.Command {
	health := c.operations.Doctor()
	health.Use = "health"
	members := []*cobra.Command{c.setup.NodeList()}
	if !inShell {
		members = append(members, c.setup.ClusterAdd(), c.setup.ClusterRemove())
	}
	commands := []*cobra.Command{
		c.lsCommand(),
		c.setup.Status("info"),
		cli.Group("endpoint", "status and health of the nodes", c.setup.Status("status"), health),
		cli.Group("member", "the nodes of the cluster", members...),
	}
	for _, cmd := range commands {
		cmd.Hidden = true
	}
	return commands
}

// lsCommand returns a command that lists the keyspaces or, for KEYSPACE/PREFIX, the keys there.
func (c commandSet) lsCommand() *cobra.Command {
	keyspaces, cmd := c.setup.KeyspaceList(), c.data.Scan()
	scan := cmd.RunE
	cmd.Use, cmd.Aliases, cmd.Args = "ls [KEYSPACE[/PREFIX]]", []string{"keys"}, cli.RangeArgs(0, 1)
	cmd.Short, cmd.Long = "list keyspaces, or the keys of one", ""
	cmd.Example = "  kvctl ls\n  kvctl ls orders/eu/"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		place := strings.TrimSuffix(strings.Join(args, ""), "*") // of "keys *"
		if place == "" {
			return keyspaces.RunE(cmd, nil)
		}
		keyspace, prefix, _ := strings.Cut(place, "/")
		f := cmd.Flags()
		if err := f.Set("prefix", prefix+f.Lookup("prefix").Value.String()); err != nil {
			return err
		}
		if !f.Changed("count") {
			if err := f.Set("keys-only", "true"); err != nil {
				return err
			}
		}
		return scan(cmd, []string{keyspace})
	}
	return cmd
}

// versionJSON is what version prints with -o json.
type versionJSON struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	Mutants bool   `json:"mutants"` // built with planted bugs
}

func (v versionJSON) String() string { return strings.Join([]string{v.Version, v.Commit, v.Go}, " ") }

// commit is the commit of a release, which tools/dist sets. Other builds have what Go recorded.
var commit string

// built returns the version, the commit and the Go version of this program.
func built() versionJSON {
	v := versionJSON{Version: strings.Trim(node.Version(), "()"), Commit: commit, Go: runtime.Version(), Mutants: mutant.Enabled} // Go has "(devel)"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			v.Commit = s.Value
		}
	}
	return v
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "print the version", Args: cli.RangeArgs(0, 0),
		Example: `  kvctl version
  kvctl version -o json`,
		RunE: func(*cobra.Command, []string) error {
			v := built()
			return a.ui.Show(v, func() {
				fmt.Fprintln(a.ui.Out, "kvctl", v)
				if v.Mutants {
					fmt.Fprintln(a.ui.Out, "built with planted bugs: for tests only")
				}
			})
		},
	}
}

func (a *app) runNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use: target.RunNode, Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			stderr := nodeflags.NewOutput(a.ui.Err)
			defer stderr.Flush()
			err := nodeflags.Run(cmd.Context(), slices.Clone(args), a.ui.Getenv, a.ui.Out, stderr, checkers.Judge{})
			ui := cli.Console{Err: stderr, Getenv: a.ui.Getenv}
			return ui.Finish(nil, err, func() {})
		},
	}
}
