package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/store"
)

func (a *app) skewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "skew NODE TIME", Short: "skew a node's wall clock, which ap keyspaces use to timestamp writes; 0 corrects it", Args: takes(2, 2),
		Example: `  kvctl net skew n2 +30s
  kvctl net skew n2 -- -30s
  kvctl net skew n2 0`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ahead, err := time.ParseDuration(args[1])
			if err != nil {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.40q is not a valid clock skew", args[1]), Try: "+30s, 0, or -- -30s"}
			}
			return a.with(func(c localcluster.Cluster) error {
				if err := setClock(cmd.Context(), c, args[0], ahead); err != nil {
					return err
				}
				return a.show(map[string]any{"node": args[0], "skew_ms": format.Milliseconds(ahead)}, func() {
					fmt.Fprintf(a.out, "the clock of %s is %s\n", args[0], skewText(ahead))
				})
			})
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return &store.Error{Code: store.Invalid, Msg: err.Error(), Try: cmd.CommandPath() + " NODE -- -30s for a clock that is behind; " + cmd.CommandPath() + " --help"}
	})
	return cmd
}

func setClock(ctx context.Context, c localcluster.Cluster, node string, ahead time.Duration) error {
	clocks, ok := c.(nemesis.Clocks)
	if !ok {
		return elsewhere()
	}
	return clocks.Skew(ctx, node, ahead)
}

// resetClocks removes the clock skew of every node that reports one. The clock of a node that does
// not answer is right again after its restart.
func resetClocks(ctx context.Context, c localcluster.Cluster) error {
	var errs []error
	for _, n := range effects(ctx, c) {
		if n.SkewMS != 0 {
			errs = append(errs, setClock(ctx, c, n.Node, 0))
		}
	}
	return errors.Join(errs...)
}

// skewText describes a clock skew in words.
func skewText(ahead time.Duration) string {
	switch {
	case ahead > 0:
		return ahead.String() + " ahead"
	case ahead < 0:
		return strings.TrimPrefix(ahead.String(), "-") + " behind"
	}
	return "right"
}
