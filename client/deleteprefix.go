package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// prefixGroups is the number of groups in which a DeletePrefix works at a time. Groups share the
// processors of their nodes, so with more of them each command would only take longer.
const prefixGroups = 4

// prefixTimeout is the least default timeout of a command that deletes a prefix. On a slow disk, its keys take
// a busy node longer than the usual timeout.
const prefixTimeout = 30 * time.Second

// PrefixResult is the result of DeletePrefix. After an error it counts the keys whose outcome is known.
type PrefixResult struct {
	Deleted int // keys that were deleted
	Changed int // cp, key by key: keys that stay, because they were written during the call
}

// DeletePrefix deletes the keys that begin with prefix, which must not be empty. A key that is written
// during the call may stay or be deleted. It takes In, WithW, Fenced, OnProgress and WithTimeout, which
// limits each command, page and batch. Without it and without a deadline, a cp command has at least 30 s.
//
// On cp one command deletes the keys of a group at one revision. It needs permission to write to the whole prefix. A
// group needs further commands if it has more than 65,536 of the keys, or fewer with leases or large values. If a
// command deletes more than 4096 keys, or more than 1 MiB of them, watches that overlap the prefix get no events for
// it, and fail with Compacted.
//
// On ap it scans the keys and deletes them one by one, in batches. That also needs permission to read.
//
// It stops at the first error. If some keys may have been deleted by then, the error is one that
// MaybeApplied. Call it again to delete the rest.
func (k *Keyspace) DeletePrefix(ctx context.Context, prefix string, opts ...Option) (_ PrefixResult, err error) {
	defer k.describe(&err, store.Call{Name: "delete", Key: prefix + "*", Write: true})
	d := &prefixDelete{k: k.unrecorded(), command: store.Command{Op: store.DeletePrefix, Prefix: prefix}}
	d.deleted, d.opts = newKeyCounter(opts)
	if err := contract.CheckCommand(d.command); err != nil {
		return PrefixResult{}, err
	}
	o, err := k.unconditionalOptions(ctx, d.opts)
	if err != nil {
		return PrefixResult{}, err
	}
	d.timeout, d.fence = o.timeout, o.write.fence
	if _, ok := ctx.Deadline(); !ok && o.timeout == 0 {
		d.timeout = max(k.c.cfg.Timeout, prefixTimeout)
	}
	k.recorder.Untrack(k.name, prefix, "DeletePrefix")
	err = d.run(ctx, o)
	r := PrefixResult{Deleted: int(d.deleted.keys), Changed: d.changed}
	if e := store.AsError(err); e != nil && r.Deleted > 0 && !e.MaybeApplied() {
		err = &store.Error{Code: store.Unknown, Op: "delete", Msg: "only some keys were deleted, and then " + e.Why(), Cause: err}
	}
	return r, err
}

// prefixDelete is a DeletePrefix in progress.
type prefixDelete struct {
	k       *Keyspace
	command store.Command
	opts    []Option
	timeout time.Duration // of the command
	fence   *Fence        // nil: none
	deleted *keyCounter

	mu      sync.Mutex
	changed int
	err     error // stops all groups
}

// run deletes the keys in all groups. If its calls find that another
// keyspace has the name now, run begins again, because that one may have other groups.
func (d *prefixDelete) run(ctx context.Context, o options) error {
	for done := uint64(0); ; {
		ks, err := d.k.current(ctx, o.timeout)
		switch {
		case err != nil && (done == 0 || isOldGroup(d.err)):
			return d.k.explain(err)
		case err != nil || ks.ID == done:
			return d.err
		case d.err != nil && store.OutcomeOf(d.err) == store.Unclear:
			return d.err
		}
		done, d.err = ks.ID, nil
		d.inGroups(protocol.WithKeyspaceID(ctx, ks.Name, ks.ID), ks, o.session)
	}
}

// inGroups deletes the keys in the groups of ks, and records an error in d.err.
func (d *prefixDelete) inGroups(ctx context.Context, ks *shard.Keyspace, s *Session) {
	list, err := shards(ks, d.command.Prefix, nil)
	d.fail(err)
	seen := s.branch()
	var all errgroup.Group
	all.SetLimit(prefixGroups)
	for _, shard := range list {
		all.Go(func() error {
			d.fail(d.k.branch(s, seen, func(in Option) error {
				return d.inGroup(ctx, ks, shard, append(slices.Clip(d.opts), in))
			}))
			return nil
		})
	}
	_ = all.Wait() // errors are in d.err
	d.k.c.compactIfDue(ctx, s, 0)
}

// inGroup deletes the keys of one group. A fence in another group is an error only if this one has keys.
func (d *prefixDelete) inGroup(ctx context.Context, ks *shard.Keyspace, shard uint32, opts []Option) error {
	if ks.Mode == store.AP || d.fence != nil && ks.Shard(d.fence.Key) != shard {
		return d.keyByKey(ctx, shard, opts)
	}
	inGroup := append(forCommand(store.Command{Op: store.Delete}, slices.Clip(opts)), InGroup(shard), WithTimeout(d.timeout))
	for !d.failed() {
		r, err := d.k.Write(ctx, d.command, inGroup...)
		if d.deleted.add(r.Deleted); err != nil || !r.More {
			return err
		}
	}
	return nil
}

// keyByKey scans the keys of one group, and deletes what the scan shows of them.
func (d *prefixDelete) keyByKey(ctx context.Context, shard uint32, opts []Option) error {
	if d.failed() {
		return nil
	}
	s, err := d.k.BeginScan(ctx, store.Query{Prefix: d.command.Prefix, KeysOnly: true}, append(forReading(opts), InGroup(shard))...)
	if err != nil {
		return err
	}
	defer s.Close()
	var batch []store.Command
	for item, err := range s.Items(ctx) {
		if err != nil {
			return err
		}
		cmd := superseding(s.scan.ks.Mode, item)
		cmd.Op = store.Delete
		if batch = append(batch, cmd); len(batch) == scanPage {
			if d.deleteBatch(ctx, batch, opts); d.failed() {
				return nil
			}
			batch = batch[:0]
		}
	}
	d.deleteBatch(ctx, batch, opts)
	return nil
}

// deleteBatch makes the deletes, and records their results.
func (d *prefixDelete) deleteBatch(ctx context.Context, batch []store.Command, opts []Option) {
	done, err := d.k.Batch(ctx, batch, opts...)
	d.fail(err)
	deleted, changed := uint64(0), 0
	for _, one := range done {
		switch {
		case one.Err == nil:
			deleted++
		case !keyChanged(one.Err):
			d.fail(one.Err)
		case one.Found:
			changed++
		}
	}
	d.deleted.add(deleted)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed += changed
}

// fail records an error, unless it is nil. Of several errors it keeps one that MaybeApplied, if there is any.
func (d *prefixDelete) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil || store.OutcomeOf(err) == store.Unclear {
		d.err = err
	}
}

func (d *prefixDelete) failed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err != nil
}
