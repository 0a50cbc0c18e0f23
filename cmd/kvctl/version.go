package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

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
		Use: "version", Short: "print the version", Args: takes(0, 0),
		Example: `  kvctl version
  kvctl version -o json`,
		RunE: func(*cobra.Command, []string) error {
			v := built()
			return a.show(v, func() {
				fmt.Fprintln(a.out, "kvctl", v)
				if v.Mutants {
					fmt.Fprintln(a.out, "built with planted bugs: for tests only")
				}
			})
		},
	}
}
