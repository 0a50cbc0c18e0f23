package data

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// TTL returns the command kvctl ttl. With a key in place of a subcommand it is ttl get.
func (cs *Commands) TTL() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(cli.Group("ttl KEYSPACE/KEY", "show, set or remove the TTL of a key, and keep its value",
		cs.ttlGetCommand(), cs.ttlSetCommand(), cs.ttlRemoveCommand()))
	cmd.SetFlagErrorFunc(nil) // that of a group calls RunE
	group := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 1:
			return o.showTTL(cmd.Context(), args[0])
		case len(args) > 1 && strings.Contains(args[0], "/"):
			return cli.Invalid("kvctl ttl prints the TTL of one key", "kvctl ttl set "+cli.ShellWord(args[0])+" TTL, to change it")
		}
		return group(cmd, args)
	}
	return cmd
}

func (cs *Commands) ttlGetCommand() *cobra.Command {
	o := &operation{access: cs.access()}
	return o.command(&cobra.Command{
		Use: "get KEYSPACE/KEY", Short: "print how long a key has left, or none", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl ttl get sessions/u42
  kvctl ttl get sessions/u42 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.showTTL(cmd.Context(), args[0]) },
	})
}

func (o *operation) showTTL(ctx context.Context, place string) error {
	if err := o.place(place); err != nil {
		return err
	}
	var item client.Item
	err := o.call(ctx, func(k *client.Keyspace, opts []client.Option) (_ *reply, _ []byte, err error) {
		item, err = k.Get(ctx, o.key, opts...)
		r := readReply(item, err)
		r.Content = replies.Content{RemainingMS: r.RemainingMS}
		return r, nil, err
	}, func(*reply) {
		switch {
		case !item.Found:
			o.absent()
		case item.TTL() == 0:
			fmt.Fprintln(o.ui.Out, "none")
		default:
			fmt.Fprintln(o.ui.Out, item.TTL().Round(time.Millisecond))
		}
	})
	if err == nil && !item.Found {
		return errAbsent
	}
	return err
}

func (cs *Commands) ttlSetCommand() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: "set KEYSPACE/KEY TTL", Short: "replace the TTL or the lease of a key (cp)", Args: cli.RangeArgs(2, 2),
		Example: `  kvctl ttl set sessions/u42 30m
  kvctl ttl set sessions/u42 30m --if-revision 17`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := parseTTL(args[1], contract.CheckKeyTTL)
			if err != nil {
				return err
			}
			return o.changeTTL(cmd, args[0], fmt.Sprint("expires in ", ttl), func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
				return k.SetTTL(ctx, o.key, ttl, opts...)
			})
		},
	})
	o.writeFlags(cmd)
	return cmd
}

func (cs *Commands) ttlRemoveCommand() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: "remove KEYSPACE/KEY", Short: "remove the TTL or the lease of a key, so that it stays (cp)", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl ttl remove sessions/u42
  kvctl ttl remove sessions/u42 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.changeTTL(cmd, args[0], "the key stays", func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
				return k.RemoveTTL(ctx, o.key, opts...)
			})
		},
	})
	o.writeFlags(cmd)
	return cmd
}

// changeTTL executes a write of only the TTL of a key, and prints its effect. It returns errAbsent if there is
// no such key.
func (o *operation) changeTTL(cmd *cobra.Command, place, effect string, do writeFunc) error {
	o.conditional = cmd.Flags().Changed("if-revision")
	var result client.Result
	o.reportsFound = true
	err := o.write(cmd.Context(), place, func(ctx context.Context, k *client.Keyspace, opts []client.Option) (_ client.Result, err error) {
		result, err = do(ctx, k, opts)
		return result, err
	}, func(r *reply) {
		switch {
		case !result.Found:
			o.absent()
		case result.Replaced == 0:
			fmt.Fprintln(o.ui.Out, "ok, the key had no TTL")
		default:
			fmt.Fprintf(o.ui.Out, "%s, %s\n", done(r), effect)
		}
	})
	if err == nil && !result.Found {
		return errAbsent
	}
	return err
}

func (o *operation) absent() { fmt.Fprintln(o.ui.Err, cli.EscapeFor(o.ui.Err, o.name()), "is absent") }

// parseTTL parses a duration that check accepts.
func parseTTL(text string, check func(time.Duration) error) (time.Duration, error) {
	ttl, err := cli.ParseDuration(text)
	if err != nil {
		return 0, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the TTL %.40q is not a duration", text), Try: "30s, 5m, 24h, 7d"}
	}
	return ttl, check(ttl)
}

// expiresIn formats the remaining time of a reply: to the second from a minute on, else to the millisecond.
func expiresIn(ms float64) time.Duration {
	left := time.Duration(ms * float64(time.Millisecond))
	if left >= time.Minute {
		return left.Round(time.Second)
	}
	return left.Round(time.Millisecond)
}
