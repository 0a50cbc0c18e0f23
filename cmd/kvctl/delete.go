package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
)

func (a *app) deleteCommand() *cobra.Command {
	o := &operation{access: access{app: a}}
	d := &prefixDelete{operation: o}
	cmd := o.command(&cobra.Command{
		Use: "delete KEYSPACE/KEY | delete KEYSPACE --prefix P", Short: "delete a key, or all keys with a prefix",
		Aliases: []string{"del", "rm"}, Args: d.args, Annotations: map[string]string{hasBarePrefix: "yes"},
		Long: `delete deletes a key. An absent key is no error. A * is a character of the key, not a pattern.

With --prefix it counts the keys that have the prefix, asks for confirmation, and deletes them
one by one, not at one instant. A key that is written after the count may stay. If the command
is interrupted or fails, it prints how many keys were deleted. Run it again to delete the rest.`,
		Example: `  kvctl delete orders/42
  kvctl delete orders/42 --if-revision 17
  kvctl delete orders --prefix 2025- --yes
  kvctl delete orders/2025- --prefix --yes`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("prefix") {
				return d.run(cmd.Context(), cmd, args[0])
			}
			o.conditional = cmd.Flags().Changed("if-revision")
			return o.delete(cmd.Context(), args[0])
		},
	})
	o.writeFlags(cmd)
	o.apFlags(cmd)
	cmd.Flags().StringVar(&d.prefix, "prefix", "", "delete all keys of the keyspace that have this prefix; without a value, all that begin with KEYSPACE/KEY")
	d.consent = a.consentFlag(cmd)
	return cmd
}

// delete deletes one key, and says if it was absent.
func (o *operation) delete(ctx context.Context, place string) error {
	if err := o.place(place); err != nil {
		return err
	}
	if _, err := addFence(nil, o.fence); err != nil {
		return err
	}
	o.app.noteStar("delete", o.keyspace, "key", o.key)
	return o.call(ctx, func(k *client.Keyspace, opts []client.Option) (*reply, []byte, error) {
		more, err := o.writeOptions(k)
		if err != nil {
			return nil, nil, err
		}
		result, err := k.Delete(ctx, o.key, append(opts, more...)...)
		r := writeReply(result, err)
		if err == nil {
			r.Found = &result.Found
		}
		return r, result.Context, err
	}, func(r *reply) {
		if o.wrote(r); !*r.Found {
			o.app.progress("(%s was absent)", shown([]byte(o.name())))
		}
	})
}

// args checks the number of arguments. "del --prefix=orders/eu/" gets the command that was meant.
func (d *prefixDelete) args(cmd *cobra.Command, args []string) error {
	keyspace, prefix, ok := strings.Cut(d.prefix, "/")
	if len(args) == 0 && ok && prefix != "" {
		return unclear("--prefix has the keyspace, which must be an argument", "kvctl delete "+keyspace+" --prefix "+prefix)
	}
	return takes(1, 1)(cmd, args)
}
