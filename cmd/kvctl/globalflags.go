package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/store"
)

// ownCluster lists the commands that start a cluster for themselves. They refuse the flags that
// select a cluster, because their result would be taken for a result of that cluster.
var ownCluster = []string{"demo", "lab run", "lab step", "check run", "check bugs", "maelstrom"}

// noCluster lists the commands that connect to no cluster. They only warn of the flags that select
// one, so that a script can pass the same flags to every command.
var noCluster = []string{
	"lab list", "lab show", "lab new", "lab verify", "lab schema", "lab grade", "check replay", "check compare", "cluster list", "use", "explain",
	"snapshot verify", "cert ca", "cert node", "cert client", "cert show", "cert rotate ca", "version",
}

// checkGlobalFlags returns Invalid if the global flags have wrong values or do not suit the command.
func (a *app) checkGlobalFlags(cmd *cobra.Command) error {
	if a.output != "table" && a.output != "json" {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("output %q is not known", a.output), Try: "-o table or -o json"}
	}
	if len(a.seeds) > 0 && a.cluster != "" {
		return &store.Error{Code: store.Invalid, Msg: "--seeds and --cluster both select a cluster", Try: "only one of them"}
	}
	if err := checkSeeds("--seeds", a.seeds); err != nil {
		return err
	}
	name := strings.TrimPrefix(cmd.CommandPath(), "kvctl ")
	for _, flag := range []string{"seeds", "cluster", "certs"} {
		switch f := cmd.Root().PersistentFlags().Lookup(flag); {
		case f == nil || !f.Changed:
		case slices.Contains(ownCluster, name):
			return &store.Error{
				Code: store.Invalid, Msg: fmt.Sprintf("%s starts a cluster of its own and cannot use --%s", cmd.CommandPath(), flag),
				Try: "the same without --" + flag + "; kvctl doctor and kvctl bench examine a running cluster",
			}
		case slices.Contains(noCluster, name):
			a.progress("warning: --%s is ignored, because %s connects to no cluster", flag, cmd.CommandPath())
		}
	}
	return nil
}
