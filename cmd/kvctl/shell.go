package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// executeInShell runs a line of the demo's shell, or its request for completions.
func executeInShell(ctx context.Context, ui *cli.Console, demo localcluster.Cluster, session *target.Session, args []string) {
	a := newApp(ui, demo)
	a.target.Session = session
	if len(args) > 1 && args[0] == cobra.ShellCompNoDescRequestCmd && !a.canComplete(args[1:]) {
		return
	}
	a.execute(ctx, args)
}

// canComplete reports whether cobra knows the command and the flags of the words. Otherwise it would print an error
// directly to os.Stderr, into the line that is being typed.
func (a *app) canComplete(words []string) bool {
	typed := words[len(words)-1]
	cmd, rest, err := a.spareRoot(a.target.Demo).Find(words[:len(words)-1])
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	_, typedIsValue := errors.AsType[*pflag.ValueRequiredError](err)
	hasFlag := strings.HasPrefix(typed, "-") && strings.Contains(typed, "=")
	return (err == nil || typedIsValue) && !hasFlag
}
