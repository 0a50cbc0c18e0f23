package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// progressEvery is the interval of the progress reports.
const progressEvery = 2 * time.Second

// prefixDelete deletes all keys with a prefix.
type prefixDelete struct {
	*operation
	consent *consent
	prefix  string

	total uint64 // number of keys before the delete
	reply prefixDeleted
}

// prefixDeleted is the reply to a delete by prefix.
type prefixDeleted struct {
	Outcome store.Outcome `json:"outcome"`
	Count   int           `json:"count"`   // keys that were deleted
	Changed int           `json:"changed"` // keys that were written since the scan, and not deleted
	Error   *errorJSON    `json:"error,omitempty"`
}

// onlyOneKey lists the flags of delete that cannot be used with --prefix.
var onlyOneKey = []string{"if-revision", "context", "explain", "trace"}

func (d *prefixDelete) run(ctx context.Context, cmd *cobra.Command, place string) error {
	for _, flag := range onlyOneKey {
		if cmd.Flags().Changed(flag) {
			return unclear("--%s is for a delete of one key", "--prefix without it", flag)
		}
	}
	keyspace, key, err := split(place)
	if d.prefix == barePrefix {
		key, d.prefix = "", key
	}
	switch {
	case err != nil:
		return err
	case key != "":
		return unclear("%.60q is a key, but --prefix with a value needs a keyspace", "kvctl delete "+keyspace+" --prefix P", place)
	case d.prefix == "":
		return unclear("an empty --prefix would delete all keys", "a longer --prefix, or kvctl keyspace delete")
	}
	if err := d.checkTimeout(false); err != nil {
		return err
	}
	if err := d.consent.possible(cmd); err != nil {
		return err
	}
	d.app.noteStar("delete", keyspace, "prefix", d.prefix)
	return d.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		err := d.ask(ctx, k, opts)
		if err == nil {
			err = d.withProgress(ctx, d.deleteAll(ctx, k, opts))
		}
		d.settle()
		return d.print(err)
	})
}

// ask counts the keys and asks for consent to delete them.
func (d *prefixDelete) ask(ctx context.Context, k *client.Keyspace, opts []client.Option) (err error) {
	if d.total, err = k.Count(ctx, store.Query{Prefix: d.prefix}, opts...); err != nil || d.total == 0 {
		return err
	}
	return d.consent.to(ctx, fmt.Sprintf("delete %s of %s with the prefix %s?", format.Count(int(d.total), "key"), k.Name(), shown([]byte(d.prefix))))
}

// deleteAll deletes the keys, and reports its progress meanwhile.
func (d *prefixDelete) deleteAll(ctx context.Context, k *client.Keyspace, opts []client.Option) error {
	more, err := d.writeOptions(k)
	if err != nil {
		return err
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	deleting, end := context.WithCancel(ctx)
	defer end()
	reporting.Go(func() { d.report(deleting, k) })
	r, err := k.DeletePrefix(ctx, d.prefix, slices.Concat(opts, more)...)
	d.reply.Count, d.reply.Changed = r.Deleted, r.Changed
	return err
}

// report prints from time to time how many keys are left, until ctx ends.
func (d *prefixDelete) report(ctx context.Context, k *client.Keyspace) {
	for sleep.For(ctx, progressEvery) == nil {
		if left, err := k.Count(ctx, store.Query{Prefix: d.prefix}, client.At(client.Eventual)); err == nil {
			d.app.progress("(%d of %d keys deleted)", d.total-min(left, d.total), d.total)
		}
	}
}

// withProgress adds to the error of a delete how many keys were deleted before it.
func (d *prefixDelete) withProgress(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	e := *store.AsError(err)
	if ctx.Err() != nil {
		e = store.Error{Code: store.Unknown, Keyspace: e.Keyspace, Msg: "interrupted"}
	}
	e.Msg = fmt.Sprintf("%s; at least %d of %d keys are deleted", e.Msg, d.reply.Count, d.total)
	e.Try = "the same command again, which deletes the rest"
	return &e
}

func (d *prefixDelete) print(err error) error {
	r := &d.reply
	r.Outcome, r.Error = outcomeOf(err), describe(err)
	return d.app.finish(r, err, func() {
		fmt.Fprintf(d.app.out, "ok, %s deleted\n", format.Count(r.Count, "key"))
		if r.Changed > 0 {
			d.app.progress("(%s changed during the delete, and not deleted)", format.Count(r.Changed, "key"))
		}
	})
}
