package client

import (
	"cmp"
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// Write is the general form of a write; options are added to the command. Its Context is one that a
// read or a write has returned.
func (k *Keyspace) Write(ctx context.Context, c store.Command, opts ...Option) (result store.Result, err error) {
	ctx, traced := k.begin(ctx, c.Name())
	defer func() { tracing.End(traced, err) }()
	o, err := k.c.writeOptions(ctx, opts)
	if err != nil {
		return store.Result{}, err
	}
	if err := o.write.addTo(&c); err != nil {
		return store.Result{}, err
	}
	if err := c.Check(); err != nil {
		return store.Result{}, err
	}
	k.c.absent.rewrite(k.name, &c)
	sent, fence := c, o.write.fence
	if fence != nil {
		if sent, err = fenced(*fence, c); err != nil {
			return store.Result{}, err
		}
	}
	timed := withTimeout(ctx, o.timeout, k.c.cfg.Timeout)
	defer timed.Free()
	if k.c.dispatch.findsGroups() && hasKey(sent) && o.write.lease == nil {
		result, err = k.writeGroup(timed, shard.Keyspace{Name: k.name}, store.GroupID{}, sent, o.session)
	} else {
		err = k.routed(timed, func(ks shard.Keyspace) error {
			result, err = k.write(timed, ks, sent, o)
			return err
		})
	}
	if fence != nil {
		return fence.result(k.name, c, result, err)
	}
	return result, err
}

// write writes to the group of the command.
func (k *Keyspace) write(ctx context.Context, ks shard.Keyspace, cmd store.Command, o options) (result store.Result, err error) {
	group, err := groupOf(ks, cmd, o)
	if err != nil {
		return result, err
	}
	return k.writeGroup(ctx, ks, group, cmd, o.session)
}

// writeGroup writes to a group, and records the answer in the session.
func (k *Keyspace) writeGroup(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command, s *Session) (result store.Result, err error) {
	a := access{group: group, keys: needs.AppendSpans(make([]needs.Span, 0, 1), &cmd), write: true}
	unordered, err := k.withSession(ctx, s, a, func(s *Session, wait time.Duration) (err error) {
		result, err = k.c.dispatch.write(ctx, ks, group, cmd, s, wait)
		if s.noteRefusal(err); cmd.Context == nil { // otherwise a mismatch may be that of the context
			s.noteError(err)
		}
		return err
	})
	result.Proof.Unordered = unordered
	switch group = cmp.Or(group, result.Proof.Group); {
	case err == nil:
		s.own.note(group, a.keys, needs.Need{Wrote: result.Entry})
	case isDefinite(err):
		s.own.note(group, a.keys, needs.Need{Read: result.Entry})
	default:
		return result, err
	}
	k.c.compactIfDue(ctx, s, 0)
	return result, err
}
