package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// A client with Config.At sends every call to that node, whose own client makes the attempts. So
// there is one attempt here, which has all of the call's time.

func (k *Keyspace) readAt(ctx context.Context, q store.Query, group store.GroupID, s *Session, wait time.Duration) (page store.Page, err error) {
	defer func() { err = k.explainAt("get", k.c.forCaller(ctx, err)) }()
	tok, err := k.c.wholeToken(ctx, s)
	if err != nil {
		return page, err
	}
	r, response := protocol.ToQuery(q), new(kvpb.ReadResponse)
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = k.name, group.Shard, tok, k.c.traceContext(ctx), protocol.UserOf(ctx)
	r.SessionWaitNs = int64(wait)
	if err := k.c.invokeAt(ctx, kvpb.Front_Read_FullMethodName, r, response); err != nil {
		return page, asRead(store.AsError(err))
	}
	page, err = protocol.FromPage(response)
	s.noteError(err)
	if err == nil {
		err = s.merge(response.GetToken(), tok)
	}
	return page, err
}

func (k *Keyspace) writeAt(ctx context.Context, c store.Command, group store.GroupID, s *Session, wait time.Duration) (result store.Result, err error) {
	defer func() { err = k.explainAt(c.Name(), k.c.forCaller(ctx, err)) }()
	tok, err := k.c.wholeToken(ctx, s)
	if err != nil {
		return result, err
	}
	r, response := protocol.ToCommand(c), new(kvpb.WriteResponse)
	r.Keyspace, r.Shard, r.Token, r.Trace, r.User = k.name, group.Shard, tok, k.c.traceContext(ctx), protocol.UserOf(ctx)
	r.SessionWaitNs = int64(wait)
	if err := k.c.invokeAt(ctx, kvpb.Front_Write_FullMethodName, r, response); err != nil {
		return result, err
	}
	result, err = protocol.FromResult(response)
	switch merged := s.merge(response.GetToken(), tok); {
	case merged == nil:
	case err == nil:
		err = &store.Error{Code: store.Unknown, Msg: "the answer's token cannot be read", Cause: merged}
	case isDefinite(err):
		err = forgotten(err, merged)
	}
	return result, err
}

// invokeAt connects to the node and makes the attempt.
func (c *Client) invokeAt(ctx context.Context, method string, request proto.Message, response response) error {
	cc, err := c.connectAt(ctx)
	if err != nil {
		return err
	}
	_, err = cc.invoke(ctx, method, request, response)
	protocol.FromSpans(ctx, response.GetSpans())
	return err
}

// connectAt returns the connection to the node. If its address is unknown, it fetches the topology.
func (c *Client) connectAt(ctx context.Context) (*conn, error) {
	if !c.knowsAt() {
		if err := c.contact(ctx, ""); err != nil {
			return nil, err
		}
		if !c.knowsAt() {
			return nil, &store.Error{Code: store.Invalid, Node: c.cfg.At, Msg: "the cluster has no node of this name"}
		}
	}
	return c.conns.ready(ctx, endpoint{node: c.cfg.At})
}

func (c *Client) knowsAt() bool { return c.router.addr(c.cfg.At) != "" }

// explainAt adds the operation, the node and the keyspace to an error that lacks them.
func (k *Keyspace) explainAt(op string, err error) error {
	if err == nil {
		return nil
	}
	return store.AsError(err).WithCall(op, k.name, store.GroupID{}, k.c.cfg.At)
}
