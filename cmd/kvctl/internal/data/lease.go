package data

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// leases holds the arguments and flags of a lease command.
type leases struct {
	access
	keyspace, key string
	id            uint64
	ttl           time.Duration
}

// leaseLine is a lease in the output of list with -o json.
type leaseLine struct {
	Lease       uint64  `json:"lease"`
	FullID      uint64  `json:"full_id,omitempty"` // if it differs from Lease
	Group       string  `json:"group"`
	TTLMS       float64 `json:"ttl_ms"`
	RemainingMS float64 `json:"remaining_ms,omitempty"` // as the leader knows it; absent if another replica answered
	Keys        uint64  `json:"keys"`
}

// Lease returns the command kvctl lease.
func (cs *Commands) Lease() *cobra.Command {
	return cli.Group("lease", "delete keys together, unless their lease is renewed (cp)",
		cs.leaseGrantCommand(), cs.leaseListCommand(), cs.leaseKeepAliveCommand(), cs.leaseRevokeCommand())
}

func (l *leases) leaseFlags(cmd *cobra.Command) *cobra.Command {
	l.flags(cmd, patience, "how long to try")
	return cmd
}

func (l *leases) keyFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&l.key, "key", "", "a key or {tag} in the lease's group; grant requires it if the keyspace has several groups")
	return l.leaseFlags(cmd)
}

func (cs *Commands) leaseGrantCommand() *cobra.Command {
	l := &leases{access: cs.access()}
	return l.keyFlag(&cobra.Command{
		Use: "grant KEYSPACE TTL", Short: "create a lease and print its ID", Args: cli.RangeArgs(2, 2),
		Long: `grant creates a lease and prints its ID. Only keys of the lease's group can be attached to it. In a
keyspace with several groups it prints the full ID, which includes the group, so that a key of another
group is rejected.`,
		Example: `  kvctl lease grant config 30s
  kvctl put config/node/n1 10.0.0.1 --lease "$(kvctl lease grant config 30s)"
  kvctl lease grant carts 30s --key '{u42}'`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if l.ttl, err = parseTTL(args[1], contract.CheckTTL); err != nil {
				return err
			}
			return l.do(cmd.Context(), args[0], func(ctx context.Context, k *client.Keyspace, opts []client.Option) (*client.Lease, error) {
				return k.Grant(ctx, l.key, l.ttl, opts...)
			}, func(made *client.Lease) {
				fmt.Fprintln(cs.ui.Out, made.FullID())
				cs.ui.Progress("(its keys are deleted in %v, unless you renew it: kvctl lease keepalive %s %d)", made.TTL(), args[0], made.FullID())
			})
		},
	})
}

func (cs *Commands) leaseKeepAliveCommand() *cobra.Command {
	l := &leases{access: cs.access()}
	return l.keyFlag(&cobra.Command{
		Use: "keepalive KEYSPACE ID", Short: "renew a lease for another TTL", Args: cli.RangeArgs(2, 2),
		Example: `  kvctl lease keepalive config 17
  kvctl lease keepalive carts 17 --key '{u42}'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return l.withLease(cmd.Context(), args, (*client.Lease).KeepAlive, func(lease *client.Lease) {
				fmt.Fprintf(cs.ui.Out, "lease %d is renewed for %v\n", l.id, lease.TTL())
			})
		},
	})
}

func (cs *Commands) leaseRevokeCommand() *cobra.Command {
	l := &leases{access: cs.access()}
	return l.keyFlag(&cobra.Command{
		Use: "revoke KEYSPACE ID", Short: "revoke a lease and delete its keys, at one revision", Args: cli.RangeArgs(2, 2),
		Example: `  kvctl lease revoke config 17
  kvctl lease revoke carts 17 --key '{u42}'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return l.withLease(cmd.Context(), args, (*client.Lease).Revoke, func(*client.Lease) {
				fmt.Fprintf(cs.ui.Out, "lease %d has ended, and its keys are deleted\n", l.id)
			})
		},
	})
}

// withLease parses the lease ID in the arguments and calls do with that lease.
func (l *leases) withLease(ctx context.Context, args []string, do func(*client.Lease, context.Context, ...client.Option) error, table func(*client.Lease)) (err error) {
	if l.id, err = strconv.ParseUint(args[1], 10, 64); err != nil || l.id == 0 {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.40q is not the ID of a lease", args[1]), Try: "kvctl lease list " + args[0]}
	}
	return l.do(ctx, args[0], func(ctx context.Context, k *client.Keyspace, opts []client.Option) (*client.Lease, error) {
		lease := k.Lease(l.key, l.id)
		return lease, do(lease, ctx, opts...)
	}, table)
}

