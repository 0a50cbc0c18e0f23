package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
)

func (a *app) getCommand() *cobra.Command {
	o := &operation{access: access{app: a}}
	exact := &exactValue{app: a}
	prefix := false
	cmd := o.command(&cobra.Command{
		Use: "get KEYSPACE/KEY…", Short: "read one or more keys", Args: takes(1, client.MaxBatch),
		Long: `Read one or more keys of a keyspace. Several keys are read independently, not at one instant:
during a partition some reads may succeed and others fail. Each line then has a key and its
value, with a tab between them.

A value is printed with a line feed after it, and in base64 if it is not UTF-8. On a terminal its
control characters are escaped. --raw and --file write the exact bytes of the value.`,
		Example: `  kvctl get orders/42
  kvctl get orders/42 orders/43 orders/44
  kvctl get pictures/cat --file cat.png
  kvctl get pictures/cat --raw | sha256sum
  kvctl get orders/42 --level bounded:2s --explain
  kvctl get orders/42 --level eventual --at n1 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := exact.check(len(args)); err != nil {
				return err
			}
			if prefix {
				return o.getPrefix(cmd.Context(), args, exact)
			}
			if len(args) > 1 {
				return o.getMany(cmd.Context(), args)
			}
			return o.get(cmd.Context(), args[0], exact)
		},
	})
	a.levelFlag(cmd, &o.level)
	cmd.Flags().BoolVar(&exact.raw, "raw", false, "print only the exact bytes of the value")
	cmd.Flags().StringVarP(&exact.file, "file", "f", "", "write the bytes of the value to this file, - for standard output")
	cmd.Flags().BoolVar(&prefix, "prefix", false, "read all keys that begin with KEYSPACE/KEY, as kvctl scan does")
	cmd.Flag("prefix").Hidden = true // for users of etcdctl
	return cmd
}

// getPrefix prints all keys with a prefix as a scan does.
func (o *operation) getPrefix(ctx context.Context, args []string, exact *exactValue) error {
	keyspace, prefix, err := split(args[0])
	if err != nil {
		return err
	}
	if len(args) > 1 || exact.wanted() || o.echo != nil {
		return unclear("--prefix reads one range, without --raw, --file and --trace", "kvctl scan "+keyspace+" --prefix "+prefix)
	}
	s := &scan{access: o.access, level: o.level, group: -1}
	s.q.Prefix = prefix
	return s.run(ctx, keyspace)
}

func (o *operation) get(ctx context.Context, place string, exact *exactValue) error {
	if err := o.place(place); err != nil {
		return err
	}
	level, err := atLevel(o.level)
	if err != nil {
		return err
	}
	found := false
	err = o.call(ctx, func(k *client.Keyspace, opts []client.Option) (*reply, []byte, error) {
		item, err := k.Get(ctx, o.key, append(opts, level...)...)
		found = item.Found
		if err == nil {
			o.policy, err = k.Policy(ctx)
		}
		if err == nil && found && exact.wanted() {
			err = exact.write(item, o.policy)
		}
		r := readReply(item, err)
		if exact.wanted() {
			r.Content = replies.Content{}
		}
		return r, item.Context, err
	}, func(r *reply) {
		if !found || !exact.wanted() {
			o.found(r)
		}
	})
	if err == nil && !found {
		return errAbsent
	}
	return err
}

// found prints the reply to a get, one value a line.
func (o *operation) found(r *reply) {
	a := o.app
	switch {
	case !*r.Found:
		fmt.Fprintf(a.err, "%s is absent\ntry: %s\n", onScreen(a.err, o.name()), onScreen(a.err, o.filling()))
	case o.policy.Fields():
		o.foundFields(r)
	case r.Value != nil:
		o.printValue(*r.Value)
	case r.ValueBase64 != nil:
		fmt.Fprintln(a.out, *r.ValueBase64)
		a.progress("(base64: the value is not UTF-8)")
	case len(r.ValuesBase64) > 0:
		fmt.Fprintln(a.out, strings.Join(r.ValuesBase64, "\n"))
		a.progress("(%d concurrent values, in base64: one is not UTF-8)", len(r.Values))
	default:
		o.printValue(strings.Join(r.Values, "\n"))
		a.progress("(%d concurrent values; a put with --context %s replaces them)", len(r.Values), r.Context)
	}
	for i, left := range r.RemainingMS {
		if left > 0 {
			a.progress("(value %d of %d expires in %s unless it is put again)", i+1, len(r.Values), format.Duration(time.Duration(left*float64(time.Millisecond))))
		}
	}
}

func (o *operation) printValue(text string) {
	a := o.app
	shown := onScreen(a.out, text)
	fmt.Fprintln(a.out, shown)
	if shown != text {
		a.progress("(control characters are escaped; --raw prints the value as it is)")
	}
}
