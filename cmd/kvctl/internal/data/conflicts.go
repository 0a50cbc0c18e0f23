package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// conflicts lists or resolves concurrent values, as the command line describes it.
type conflicts struct {
	operation
	prefix, field string
	limit         int
}

// conflictLine is a key, or a field of a map, that has more than one concurrent value.
type conflictLine struct {
	Key             string `json:"key"`
	Field           string `json:"field,omitempty"`
	replies.Content        // all values, in the order of their dots; with lww and map, value is the one that reads return
}

// conflictsEnd is the last line of the output.
type conflictsEnd struct {
	Outcome store.Outcome  `json:"outcome"`
	Count   int            `json:"count"`
	Keys    int            `json:"keys"` // that were examined
	Error   *cli.ErrorJSON `json:"error,omitempty"`
}

// Conflicts returns the command kvctl conflicts.
func (cs *Commands) Conflicts() *cobra.Command {
	c := &conflicts{operation: operation{access: cs.access()}}
	cmd := &cobra.Command{
		Use: "conflicts KEYSPACE", Short: "list or resolve concurrent values (ap)", Args: cli.RangeArgs(1, 1),
		Long: `conflicts lists the keys of an ap keyspace that have more than one concurrent value. With
siblings, a read shows all of them. With lww, a read shows only one. A map is listed field by
field. A counter and a set have no conflicts: they keep the effects of all concurrent writes.`,
		Example: `  kvctl conflicts carts --prefix user-
  kvctl conflicts resolve carts/user-7 "milk, eggs"`,
		RunE: func(cmd *cobra.Command, args []string) error { return c.list(cmd.Context(), args[0]) },
	}
	c.flags(cmd, patience, "how long to try each page")
	cmd.Flags().StringVar(&c.prefix, "prefix", "", "only keys with this prefix")
	cmd.Flags().IntVar(&c.limit, "limit", 0, "stop after this many conflicts (default: no limit)")
	levelFlag(cmd, &c.level)
	cmd.AddCommand(cs.resolveCommand())
	return cmd
}

// checkPolicy returns Unsupported for a keyspace that cannot have conflicts. It sets c.policy.
func (c *conflicts) checkPolicy(ctx context.Context, k *client.Keyspace) (err error) {
	if c.policy, err = k.Policy(ctx); err != nil {
		return err
	}
	if c.policy == 0 {
		return &store.Error{Code: store.Unsupported, Keyspace: k.Name(), Msg: "a cp keyspace has no conflicts: it orders all writes of a key", Try: "kvctl get, or kvctl scan"}
	}
	if c.policy == store.Counter || c.policy == store.Set {
		return &store.Error{Code: store.Unsupported, Keyspace: k.Name(), Msg: "a " + c.policy.String() + " has no conflicts: it keeps the effects of all concurrent writes", Try: "kvctl get, or kvctl scan"}
	}
	return nil
}

func (c *conflicts) list(ctx context.Context, place string) error {
	if c.limit < 0 {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--limit %d must not be below 0", c.limit), Try: "--limit 100"}
	}
	keyspace, key, err := cli.SplitKeyspace(place)
	if err == nil && key != "" {
		err = &store.Error{Code: store.Invalid, Msg: place + " is a key, not a keyspace", Try: "kvctl conflicts " + keyspace + " --prefix " + cli.ShellWord(key)}
	}
	level, levelErr := cli.LevelOptions(c.level)
	if err = errors.Join(err, levelErr, c.checkTimeout(false)); err != nil {
		return err
	}
	return c.enter(ctx, keyspace, func(cl *client.Client, k *client.Keyspace, opts []client.Option) error {
		end := &conflictsEnd{}
		err := c.checkPolicy(ctx, k)
		if err == nil {
			err = c.groups(ctx, cl, k, append(opts, level...), end)
		}
		c.settle()
		return c.end(end, err)
	})
}

// groups lists the conflicts of the keyspace, one group after the other.
func (c *conflicts) groups(ctx context.Context, cl *client.Client, k *client.Keyspace, opts []client.Option, end *conflictsEnd) error {
	t, err := cl.Topology(ctx)
	if err != nil {
		return err
	}
	space, _ := t.Keyspace(k.Name())
	ctx = protocol.WithKeyspaceID(ctx, space.Name, space.ID)
	for shard := range max(1, space.Groups) {
		q := store.Query{Prefix: c.prefix, Limit: scanPage, Siblings: true}
		in := append(opts[:len(opts):len(opts)], client.InGroup(shard))
		for first := true; first || q.Page != ""; first = false {
			page, err := k.Read(ctx, q, in...)
			if err != nil {
				return err
			}
			for _, item := range page.Items {
				end.Keys++
				for _, line := range conflicting(item, c.policy) {
					if c.limit > 0 && end.Count == c.limit {
						return nil
					}
					end.Count++
					c.show(line)
				}
			}
			q.Page = page.Next
		}
	}
	return nil
}

