package client

import (
	"context"

	"github.com/dialkv/dialkv/store"
)

// PrefixResult is the result of DeletePrefix. After an error it counts the keys whose outcome is known.
type PrefixResult struct {
	Deleted int // keys that were deleted
	Changed int // cp: keys that stay, because they were written during the call
}

// DeletePrefix deletes the keys that begin with prefix, which must not be empty. It scans them and
// deletes them in batches, not at one instant. Whatever is written after the scan has begun stays.
// It takes In, WithW, Fenced and WithTimeout, which limits each page and each batch.
//
// It stops at the first error. If some keys may have been deleted by then, the error is one that
// MaybeApplied. Call it again to delete the rest.
func (k *Keyspace) DeletePrefix(ctx context.Context, prefix string, opts ...Option) (PrefixResult, error) {
	if prefix == "" {
		return PrefixResult{}, invalid("an empty prefix would delete all keys", "a longer prefix, or Client.DeleteKeyspace")
	}
	if _, err := k.c.unconditionalOptions(ctx, opts); err != nil {
		return PrefixResult{}, err
	}
	var r PrefixResult
	err := k.deleteScanned(ctx, prefix, opts, &r)
	if e := store.AsError(err); e != nil && r.Deleted > 0 && !e.MaybeApplied() {
		err = &store.Error{Code: store.Unknown, Op: "delete", Keyspace: k.name, Msg: "only some keys were deleted", Cause: err}
	}
	return r, err
}

func (k *Keyspace) deleteScanned(ctx context.Context, prefix string, opts []Option, r *PrefixResult) error {
	s, err := k.BeginScan(ctx, store.Query{Prefix: prefix, KeysOnly: true}, forReading(opts)...)
	if err != nil {
		return err
	}
	var batch []store.Command
	for item, err := range s.Items(ctx) {
		if err != nil {
			return err
		}
		cmd := superseding(s.scan.ks.Mode, item)
		cmd.Op = store.Delete
		if batch = append(batch, cmd); len(batch) == scanPage {
			if err := k.deleteBatch(ctx, batch, opts, r); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return k.deleteBatch(ctx, batch, opts, r)
}

// deleteBatch adds the results of the deletes to r. Of several errors it returns one that
// MaybeApplied, if there is any.
func (k *Keyspace) deleteBatch(ctx context.Context, batch []store.Command, opts []Option, r *PrefixResult) error {
	done, err := k.Batch(ctx, batch, opts...)
	for _, one := range done {
		switch {
		case one.Err == nil:
			r.Deleted++
		case keyChanged(one.Err):
			if one.Found {
				r.Changed++
			}
		case err == nil || store.OutcomeOf(one.Err) == store.Unclear:
			err = one.Err
		}
	}
	return err
}
