package tutorial

import (
	"context"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
)

// completer returns the completion of the demo's shell. It asks kvctl for the candidates, as the scripts for other
// shells do. The answer has a line for each, and then a colon and a cobra.ShellCompDirective.
func (d *demo) completer(ctx context.Context) cli.Completer {
	return func(words []string) (candidates []string, final bool) {
		if len(words) > 1 && words[0] == "kvctl" {
			words = words[1:]
		}
		var answer strings.Builder
		ui := &cli.Console{Out: &answer, Err: io.Discard, Getenv: d.ui.Getenv}
		d.execute(ctx, ui, d.cluster, nil, append([]string{cobra.ShellCompNoDescRequestCmd}, words...))
		lines := strings.Split(strings.TrimSuffix(answer.String(), "\n"), "\n")
		last := len(lines) - 1
		directive, err := strconv.Atoi(strings.TrimPrefix(lines[last], ":"))
		if err != nil {
			return nil, false
		}
		if candidates = lines[:last]; len(words) == 1 {
			candidates = append(candidates, "exit", "new-session")
		}
		return candidates, cobra.ShellCompDirective(directive)&cobra.ShellCompDirectiveNoSpace == 0
	}
}