func (l *leases) do(
	ctx context.Context, keyspace string, call func(context.Context, *client.Keyspace, []client.Option) (*client.Lease, error), table func(*client.Lease),
) error {
	l.keyspace = keyspace
	if err := cmp.Or(contract.CheckName("keyspace", keyspace), l.checkTimeout(false)); err != nil {
		return err
	}
	return l.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		lease, err := call(ctx, k, opts)
		l.settle()
		if err = l.advise(err); err != nil {
			return err
		}
		return l.ui.Show(replies.LeaseOf(lease), func() { table(lease) })
	})
}

// advise replaces the hints of the Go client with kvctl commands and flags.
func (l *leases) advise(err error) error {
	return withHint(err, func(e *store.Error) {
		list := "kvctl lease list " + l.keyspace
		switch {
		case e.Code == store.NotFound && e.Op == store.KeepAlive.String():
			e.Try = list + "; if the lease has expired, grant a new one and put its keys again"
		case e.Code == store.NotFound:
			e.Try = list + "; if the lease is not listed, it has expired or was revoked, and its keys are deleted"
		case e.Code == store.Unknown && e.Op == store.KeepAlive.String():
			e.Try = "the same again: renewing a lease twice does no harm"
		case e.Code == store.Unknown && e.Op == store.Revoke.String():
			e.Try = "the same again: NotFound then means that the lease no longer exists"
		case e.Code == store.Unknown:
			e.Try = list + "; a lease expires unless it is renewed"
		case e.Code == store.Invalid && (l.key == "" || l.id != 0):
			e.Try = "--key with a key or {tag} of the lease's group"
		}
	})
}

func (cs *Commands) leaseListCommand() *cobra.Command {
	l := &leases{access: cs.access()}
	return l.leaseFlags(&cobra.Command{
		Use: "list KEYSPACE", Short: "list the active leases, including those of keys with a TTL", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl lease list config
  kvctl lease list config -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return l.list(cmd.Context(), args[0]) },
	})
}

func (l *leases) list(ctx context.Context, keyspace string) error {
	if err := cmp.Or(contract.CheckName("keyspace", keyspace), l.checkTimeout(false)); err != nil {
		return err
	}
	return l.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		n := 0
		var failed error
		for item, err := range k.Leases(ctx, opts...) {
			if failed = err; err != nil {
				break
			}
			n++
			l.show(n, item)
		}
		l.settle()
		return l.end(n, failed)
	})
}

func (l *leases) show(n int, item client.LeaseItem) {
	if l.ui.WantsJSON() {
		line := leaseLine{
			Lease: item.ID, Group: item.Group.String(), Keys: item.Keys,
			TTLMS: format.Milliseconds(item.TTL), RemainingMS: format.Milliseconds(item.Remaining),
		}
		if item.FullID != item.ID {
			line.FullID = item.FullID
		}
		l.ui.PrintJSON(line)
		return
	}
	const columns = "%-17v %-8v %-10v %-10v %v\n"
	if n == 1 {
		fmt.Fprintf(l.ui.Out, columns, "LEASE", "GROUP", "TTL", "REMAINING", "KEYS")
	}
	remaining := "-"
	if item.Remaining > 0 {
		remaining = format.Duration(item.Remaining)
	}
	fmt.Fprintf(l.ui.Out, columns, item.FullID, item.Group, item.TTL, remaining, item.Keys)
}

func (l *leases) end(n int, err error) error {
	end := struct {
		Outcome store.Outcome  `json:"outcome"`
		Count   int            `json:"count"`
		Error   *cli.ErrorJSON `json:"error,omitempty"`
	}{cli.OutcomeOf(err), n, cli.Describe(err)}
	return l.ui.Finish(end, err, func() { l.ui.Progress("(%s)", format.Count(n, "lease")) })
}

// warnOfShortLeaseID warns after a write with a lease ID that does not include its group, if the keyspace has several.
// The key was then attached to the lease that has this ID in the key's own group.
func (o *operation) warnOfShortLeaseID(ctx context.Context, c *client.Client, k *client.Keyspace) {
	if lease := k.Lease(o.key, o.lease); o.lease == 0 || lease.ID() != lease.FullID() {
		return
	}
	topology, _ := c.Topology(ctx) // after an error it has no keyspaces, and the write is done anyway
	if ks, _ := topology.Keyspace(o.keyspace); ks.Groups > 1 {
		o.ui.Progress("warning: each group of %s may have a lease %d, and the key is attached to that of group %d; the full ID that kvctl lease grant prints includes the group",
			o.keyspace, o.lease, ks.Shard(o.key))
	}
}
