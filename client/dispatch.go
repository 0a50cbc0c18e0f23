package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// dispatcher gets a call on one group served, and adds the answer to the session. Open chooses one:
// direct makes the attempts itself, and pinned leaves them to the node of Config.At. wait is that of a
// sendFunc.
type dispatcher interface {
	// findsGroups reports whether a call with a key needs only the name of its keyspace, and no group.
	findsGroups() bool
	read(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (store.Page, error)
	write(ctx context.Context, ks shard.Keyspace, group store.GroupID, cmd store.Command, s *Session, wait time.Duration) (store.Result, error)
	// watch opens a stream, if possible at another node than last, and returns the node that it has
	// asked. ctx limits the opening, and life the stream.
	watch(life, ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, last string) (*transport.WatchStream, string, error)
	// close releases what the groups keep for this client.
	close()
}

// pinned is the dispatcher of a client with Config.At. It sends every call to that node, whose own
// client makes the attempts. So there is one attempt here, which has all of the call's time.
type pinned struct {
	c    *Client
	node string
}

// pinnedCall is an exchange with its response, which saves an allocation.
type pinnedCall[R any] struct {
	transport.Exchange
	response R
}

func (p pinned) findsGroups() bool { return true }

func (p pinned) close() {}

func (p pinned) read(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (page store.Page, err error) {
	defer func() { err = p.explain("get", ks, p.c.forCaller(ctx, err)) }()
	tok, err := p.c.wholeToken(ctx, s)
	if err != nil {
		return page, err
	}
	r, x := protocol.ToQuery(q), new(pinnedCall[kvpb.ReadResponse])
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = ks.Name, group.Shard, tok, p.c.traceContext(ctx), protocol.UserOf(ctx)
	r.SessionWaitNs, x.Request, x.Response = int64(wait), r, &x.response
	if err := p.roundTrip(ctx, &x.Exchange); err != nil {
		return page, transport.AsRead(err)
	}
	page, err = protocol.FromPage(&x.response)
	s.noteError(err)
	if err == nil {
		err = s.merge(x.response.GetToken(), tok)
	}
	return page, err
}

func (p pinned) write(ctx context.Context, ks shard.Keyspace, group store.GroupID, c store.Command, s *Session, wait time.Duration) (result store.Result, err error) {
	defer func() { err = p.explain(c.Name(), ks, p.c.forCaller(ctx, err)) }()
	tok, err := p.c.wholeToken(ctx, s)
	if err != nil {
		return result, err
	}
	r, x := protocol.ToCommand(c), new(pinnedCall[kvpb.WriteResponse])
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = ks.Name, group.Shard, tok, p.c.traceContext(ctx), protocol.UserOf(ctx)
	r.SessionWaitNs, x.Request, x.Response = int64(wait), r, &x.response
	if err := p.roundTrip(ctx, &x.Exchange); err != nil {
		return result, err
	}
	result, err = protocol.FromResult(&x.response)
	switch merged := s.merge(x.response.GetToken(), tok); {
	case merged == nil:
	case err == nil:
		err = &store.Error{Code: store.Unknown, Msg: "the answer's token cannot be read", Cause: merged}
	case isDefinite(err):
		err = forgotten(err, merged)
	}
	return result, err
}

func (p pinned) watch(life, ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, _ string) (stream *transport.WatchStream, _ string, err error) {
	err = p.roundTrip(ctx, &transport.Exchange{Send: func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
		stream, came, err = cc.OpenWatch(life, ctx, kvpb.Front_Watch_FullMethodName, r)
		return came, err
	}})
	return stream, p.node, p.explain("watch", ks, transport.AsRead(err))
}

// roundTrip makes the attempt. If the address of the node is unknown, it first fetches the topology.
func (p pinned) roundTrip(ctx context.Context, x *transport.Exchange) error {
	if x.Node = p.node; p.c.router.Addr(p.node) == "" {
		if err := p.c.contact(ctx, ""); err != nil {
			return err
		}
		if p.c.router.Addr(p.node) == "" {
			return &store.Error{Code: store.Invalid, Node: p.node, Msg: "the cluster has no node of this name"}
		}
	}
	err := p.c.transport.RoundTrip(ctx, x)
	if x.Response != nil {
		protocol.FromSpans(ctx, x.Response.GetSpans())
	}
	return err
}

// explain adds the operation, the node and the keyspace to an error that lacks them.
func (p pinned) explain(op string, ks shard.Keyspace, err error) error {
	if err == nil {
		return nil
	}
	return store.AsError(err).WithCall(op, ks.Name, store.GroupID{}, p.node)
}
