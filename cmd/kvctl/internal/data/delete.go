package data

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Delete returns the command kvctl delete.
func (cs *Commands) Delete() *cobra.Command {
	o := &operation{access: cs.access()}
	d := &prefixDelete{operation: o}
	cmd := o.command(&cobra.Command{
		Use: "delete KEYSPACE/KEY… | delete KEYSPACE --prefix P", Short: "delete keys, or all keys with a prefix",
		Args: d.args, Annotations: map[string]string{hasBarePrefix: "yes"},
		Long: `delete deletes a key. A missing key is not an error. A * is part of the key, not a pattern.
Several keys of a keyspace are deleted one after the other, until the first error.

With --prefix it counts the keys that have the prefix, asks for confirmation, and deletes them. On
cp one command deletes up to 65,536 keys of a group at one revision. On ap the keys are
deleted one by one. A key that is written meanwhile may stay or be deleted. --timeout limits each
step, not the whole; without it a cp command has 30s. If the command is interrupted or fails, it
prints how many keys were deleted. Run it again to delete the rest.`,
		Example: `  kvctl delete orders/42
  kvctl delete orders/42 orders/43 orders/44
  kvctl delete orders/42 --if-revision 17
  kvctl delete orders --prefix 2025- --yes
  kvctl delete orders/2025- --prefix --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("prefix") {
				return d.run(cmd.Context(), cmd, args[0])
			}
			if len(args) > 1 {
				return o.deleteMany(cmd, args)
			}
			o.conditional = cmd.Flags().Changed("if-revision")
			return o.delete(cmd.Context(), args[0])
		},
	})
	o.writeFlags(cmd)
	o.apFlags(cmd)
	cmd.Flags().StringVar(&d.prefix, "prefix", "", "delete all keys of the keyspace that have this prefix; without a value, all that begin with KEYSPACE/KEY")
	d.consent = cs.ui.AllowConfirmation(cmd)
	return cmd
}

// delete deletes one key, and says if it was absent.
func (o *operation) delete(ctx context.Context, place string) error {
	if err := o.place(place); err != nil {
		return err
	}
	noteStar(o.ui, "delete", o.keyspace, "key", o.key)
	o.reportsFound = true
	return o.write(ctx, place, func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
		return k.Delete(ctx, o.key, opts...)
	}, func(r *reply) {
		if o.wrote(r); !*r.Found {
			o.ui.Progress("(%s was absent)", shown([]byte(o.name())))
		}
	})
}

// deletedEnd is the last line of a delete of several keys.
type deletedEnd struct {
	Outcome store.Outcome  `json:"outcome"`
	Count   int            `json:"count"` // keys that existed and were deleted
	Error   *cli.ErrorJSON `json:"error,omitempty"`
}

// deleteMany deletes keys of one keyspace in their order, and stops at the first error.
func (o *operation) deleteMany(cmd *cobra.Command, places []string) error {
	keys, err := o.places("delete", places)
	if err = cmp.Or(err, refuseOneKeyFlags(cmd, "a delete for each key"), o.checkTimeout(false)); err != nil {
		return err
	}
	ctx := cmd.Context()
	return o.enter(ctx, o.keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		count, err := o.deleteEach(ctx, k, keys, opts)
		o.settle()
		return o.ui.Finish(deletedEnd{cli.OutcomeOf(err), count, cli.Describe(err)}, err, func() {
			fmt.Fprintf(o.ui.Out, "ok, %s deleted\n", format.Count(count, "key"))
		})
	})
}

// deleteEach deletes the keys until the first error, and returns how many of them existed.
func (o *operation) deleteEach(ctx context.Context, k *client.Keyspace, keys []string, opts []client.Option) (count int, err error) {
	for i, key := range keys {
		o.key = key
		noteStar(o.ui, "delete", o.keyspace, "key", key)
		more, err := o.writeOptions(ctx, k)
		if err != nil {
			return count, err
		}
		result, err := k.Delete(ctx, key, slices.Concat(opts, more)...)
		if o.file != nil {
			o.file.Keep(o.name(), result.Context)
		}
		r := writeReply(result, err)
		if r.Key = key; err == nil {
			r.Found = &result.Found
		}
		switch {
		case o.ui.WantsJSON():
			o.ui.PrintJSON(r)
		case err != nil:
			o.ui.Progress("(stopped at %s, after %d of %d keys)", shown([]byte(o.name())), i, len(keys))
		case !result.Found:
			o.ui.Progress("(%s was absent)", shown([]byte(o.name())))
		}
		if err != nil {
			return count, err
		}
		if result.Found {
			count++
		}
	}
	return count, nil
}

// refuseOneKeyFlags returns Invalid, with the hint try, if a flag is set that only a delete of one key takes.
func refuseOneKeyFlags(cmd *cobra.Command, try string) error {
	for _, flag := range []string{"if-revision", "context", "explain", "trace"} {
		if cmd.Flags().Changed(flag) {
			return cli.Invalid("--%s is for a delete of one key", try, flag)
		}
	}
	return nil
}

// args checks the number of arguments. "del --prefix=orders/eu/" gets the command that was meant.
func (d *prefixDelete) args(cmd *cobra.Command, args []string) error {
	keyspace, prefix, ok := strings.Cut(d.prefix, "/")
	if len(args) == 0 && ok && prefix != "" {
		return cli.Invalid("--prefix has the keyspace, which must be an argument", "kvctl delete "+keyspace+" --prefix "+cli.ShellWord(prefix))
	}
	if cmd.Flags().Changed("prefix") {
		return cli.RangeArgs(1, 1)(cmd, args)
	}
	return cli.RangeArgs(1, -1)(cmd, args)
}

// prefixDelete deletes all keys with a prefix.
type prefixDelete struct {
	*operation
	consent *cli.Confirmation
	prefix  string

	defaultTimeout bool // --timeout was not given

	total uint64 // number of keys before the delete
	reply prefixDeleted
}

// prefixDeleted is the reply to a delete by prefix.
type prefixDeleted struct {
	Outcome store.Outcome  `json:"outcome"`
	Count   int            `json:"count"`   // keys that were deleted
	Changed int            `json:"changed"` // keys that were written since the scan, and not deleted
	Error   *cli.ErrorJSON `json:"error,omitempty"`
}

func (d *prefixDelete) run(ctx context.Context, cmd *cobra.Command, place string) error {
	if err := refuseOneKeyFlags(cmd, "--prefix without it"); err != nil {
		return err
	}
	keyspace, key, err := cli.SplitKeyspace(place)
	if d.prefix == barePrefix {
		key, d.prefix = "", key
	}
	switch {
	case err != nil:
		return err
	case key != "":
		return cli.Invalid("%.60q is a key, but --prefix with a value needs a keyspace", "kvctl delete "+keyspace+" --prefix P", place)
	case d.prefix == "":
		return cli.Invalid("an empty --prefix would delete all keys", "a longer --prefix, or kvctl keyspace delete")
	}
	if err := cmp.Or(d.checkTimeout(false), d.consent.Check(cmd)); err != nil {
		return err
	}
	d.defaultTimeout = !cmd.Flags().Changed("timeout")
	noteStar(d.ui, "delete", keyspace, "prefix", d.prefix)
	return d.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		err := withHint(d.ask(ctx, k, opts), func(e *store.Error) {
			if e.Call.Name != "" { // the count has failed
				e.Call.Name, e.Call.Write = "delete", true
				hint.ForWrite(e)
			}
		})
		if err == nil {
			err = d.withProgress(ctx, d.deleteAll(ctx, k, opts))
		}
		d.settle()
		return d.print(err)
	})
}

// ask counts the keys and asks for consent to delete them.
func (d *prefixDelete) ask(ctx context.Context, k *client.Keyspace, opts []client.Option) (err error) {
	opts = append(slices.Clip(opts), client.OnProgress(countProgress(d.ui)))
	if d.total, err = k.Count(ctx, store.Query{Prefix: d.prefix}, opts...); err != nil || d.total == 0 {
		return err
	}
	return d.consent.Ask(ctx, fmt.Sprintf("delete %s of %s with the prefix %s, in %s?",
		format.Count(int(d.total), "key"), k.Name(), shown([]byte(d.prefix)), d.target.Describe("")))
}

// deleteAll deletes the keys, and reports its progress meanwhile.
func (d *prefixDelete) deleteAll(ctx context.Context, k *client.Keyspace, opts []client.Option) error {
	more, err := d.writeOptions(ctx, k)
	if err != nil {
		return err
	}
	if d.defaultTimeout {
		more = append(more, client.WithTimeout(0)) // the client gives a large delete more time
	}
	report := d.ui.ProgressEvery(time.Second)
	more = append(more, client.OnProgress(func(keys uint64) { report("(%d of %d keys deleted)", keys, max(keys, d.total)) }))
	r, err := k.DeletePrefix(ctx, d.prefix, slices.Concat(opts, more)...)
	d.reply.Count, d.reply.Changed = r.Deleted, r.Changed
	return err
}

// withProgress adds to the error of a delete how many keys were deleted before it.
func (d *prefixDelete) withProgress(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	if ctx.Err() != nil {
		e = &store.Error{Code: store.Unknown, Keyspace: e.Keyspace, Msg: "interrupted"}
	}
	e.Msg = fmt.Sprintf("%s; at least %d of %d keys are deleted", e.Msg, d.reply.Count, d.total)
	e.Call.Write = false
	if e.Retryable() || e.MaybeApplied() { // after other errors a repetition would fail in the same way
		e.Try = "the same command again, which deletes the rest"
	}
	return e
}

func (d *prefixDelete) print(err error) error {
	r := &d.reply
	r.Outcome, r.Error = cli.OutcomeOf(err), cli.Describe(err)
	return d.ui.Finish(r, err, func() {
		fmt.Fprintf(d.ui.Out, "ok, %s deleted\n", format.Count(r.Count, "key"))
		if r.Changed > 0 {
			d.ui.Progress("(%s changed during the delete, and not deleted)", format.Count(r.Changed, "key"))
		}
	})
}
