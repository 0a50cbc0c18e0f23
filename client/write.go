package client

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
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
	k.expectAbsent(&c)
	sent, fence := c, o.write.fence
	if fence != nil {
		if sent, err = fenced(*fence, c); err != nil {
			return store.Result{}, err
		}
	}
	timed := withTimeout(ctx, o.timeout, k.c.cfg.Timeout)
	defer timed.Free()
	if k.c.cfg.At != "" && hasKey(sent) && o.write.lease == nil {
		result, err = k.writeGroup(timed, shard.Keyspace{}, store.GroupID{}, sent, o.session)
	} else {
		err = k.routed(timed, func(ks shard.Keyspace) error {
			result, err = k.write(timed, ks, sent, o)
			return err
		})
	}
	if fence != nil {
		return k.unfence(*fence, c, result, err)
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
	a := access{group: group, keys: appendSpans(make([]span, 0, 1), &cmd), write: true}
	unordered, err := k.withSession(ctx, s, a, func(s *Session, wait time.Duration) (err error) {
		if k.c.cfg.At != "" {
			result, err = k.writeAt(ctx, cmd, group, s, wait)
		} else {
			result, err = k.c.writeIn(ctx, ks, group, cmd, s, wait)
		}
		if s.noteRefusal(err); cmd.Context == nil { // otherwise a mismatch may be that of the context
			s.noteError(err)
		}
		return err
	})
	result.Proof.Unordered = unordered
	switch group = cmp.Or(group, result.Proof.Group); {
	case err == nil:
		s.own.note(group, a.keys, need{wrote: result.Entry})
	case isDefinite(err):
		s.own.note(group, a.keys, need{read: result.Entry})
	default:
		return result, err
	}
	k.c.compactIfDue(ctx, s, 0)
	return result, err
}

// writeIn makes the call of a write in a session.
func (c *Client) writeIn(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command, s *Session, wait time.Duration) (result store.Result, err error) {
	tok, err := c.wholeToken(ctx, s)
	if err != nil {
		return result, err
	}
	w := writeCalls.Get().(*writeCall)
	defer func() { *w = writeCall{}; writeCalls.Put(w) }()
	w.operation = operation{c: c, op: cmd.Name(), keyspace: ks, group: group, repeatable: atSameNode, hosts: &s.hosts, sessionWait: wait}
	open := randomSession
	if ks.Mode == store.CP {
		w.repeatable, w.prefersLeader, w.needsLeader = inGroup, true, true
		open = func(ctx context.Context) (uint64, error) { return c.openWriteSession(ctx, ks, group) }
	}
	if cmd.Request, w.end, err = c.numbers(group).begin(ctx, open); err != nil {
		return result, err
	}
	w.setCommand(&cmd, tok)
	result, err = w.result(w.run(ctx))
	return result, c.remember(s, group, tok, result, err)
}

// writeCall is a call with the messages of a write. They are reused, because they are most of what a
// write would allocate.
type writeCall struct {
	call
	write  kvpb.WriteRequest
	answer protocol.WriteAnswer
}

var writeCalls = sync.Pool{New: func() any { return new(writeCall) }}

// setCommand makes a command the request of the call.
func (k *writeCall) setCommand(cmd *store.Command, tok []byte) {
	r := &k.write
	protocol.SetCommand(r, cmd)
	r.Cluster, r.Keyspace, r.KeyspaceId, r.Shard, r.Token = k.c.router.cluster(), k.keyspace.Name, k.group.Keyspace, k.group.Shard, tok
	r.SessionWaitNs = int64(k.waitAtNode())
	k.request, k.response = r, &k.answer
}

// result returns what the last attempt was answered, after run has returned err.
func (k *writeCall) result(err error) (store.Result, error) {
	if k.reach != answered {
		return store.Result{}, err
	}
	return k.response.(*protocol.WriteAnswer).Result, err
}
