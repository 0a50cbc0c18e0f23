package checks

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/store"
)

// Record records the run that the flags of check run describe, in the world local and in virtual time, and leaves
// the judging to the caller. It calls recorded before it stops the cluster, because one with a planted bug may never stop.
func (cs *Commands) Record(ctx context.Context, args []string, logs io.Writer, recorded func(*scenario.Recording)) error {
	r := runFlags{options: scenario.Options{Progress: func(line string) { fmt.Fprintln(cs.ui.Err, line) }}}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	r.define(flags)
	err := flags.Parse(append([]string{"--world=local"}, args...))
	if err == nil && flags.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	switch {
	case err != nil:
		return &store.Error{Code: store.Invalid, Msg: err.Error(), Try: "kvctl check run --help"}
	case r.world.name != "local":
		return &store.Error{Code: store.Unsupported, Msg: "the run needs --world " + r.world.name, Try: "kvctl check run"}
	}
	if err := r.complete(cs.ui, flags); err != nil {
		return err
	}
	r.options.Load.InBursts = true
	cluster := r.world.cluster(r.options)
	cluster.Memory.Logger = slog.New(slog.NewTextHandler(logs, nil))
	return cluster.Run(ctx, cs.ui, func(c localcluster.Cluster) error {
		r.options.Kvctl = cs.kvctl(c)
		recording, err := scenario.Record(ctx, c, r.options)
		if err == nil {
			recorded(recording)
		}
		return err
	})
}
