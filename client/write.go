package client

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// groupWrite is a write to one group. All steps of the write share it, because its options, command and result are too
// large to copy at each.
type groupWrite struct {
	options  options
	command  store.Command
	keyspace *shard.Keyspace // has only a name if the node of Config.At finds the group
	group    store.GroupID
	wait     time.Duration // see call.Operation.SessionWait
	result   store.Result
}

var groupWrites = sync.Pool{New: func() any { return new(groupWrite) }}

func newGroupWrite(c *store.Command) *groupWrite {
	w := groupWrites.Get().(*groupWrite)
	w.command = *c
	return w
}

func (w *groupWrite) free() {
	*w = groupWrite{}
	groupWrites.Put(w)
}

// Write is the general form of a write; options are added to the command. Its Context is one that a
// read or a write has returned. A DeletePrefix deletes in one group, which is chosen as for a page of Read.
func (k *Keyspace) Write(ctx context.Context, c store.Command, opts ...Option) (result store.Result, err error) {
	w := newGroupWrite(&c)
	defer w.free()
	err = k.write(ctx, w, opts)
	return w.result, err
}

// write adds the options to the command of w, checks it, and sets the result.
func (k *Keyspace) write(ctx context.Context, w *groupWrite, opts []Option) (err error) {
	c, o := &w.command, &w.options
	name := c.Name()
	ctx, traced := k.begin(ctx, name)
	defer func() { tracing.End(traced, err) }()
	defer k.describe(&err, store.Call{Name: name, Key: keyOrPrefix(c.Key, c.Prefix), Write: c.Op != store.KeepAlive && !c.OnlyReads()})
	if err := k.setWriteOptions(ctx, o, opts); err != nil {
		return err
	}
	if err := o.write.addTo(c); err != nil {
		return err
	}
	if o.write.fullIDs, err = takeFullIDs(c); err != nil {
		return err
	}
	if k.defaults != nil {
		c.W = cmp.Or(c.W, k.defaults.w)
	}
	if err := contract.CheckCommand(*c); err != nil {
		return err
	}
	k.c.absent.rewrite(k.name, c)
	unfenced, fence := c, o.write.fence
	if fence != nil {
		unfenced = new(*c)
		*c, err = fenced(*fence, *unfenced)
		if err != nil {
			return err
		}
	}
	timed := k.c.timeout.limit(ctx, o.timeout)
	defer timed.Free()
	var recordResult func(store.Result, error)
	if k.recorder != nil {
		recordResult = k.recordWrite(ctx, o.session, *unfenced, fence != nil)
	}
	err = k.routeWrite(timed, w)
	if fence != nil {
		w.result, err = fence.result(k.name, *unfenced, w.result, err)
		err = k.explainFence(timed, *fence, err)
	}
	if recordResult != nil {
		recordResult(w.result, err)
	}
	return err
}

// routeWrite writes to the keyspace that currently has the name.
func (k *Keyspace) routeWrite(ctx context.Context, w *groupWrite) error {
	c, o := &w.command, &w.options
	namesLease := o.write.lease != nil || len(o.write.fullIDs) > 0
	if k.leavesGroupToNode() && hasKey(c) && c.Prefix == "" && !namesLease && o.write.read == 0 && protocol.KeyspaceIDOf(ctx, k.name) == 0 {
		w.keyspace = &shard.Keyspace{Name: k.name}
		return k.writeGroup(ctx, w)
	}
	return k.routed(ctx, func(ks *shard.Keyspace) (err error) {
		w.result = store.Result{} // it may be that of a deleted keyspace
		w.keyspace = ks
		w.group, err = groupOf(ks, c, o)
		if err == nil {
			err = checkLeaseGroups(ks, w.group, o.write.fullIDs)
		}
		if err != nil {
			return err
		}
		return k.writeGroup(ctx, w)
	})
}

