package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
)

// runNode is a hidden command that runs a node like kvnode. kvctl uses it if there is no kvnode
// program beside it.
const runNode = "run-node"

func (a *app) runNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use: runNode, Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return nodeflags.Run(cmd.Context(), slices.Clone(args), a.getenv, a.out, a.err, checkers.Judge{})
		},
	}
}