// conflicting returns a line for the key or, in a map, for each field that has more than one
// concurrent value.
func conflicting(item store.Item, policy store.Policy) (lines []conflictLine) {
	fields := []string{""}
	if policy == store.Map {
		fields = item.Fields
	}
	for i, field := range fields {
		var values [][]byte
		for _, s := range item.Siblings {
			if s.Field == field {
				values = append(values, s.Value)
			}
		}
		if len(values) < 2 {
			continue
		}
		line := conflictLine{Key: item.Key, Field: field}
		line.SetValues(values, nil, nil)
		if policy != store.Siblings && i < len(item.Values) {
			line.SetValue(item.Values[i])
		}
		lines = append(lines, line)
	}
	return lines
}

func (c *conflicts) show(line conflictLine) {
	if c.ui.WantsJSON() {
		c.ui.PrintJSON(line)
		return
	}
	text := shown([]byte(line.Key))
	if line.Field != "" {
		text += "\t" + shown([]byte(line.Field))
	}
	marked := false
	for _, v := range line.Values {
		text += "\t" + shown([]byte(v))
		if line.Value != nil && v == *line.Value && !marked {
			text, marked = text+" (shown)", true
		}
	}
	fmt.Fprintln(c.ui.Out, text)
}

func (c *conflicts) end(end *conflictsEnd, err error) error {
	end.Outcome, end.Error = cli.OutcomeOf(err), cli.Describe(err)
	return c.ui.Finish(end, err, func() {
		c.ui.Progress("(%s in %s)", format.Count(end.Count, "conflict"), format.Count(end.Keys, "key"))
	})
}

func (cs *Commands) resolveCommand() *cobra.Command {
	c := &conflicts{operation: operation{access: cs.access()}}
	cmd := c.command(&cobra.Command{
		Use: "resolve KEYSPACE/KEY VALUE", Short: "replace all concurrent values of a key by one", Args: cli.RangeArgs(2, 2),
		Long: `resolve reads the key and replaces exactly the values that it has read, including those that
lww hides. A value that is written at the same time stays, and is a new conflict. If the key
has only one value, nothing is written.`,
		Example: `  kvctl conflicts resolve carts/user-7 "milk, eggs"
  kvctl conflicts resolve profiles/u1 --field town London`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.noteDash(args[1], viaShell)
			return c.resolve(cmd.Context(), args[0], []byte(args[1]))
		},
	})
	c.wFlag(cmd)
	levelFlag(cmd, &c.level)
	cmd.Flags().StringVar(&c.field, "field", "", "field to resolve, in a map")
	return cmd
}

func (c *conflicts) resolve(ctx context.Context, place string, value []byte) error {
	if err := c.place(place); err != nil {
		return err
	}
	level, err := cli.LevelOptions(c.level)
	if err != nil {
		return err
	}
	w, err := store.ParseW(c.w)
	if err != nil {
		return err
	}
	written := false
	return c.call(ctx, func(k *client.Keyspace, opts []client.Option) (*reply, []byte, error) {
		if err := c.checkPolicy(ctx, k); err != nil {
			return writeReply(client.Result{}, err), nil, err
		}
		page, err := k.Read(ctx, store.Query{Key: c.key, Siblings: true}, append(opts[:len(opts):len(opts)], level...)...)
		if err == nil {
			err = c.resolvable(page)
		}
		if err != nil {
			return writeReply(client.Result{}, err), nil, err
		}
		if alone(page, c.field) {
			return &reply{Reply: replies.Reply{Outcome: store.OK, Found: new(true)}}, nil, nil
		}
		written = true
		cmd := store.Command{Op: store.Put, Key: c.key, Field: c.field, Value: value, Context: page.Context, W: w}
		r, err := k.Write(ctx, cmd, opts...)
		result := client.Result{Found: r.Found, Context: r.Context, Acked: r.Acked, Wanted: r.Wanted, Proof: r.Proof}
		return writeReply(result, err), result.Context, err
	}, func(r *reply) {
		if !written {
			fmt.Fprintln(c.ui.Out, "there is no conflict; nothing was written")
			return
		}
		c.wrote(r)
	})
}

// resolvable returns Invalid if --field is missing for a map or given for anything else, and
// NotFound if the key is absent.
func (c *conflicts) resolvable(page store.Page) error {
	switch {
	case (c.field != "") != (c.policy == store.Map):
		return &store.Error{Code: store.Invalid, Keyspace: c.keyspace, Msg: "a map is resolved field by field, and other keyspaces have no fields", Try: "--field FIELD with a map, otherwise no --field"}
	case len(page.Items) == 0:
		return &store.Error{Code: store.NotFound, Keyspace: c.keyspace, Msg: c.name() + " is absent", Try: c.filling()}
	}
	return nil
}

// alone reports whether the key, or the field of a map, has fewer than two concurrent values.
func alone(page store.Page, field string) bool {
	n := 0
	for _, s := range page.Items[0].Siblings {
		if s.Field == field {
			n++
		}
	}
	return n < 2
}
