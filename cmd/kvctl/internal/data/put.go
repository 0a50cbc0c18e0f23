package data

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// Put returns the command kvctl put.
func (cs *Commands) Put() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: "put KEYSPACE/KEY VALUE | put KEYSPACE/KEY --file FILE", Short: "set a key", Args: cli.RangeArgs(1, 2),
		Example: `  kvctl put orders/42 paid
  kvctl put pictures/cat --file cat.png
  kvctl put orders/42 paid --if-revision 17
  kvctl put config/alive yes --ttl 10s
  kvctl put config/alive still --keep-ttl`,
		RunE: func(cmd *cobra.Command, args []string) error {
			value, err := o.value(cmd.Context(), args[1:])
			if err != nil {
				return err
			}
			o.conditional, o.expires = cmd.Flags().Changed("if-revision"), cmd.Flags().Changed("ttl")
			return o.write(cmd.Context(), args[0], func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
				return k.Put(ctx, o.key, value, opts...)
			}, o.put)
		},
	})
	o.writeFlags(cmd)
	o.apFlags(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.valueFile, "file", "f", "", "file with the value, - for standard input")
	f.BoolVar(&o.blind, "blind", false, "ap, siblings: add a sibling and replace no existing value")
	f.BoolVar(&o.create, "create", false, "cp: only if the key is absent")
	f.DurationVar(&o.ttl, "ttl", 0, "delete the value after this time, unless the key is put again")
	f.BoolVar(&o.keepTTL, "keep-ttl", false, "cp: an existing key keeps its TTL or lease; --ttl applies only to a new key")
	f.Uint64Var(&o.lease, "lease", 0, "cp: delete the key when this lease expires or is revoked")
	return cmd
}

// value returns the value from the arguments or from --file. It reads at most one byte more than
// store.MaxValue, which is enough to refuse a value that is too large.
func (o *operation) value(ctx context.Context, args []string) ([]byte, error) {
	if (o.valueFile == "") == (len(args) == 0) {
		return nil, cli.Invalid("the value must be given either as an argument or by --file", "kvctl put KEYSPACE/KEY VALUE")
	}
	if len(args) > 0 {
		o.noteDash(args[0], "--file -")
		return []byte(args[0]), nil
	}
	var in io.ReadCloser
	if o.valueFile == cli.StandardStream {
		in = o.ui.Stdin(ctx)
	} else {
		f, err := os.Open(o.valueFile)
		if err != nil {
			return nil, &store.Error{Code: store.Invalid, Msg: "the value cannot be read", Cause: err, Try: "--file with an existing file, or -"}
		}
		in = f
	}
	defer in.Close()
	value, err := io.ReadAll(io.LimitReader(in, store.MaxValue+1))
	if err != nil {
		return nil, cli.OrInterrupted(ctx, &store.Error{Code: store.Invalid, Msg: "the value cannot be read", Cause: err, Try: "another --file"})
	}
	if e := store.AsError(contract.CheckValue(value)); e != nil {
		// The rest was not read, so the size is unknown.
		e.Msg = fmt.Sprintf("%s is larger than the limit of 1 MiB for a value", cli.InputName(o.valueFile))
		return nil, e
	}
	return value, nil
}

// viaShell passes standard input as an argument.
const viaShell = `"$(cat)"`

// noteDash warns if a value is - while standard input is a pipe or a file, which other programs would read.
// instead is the argument that reads it.
func (d *access) noteDash(value, instead string) {
	if value == cli.StandardStream && d.ui.InputIsRedirected() {
		d.ui.Progress("warning: the value is a dash, and standard input is not read; %s in place of the dash reads it", instead)
	}
}

func (o *operation) put(r *reply) {
	text := done(r)
	switch {
	case o.keepTTL && r.Lease == 0:
	case o.ttl > 0 && r.Lease == 0:
		text += fmt.Sprintf(", expires in %v unless it is put again", o.ttl)
	case o.ttl > 0:
		text += fmt.Sprintf(", expires in %v unless it is put again (lease %d)", o.ttl, r.Lease)
	case o.lease > 0:
		text += fmt.Sprintf(", expires with lease %d", o.lease)
	}
	fmt.Fprintln(o.ui.Out, text)
}

// writeFunc writes a key with the options that the flags select.
type writeFunc func(context.Context, *client.Keyspace, []client.Option) (client.Result, error)

