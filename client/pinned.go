package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// pinned is the dispatcher of a client with Config.At. Its requests carry the whole session, and the client of that node
// returns the new one.
type pinned struct{ c *Client }

func (p pinned) findsGroups() bool { return true }

func (p pinned) close() {}

// newCall returns a call on a key. Without the topology, all groups of the keyspace share a gate.
func (p pinned) newCall(kind call.Kind, name, keyspace, key string) *call.Call {
	ks, _ := p.c.router.Topology().Keyspace(keyspace)
	ks.Name = keyspace
	return p.c.newCall(kind, name, &ks, store.GroupID{Shard: ks.Shard(key)})
}

func (p pinned) read(ctx context.Context, g *groupRead, s *Session) (err error) {
	defer func() { err = p.explain("get", g.keyspace.Name, err) }()
	var tok []byte
	if g.isResumable() { // the entries of the other groups must not be shortened
		tok, err = s.encodeFor(g.group)
	} else {
		tok, err = p.c.wholeToken(ctx, s)
	}
	if err != nil {
		return p.c.forCaller(ctx, err)
	}
	q := &g.query
	r, response := protocol.ToQuery(*q), new(kvpb.ReadResponse)
	r.Keyspace = g.keyspace.Name
	r.KeyspaceId, r.Shard = g.group.Keyspace, g.group.Shard
	r.Token, r.SessionWaitNs = tok, int64(g.wait)
	k := p.newCall(call.EntryRead, opOf(q), g.keyspace.Name, q.Key)
	k.Request, k.Response = r, response
	k.Level = q.Level
	k.Work = p.c.caller.Sizes.OfRead(g.keyspace.Name, q)
	k.Decode = func() (_ int, err error) {
		g.page, err = protocol.FromPage(response)
		s.noteError(err)
		if err == nil {
			err = s.merge(response.GetToken(), tok)
		}
		return admission.SizeOf(&g.page), err
	}
	return k.Run(ctx)
}

func (p pinned) write(ctx context.Context, w *groupWrite, s *Session) (err error) {
	c, keyspace := &w.command, w.keyspace.Name
	defer func() { err = p.explain(c.Name(), keyspace, err) }()
	tok, err := p.c.wholeToken(ctx, s)
	if err != nil {
		return p.c.forCaller(ctx, err)
	}
	r, response := protocol.ToCommand(*c), new(kvpb.WriteResponse)
	r.Keyspace = keyspace
	r.KeyspaceId, r.Shard = w.group.Keyspace, w.group.Shard
	r.Token, r.SessionWaitNs = tok, int64(w.wait)
	r.SessionOptional = s.own != nil
	k := p.newCall(call.EntryWrite, c.Name(), keyspace, c.Key)
	if c.OnlyReads() {
		k.Kind = call.EntryRead
	} else if k.Keyspace.Mode == store.AP && call.OfWrite(k.Keyspace, c.W) == call.AckedWrite {
		k.Kind = call.EntryAckedWrite
	}
	k.Request, k.Response = r, response
	k.Work.Work = admission.OfWrite(c.Op, r)
	p.c.caller.Sizes.NotePut(keyspace, c)
	k.Decode = func() (_ int, err error) {
		w.result, err = protocol.FromResult(response)
		switch merged := s.merge(response.GetToken(), tok); {
		case merged == nil:
		case err == nil:
			err = &store.Error{Code: store.Unknown, Msg: "the session token in the response cannot be read", Cause: merged}
		case isDefinite(err):
			err = forgotten(err, merged)
		}
		return k.Work.SizeWith(&w.result), err
	}
	return k.Run(ctx)
}

func (p pinned) watch(life, ctx context.Context, ks *shard.Keyspace, r *kvpb.WatchRequest, _ string) (stream *transport.WatchStream, _ string, err error) {
	k := p.c.newCall(call.EntryRead, "watch", ks, store.GroupID{})
	k.Send = func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
		stream, came, err = cc.OpenWatch(life, ctx, kvpb.Front_Watch_FullMethodName, r)
		return came, err
	}
	err = k.Run(ctx)
	return stream, p.c.cfg.At, p.explain("watch", ks.Name, err)
}

// feed opens a feed that the node relays to a member of the group. It returns that member only if the node names it in
// an error. So a feed whose connection to the node breaks does not avoid the member afterwards.
func (p pinned) feed(life, ctx context.Context, ks *shard.Keyspace, r *kvpb.FeedOpen, last string) (stream *transport.FeedStream, member string, err error) {
	r.LastNode = last
	k := p.c.newCall(call.EntryRead, "watch", ks, store.GroupID{})
	k.Send = func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
		if end, ok := ctx.Deadline(); ok { // the node's reason must arrive in time
			r.WaitNs = int64(time.Until(end) - k.Wait.RoundTrip)
		}
		stream, came, err = cc.OpenFeed(life, ctx, kvpb.Front_Feed_FullMethodName, r)
		if err != nil && came == transport.Answered {
			member = store.AsError(err).Node
		}
		return came, err
	}
	err = k.Run(ctx)
	return stream, member, p.explain("watch", ks.Name, err)
}

// explain adds the operation, the node and the keyspace to an error that lacks them.
func (p pinned) explain(op, keyspace string, err error) error {
	if err == nil {
		return nil
	}
	return store.AsError(err).WithCall(op, keyspace, store.GroupID{}, p.c.cfg.At)
}
