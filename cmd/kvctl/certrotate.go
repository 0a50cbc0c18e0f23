package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (a *app) certRotateCommand() *cobra.Command {
	return group("rotate", "replace keys while the cluster runs", a.rotateGossipCommand(), a.rotateCACommand())
}

func (a *app) rotateGossipCommand() *cobra.Command {
	var patience time.Duration
	cmd := &cobra.Command{
		Use: "gossip", Short: "replace the key that encrypts gossip packets", Args: takes(0, 0),
		Long: "Replace the key that encrypts gossip packets. All nodes get the new key before it is used, and the\n" +
			"old one is removed only when all of them use the new one. A node that is down is waited for,\n" +
			"unless it was removed. After an interruption the same command continues.",
		Example: `  kvctl cert rotate gossip --seeds 10.0.0.1:7400 --certs ./alice`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), patience)
			defer cancel()
			return a.with(func(c localcluster.Cluster) error {
				number, err := a.rotateGossip(ctx, c)
				if err != nil {
					return err
				}
				return a.show(map[string]any{"rotated": "gossip", "number": number}, func() {
					fmt.Fprintf(a.out, "%s all nodes use the new gossip key, and the old one is removed\n", a.green("✓"))
				})
			})
		},
	}
	cmd.Flags().DurationVar(&patience, "timeout", 2*time.Minute, "how long to wait for the nodes")
	return cmd
}

// rotationPause is the time between two questions whether all nodes use the new keys.
const rotationPause = 500 * time.Millisecond

// rotationSteps describes the steps of a rotation.
var rotationSteps = map[string]string{
	"added":   "all nodes get a new key",
	"used":    "the new key is used from now on",
	"removed": "the old key is removed",
}

// rotateGossip makes all steps of a rotation, and returns the number of the new keys. If ctx ends
// before, the error names the nodes that were waited for.
func (a *app) rotateGossip(ctx context.Context, c localcluster.Cluster) (uint64, error) {
	var now *kvpb.RotateGossipKeyResponse
	said := ""
	say := func(text string) {
		if text != said {
			a.progress("%s", text)
		}
		said = text
	}
	tick := time.NewTicker(rotationPause)
	defer tick.Stop()
	for {
		var next *kvpb.RotateGossipKeyResponse
		err := onAnyNode(ctx, c, func(admin kvpb.AdminClient) (err error) {
			next, err = admin.RotateGossipKey(ctx, &kvpb.RotateGossipKeyRequest{Resume: now != nil})
			return err
		})
		switch {
		case err == nil && next.GetStep() == "":
			return next.GetNumber(), nil
		case err == nil && len(next.GetWaiting()) > 0:
			say("waiting: " + waitedFor(next))
		case err == nil:
			say(rotationSteps[next.GetStep()])
		case ctx.Err() == nil && !store.AsError(err).Retryable():
			return 0, err
		}
		if err == nil {
			now = next
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, unfinished(now, err)
		}
	}
}

func waitedFor(r *kvpb.RotateGossipKeyResponse) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(r.GetWaiting())) {
		list = append(list, name+" "+r.GetWaiting()[name])
	}
	return strings.Join(list, ", ")
}

// unfinished returns the error of a rotation that ended after the last answer.
func unfinished(last *kvpb.RotateGossipKeyResponse, cause error) error {
	if last == nil {
		return cause
	}
	e := &store.Error{
		Code: store.Unavailable, Cause: cause, Msg: "the gossip key is not completely replaced yet",
		Try: "the same command again, which continues",
	}
	if len(last.GetWaiting()) > 0 {
		e.Msg += ": " + waitedFor(last)
		e.Try += ", once these nodes run or are removed from the cluster"
	}
	return e
}

func (a *app) rotateCACommand() *cobra.Command {
	finish := false
	cmd := &cobra.Command{
		Use: "ca DIR", Short: "replace the CA that issues certificates", Args: takes(1, 1),
		Long: "Replace the CA in a directory of kvctl cert ca. The old CA remains trusted until all nodes and\n" +
			"clients have new certificates; --finish then removes it.",
		Example: `  kvctl cert rotate ca ./ca
  kvctl cert rotate ca ./ca --finish`,
		RunE: func(_ *cobra.Command, args []string) error {
			if finish {
				return a.finishCA(args[0])
			}
			if err := certs.RotateCA(args[0]); err != nil {
				return err
			}
			return a.showCert(args[0], fmt.Sprintf(`Next, in this order:
1. Copy %[1]s/%[2]s over the %[2]s of every node and client. They read it within seconds.
2. Issue new certificates for all of them with kvctl cert node and kvctl cert client.
3. kvctl cert rotate ca %[1]s --finish`, args[0], certs.CAFile))
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "trust the old CA no more")
	return cmd
}

func (a *app) finishCA(dir string) error {
	removed, err := certs.FinishCA(dir)
	if err != nil {
		return err
	}
	if removed == 0 {
		return a.showCert(dir, "There was no old CA to remove.")
	}
	return a.showCert(dir, fmt.Sprintf("%s removed. Copy %s/%s over the %[3]s of every node and client.", format.Count(removed, "old CA"), dir, certs.CAFile))
}