// write executes a write of one key. It checks the key and the fence, calls do with the options
// that the flags select, and prints the reply, by table unless -o json is set.
func (o *operation) write(ctx context.Context, place string, do writeFunc, table func(*reply)) error {
	if err := o.place(place); err != nil {
		return err
	}
	if _, err := addFence(nil, o.fence); err != nil {
		return err
	}
	return o.call(ctx, func(k *client.Keyspace, opts []client.Option) (*reply, []byte, error) {
		more, err := o.writeOptions(ctx, k)
		if err != nil {
			return nil, nil, err
		}
		result, err := do(ctx, k, append(opts, more...))
		r := writeReply(result, err)
		if o.reportsFound && err == nil {
			r.Found = &result.Found
		}
		return r, result.Context, err
	}, table)
}

// wrote prints the result of a write.
func (o *operation) wrote(r *reply) { fmt.Fprintln(o.ui.Out, done(r)) }

// done describes the result of a write.
func done(r *reply) string {
	switch {
	case r.Revision == nil && *r.Acked > 1:
		return fmt.Sprintf("ok, stored on %d replicas", *r.Acked)
	case r.Revision == nil:
		return "ok, stored on " + r.Node + " (any other replicas get it in the background)"
	case *r.Replaced == 0:
		return fmt.Sprintf("ok, revision %d", *r.Revision)
	}
	return fmt.Sprintf("ok, revision %d, replaced %d", *r.Revision, *r.Replaced)
}

// CAS returns the command kvctl cas.
func (cs *Commands) CAS() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: "cas KEYSPACE/KEY EXPECT VALUE", Short: "set a key if it holds the expected value (cp)", Args: cli.RangeArgs(3, 3),
		Example: `  kvctl cas orders/42 open paid
  kvctl cas orders/42 open paid -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.noteDash(args[2], viaShell)
			return o.write(cmd.Context(), args[0], func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
				return k.CompareAndSwap(ctx, o.key, []byte(args[1]), []byte(args[2]), opts...)
			}, o.wrote)
		},
	})
	cmd.Flags().StringVar(&o.fence, "fence", "", "write only while this fencing token of a lock or election is current: KEY:REVISION, as in KV_FENCE")
	return cmd
}

// Incr returns the command kvctl incr.
func (cs *Commands) Incr() *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: "incr KEYSPACE/KEY [DELTA]", Short: "add to a number, exactly once even if retried (cp, and ap counters)", Args: cli.RangeArgs(1, 2),
		Example: `  kvctl incr orders/next-id
  kvctl incr accounts/alice 30
  kvctl incr accounts/alice -- -30
  kvctl incr limits/u42 --ttl 1m --keep-ttl
  kvctl incr likes/post-17 --w majority`,
		RunE: func(cmd *cobra.Command, args []string) error {
			delta := int64(1)
			if len(args) == 2 {
				var err error
				if delta, err = strconv.ParseInt(args[1], 10, 64); err != nil {
					return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.40q is not a 64-bit integer", args[1]), Try: cmd.UseLine()}
				}
			}
			o.conditional, o.expires = cmd.Flags().Changed("if-revision"), cmd.Flags().Changed("ttl")
			return o.incr(cmd.Context(), args[0], delta)
		},
	})
	o.writeFlags(cmd)
	o.wFlag(cmd)
	cmd.Flags().DurationVar(&o.ttl, "ttl", 0, "cp: delete the key after this time; without it the key keeps its TTL or lease")
	cmd.Flags().BoolVar(&o.keepTTL, "keep-ttl", false, "cp: --ttl applies only to a new key")
	return cmd
}

func (o *operation) incr(ctx context.Context, place string, delta int64) error {
	return o.write(ctx, place, func(ctx context.Context, k *client.Keyspace, opts []client.Option) (client.Result, error) {
		sum, r, err := k.Increment(ctx, o.key, delta, opts...)
		if err == nil {
			r.Value = strconv.AppendInt(nil, sum, 10)
		}
		return r, noNumber(err, o.name())
	}, func(r *reply) { fmt.Fprintln(o.ui.Out, *r.Value) })
}

// noNumber adds a hint to the error of an increment whose stored value, or whose sum, is not a
// 64-bit integer. It returns other errors unchanged.
func noNumber(err error, where string) error {
	return withHint(err, func(e *store.Error) {
		if e.Code == store.Invalid && e.Try == "" {
			e.Try = "kvctl get " + cli.ShellWord(where) + "; the value and the sum must be 64-bit integers"
		}
	})
}