// writeGroup writes to the group of w, and records the answer in the session.
func (k *Keyspace) writeGroup(ctx context.Context, w *groupWrite) error {
	s, result := w.options.session, &w.result
	a := access{group: w.group, keys: needs.AppendSpans(make([]needs.Span, 0, 1), &w.command), write: true}
	send := func(s *Session, wait time.Duration) error {
		w.wait = wait
		*result = store.Result{}
		err := k.c.dispatch.write(ctx, w, s)
		s.noteRefusal(err)
		if w.command.Context == nil { // otherwise a mismatch may be that of the context
			s.noteError(err)
		}
		return err
	}
	unordered, err := k.withSession(ctx, s, &a, func(s *Session, wait time.Duration) error {
		if k.mayMissGivenUp(s, &w.command) {
			return k.removeAfterGiveUp(ctx, s, w.command.Key, send)
		}
		return send(s, wait)
	})
	result.Proof.Unordered = result.Proof.Unordered || unordered
	group := cmp.Or(w.group, result.Proof.Group)
	switch {
	case err == nil:
		s.own.note(group, a.keys, needs.Need{Wrote: result.Entry})
	case isDefinite(err):
		s.own.note(group, a.keys, needs.Need{Read: result.Entry})
	default:
		return err
	}
	k.c.compactIfDue(ctx, s, 0)
	return err
}

// groupOf returns the group that holds all keys of the command and its lease, or the group that the
// options give a command without a key.
func groupOf(ks *shard.Keyspace, c *store.Command, o *options) (store.GroupID, error) {
	first, other := "", ""
	c.Keys(func(key string) bool {
		first = cmp.Or(first, key)
		if key != first && ks.Groups > 1 && ks.Shard(key) != ks.Shard(first) {
			other = key
		}
		return other == ""
	})
	lease, place := o.write.lease, o.write.place
	switch {
	case other != "":
		return store.GroupID{}, apart(first, other)
	case c.Op == store.DeletePrefix:
		return groupOfPrefix(ks, c.Prefix, first, o.shard)
	case first == "" && place != "":
		return ks.Group(place), nil
	case first == "" && len(o.write.fullIDs) > 0:
		return store.GroupID{Keyspace: ks.ID, Shard: o.write.fullIDs[0].shard()}, nil
	case first == "":
		list, err := shards(ks, "", o.shard)
		if err == nil && len(list) > 1 {
			err = invalid(
				fmt.Sprintf("keyspace %q has %d groups, and a lease belongs to only one of them", ks.Name, ks.Groups),
				"the key, or the {tag}, of what will be attached to it")
		}
		if err != nil {
			return store.GroupID{}, err
		}
		return store.GroupID{Keyspace: ks.ID, Shard: list[0]}, nil
	case o.shard != nil:
		return store.GroupID{}, invalidWith(hint.GoCall, "a write goes to the group of its key", "client.InGroup with a range")
	case o.write.read != 0 && o.write.read != ks.ID:
		return store.GroupID{}, &store.Error{Code: store.Conflict, Msg: "the key was read in another keyspace, or before this one was migrated or created again", Try: "read it again"}
	case lease != nil && lease.k.name != ks.Name:
		return store.GroupID{}, invalid(fmt.Sprintf("the lease belongs to keyspace %q, not %q", lease.k.name, ks.Name), "a lease of the key's keyspace")
	case lease != nil && lease.k.replacedBy(ks):
		return store.GroupID{}, leaseOfDeleted()
	case lease != nil && !isFullID(lease.id) && ks.Groups > 1 && (lease.key == "" || ks.Shard(lease.key) != ks.Shard(first)):
		return store.GroupID{}, apart(lease.key, first) // there its ID would mean another lease, or none
	}
	return ks.Group(first), nil
}

// groupOfPrefix returns the one group of a DeletePrefix. It must hold the compared key, if that is not "".
func groupOfPrefix(ks *shard.Keyspace, prefix, compared string, only *uint32) (store.GroupID, error) {
	list, err := shards(ks, prefix, only)
	switch {
	case err != nil:
		return store.GroupID{}, err
	case len(list) > 1:
		return store.GroupID{}, invalid(fmt.Sprintf("a command applies to one group, but the keyspace has %d", ks.Groups), "Keyspace.DeletePrefix, InGroup, or a prefix with a {tag}")
	case compared != "" && ks.Shard(compared) != list[0]:
		return store.GroupID{}, apart(compared, prefix)
	}
	return store.GroupID{Keyspace: ks.ID, Shard: list[0]}, nil
}

func leaseOfDeleted() error {
	return &store.Error{Code: store.NotFound, Msg: "the lease has expired, because its keyspace was migrated, or deleted and created again", Try: "a new lease"}
}

func hasKey(c *store.Command) (has bool) {
	c.Keys(func(string) bool { has = true; return false })
	return has
}

func apart(key, other string) error {
	return invalid(fmt.Sprintf("%.60q and %.60q are not in the same group", key, other),
		"keys that share a {tag}: only what stands in the braces decides, as in {u42}/cart and {u42}/name")
}
