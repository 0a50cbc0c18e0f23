package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/store"
)

// Set returns the command kvctl set.
func (cs *Commands) Set() *cobra.Command {
	cmd := cli.Group("set", "members of a set (ap, keyspaces with --conflict set)",
		cs.fieldCommand(fieldCommand{
			use: "add KEYSPACE/KEY MEMBER", short: "add a member", args: 2, example: "  kvctl set add tags/house-4 blue",
			do: func(ctx context.Context, k *client.Keyspace, key string, args []string, opts ...client.Option) (client.Result, error) {
				return k.Add(ctx, key, args[0], opts...)
			},
		}),
		cs.fieldCommand(fieldCommand{
			use: "remove KEYSPACE/KEY MEMBER", short: "remove a member; concurrent adds of it are kept", args: 2,
			example: "  kvctl set remove tags/house-4 blue", removes: true,
			do: func(ctx context.Context, k *client.Keyspace, key string, args []string, opts ...client.Option) (client.Result, error) {
				return k.Remove(ctx, key, args[0], opts...)
			},
		}),
		cs.showFieldsCommand("the members, one a line, in byte order", "  kvctl set show tags/house-4 --level quorum"))
	unknown := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && strings.Contains(args[0], "/") {
			return cli.Invalid("kvctl set changes the members of sets", "kvctl put "+cli.ShellWord(args[0])+" VALUE")
		}
		return unknown(cmd, args)
	}
	return cmd
}

// Map returns the command kvctl map.
func (cs *Commands) Map() *cobra.Command {
	return cli.Group("map", "fields of a map (ap, keyspaces with --conflict map)",
		cs.fieldCommand(fieldCommand{
			use: "put KEYSPACE/KEY FIELD VALUE", short: "set a field", args: 3, example: "  kvctl map put profiles/u1 town London",
			do: func(ctx context.Context, k *client.Keyspace, key string, args []string, opts ...client.Option) (client.Result, error) {
				return k.PutField(ctx, key, args[0], []byte(args[1]), opts...)
			},
		}),
		cs.fieldCommand(fieldCommand{
			use: "remove KEYSPACE/KEY FIELD", short: "remove a field; concurrent puts of it are kept", args: 2,
			example: "  kvctl map remove profiles/u1 town", removes: true,
			do: func(ctx context.Context, k *client.Keyspace, key string, args []string, opts ...client.Option) (client.Result, error) {
				return k.RemoveField(ctx, key, args[0], opts...)
			},
		}),
		cs.showFieldsCommand("the fields, one a line with a tab before the value, in byte order", "  kvctl map show profiles/u1 -o json"))
}

// fieldCommand describes a command that writes a member of a set or a field of a map.
type fieldCommand struct {
	use, short, example string
	args                int // KEYSPACE/KEY included
	removes             bool
	do                  func(ctx context.Context, k *client.Keyspace, key string, args []string, opts ...client.Option) (client.Result, error)
}

// fieldCommand returns the command for c. It has no --context: the write causally follows
// everything that the session has seen and the replica has applied.
func (cs *Commands) fieldCommand(c fieldCommand) *cobra.Command {
	o := &operation{access: cs.access()}
	cmd := o.command(&cobra.Command{
		Use: c.use, Short: c.short, Args: cli.RangeArgs(c.args, c.args), Example: c.example,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.place(args[0]); err != nil {
				return err
			}
			w, err := store.ParseW(o.w)
			if err != nil {
				return err
			}
			o.noteDash(args[len(args)-1], viaShell)
			ctx := cmd.Context()
			return o.call(ctx, func(k *client.Keyspace, opts []client.Option) (*reply, []byte, error) {
				result, err := c.do(ctx, k, o.key, args[1:], append(opts, client.WithW(w))...)
				r := writeReply(result, err)
				if err == nil {
					r.Found = &result.Found
				}
				return r, nil, err
			}, func(r *reply) { o.wroteField(r, c.removes) })
		},
	})
	o.wFlag(cmd)
	return cmd
}

func (o *operation) wroteField(r *reply, removes bool) {
	text := done(r)
	switch {
	case removes && !*r.Found:
		text += "; it was not there"
	case !removes && *r.Found:
		text += "; it was there before"
	}
	fmt.Fprintln(o.ui.Out, text)
}

func (cs *Commands) showFieldsCommand(short, example string) *cobra.Command {
	cmd := cs.Get()
	cmd.Use, cmd.Short, cmd.Example = "show KEYSPACE/KEY", short, example
	return cmd
}

// filling returns an example of a command that writes to the key.
func (o *operation) filling() string {
	switch o.policy {
	case store.Counter:
		return "kvctl incr " + cli.ShellWord(o.name())
	case store.Set:
		return "kvctl set add " + cli.ShellWord(o.name()) + " MEMBER"
	case store.Map:
		return "kvctl map put " + cli.ShellWord(o.name()) + " FIELD VALUE"
	}
	return "kvctl put " + cli.ShellWord(o.name()) + " VALUE"
}

// foundFields prints members, or fields with their values, one a line.
func (o *operation) foundFields(r *reply) {
	for i, v := range r.Values {
		line := shown([]byte(v))
		if i < len(r.Fields) {
			line = shown([]byte(r.Fields[i])) + "\t" + line
		}
		fmt.Fprintln(o.ui.Out, line)
	}
}
