package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/top"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

func (a *app) topCommand() *cobra.Command {
	var v top.View
	var once bool
	cmd := &cobra.Command{
		Use: "top", Short: "live cluster status and load", Args: takes(0, 0),
		Long: `top shows the load and latency of each node, the leader and the lag of each group, links that are cut
or slowed on purpose, and the findings of kvctl doctor. It updates them until you quit.

On a terminal it fills the screen: q quits, s changes the order, p or the space bar pauses.
Otherwise, and with -o json, it prints one update after another. The load comes from the metrics of
the nodes (--admin). For a node without metrics, top shows only its state.`,
		Example: `  kvctl top
  kvctl top --interval 1s --sort load
  kvctl top --once
  kvctl top --once -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := v.Validate(); err != nil {
				return err
			}
			w := &topCluster{app: a}
			return errors.Join(a.top(cmd.Context(), v, once, w), w.release())
		},
	}
	cmd.Flags().DurationVar(&v.Interval, "interval", 2*time.Second, "time between two updates; rates are averages over this time")
	cmd.Flags().BoolVar(&once, "once", false, "measure for one interval, print the result and exit")
	cmd.Flags().StringVar(&v.Order, "sort", top.ByName, "order of nodes and groups: name, load or lag")
	a.complete(cmd, "sort", func(context.Context) []string { return top.Orders })
	return cmd
}

// top prints one frame after another until ctx ends, which is no error.
func (a *app) top(ctx context.Context, v top.View, once bool, w *topCluster) error {
	first, err := w.look(ctx)
	if err != nil {
		return err
	}
	if !once && a.output != "json" && terminal(a.in) && terminal(a.out) {
		return a.screen(v, w).Run(ctx, first)
	}
	if once && v.Interval >= time.Second {
		a.progress("measuring for %v", v.Interval)
	}
	next := time.NewTicker(v.Interval)
	defer next.Stop()
	for {
		select {
		case <-next.C:
		case <-ctx.Done():
			return nil
		}
		now, err := w.look(ctx)
		if err != nil {
			return err
		}
		f := top.Compare(first, now)
		f.Sort(v.Order)
		if err := a.show(f, func() { a.printFrame(f, once) }); err != nil || once {
			return err
		}
		first = now
	}
}

// screen returns the full-screen view on the terminal of kvctl.
func (a *app) screen(v top.View, w *topCluster) *top.Screen {
	fd := int(a.out.(*os.File).Fd()) // a terminal is a file
	return &top.Screen{
		View: v, Look: w.look, Keys: a.in, Out: a.out, Colour: a.colour,
		Size: func() (int, int) {
			width, height, err := term.GetSize(fd)
			if err != nil {
				return 80, 24 // the usual size
			}
			return width, height
		},
	}
}

func (a *app) printFrame(f top.Frame, last bool) {
	for _, l := range f.Lines() {
		fmt.Fprintln(a.out, a.colour(l.Colour, l.Text))
	}
	if !last {
		fmt.Fprintln(a.out)
	}
}

// topCluster is the cluster that top shows. It is not safe for concurrent use.
type topCluster struct {
	app     *app
	cluster localcluster.Cluster
	close   func() error
}

// look examines all nodes. It returns an error if the cluster cannot be opened the first time.
// Later it only tries to refresh the list of nodes, and otherwise keeps the one it has.
func (w *topCluster) look(ctx context.Context) (top.Sight, error) {
	if w.cluster == nil {
		c, release, err := w.app.open()
		if err != nil {
			return top.Sight{}, err
		}
		w.cluster, w.close = c, release
	}
	l := top.Sight{At: time.Now()}
	var err error
	l.Examination, err = examine(ctx, w.cluster)
	if err == nil && l.Outdated() {
		w.renew()
	}
	return l, err
}

// renew opens the cluster again to get its current nodes.
func (w *topCluster) renew() {
	c, release, err := w.app.open()
	if err != nil {
		return // keep the known nodes
	}
	_ = w.release() // the old connections are not needed any more
	w.cluster, w.close = c, release
}

func (w *topCluster) release() error {
	if w.close == nil {
		return nil
	}
	return w.close()
}
