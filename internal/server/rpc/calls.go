package rpc

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/multiplex"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// Nodes do not call each other with gRPC. A strong read waits for such a call, and what gRPC does
// for each (a stream with its headers, and goroutines on both ends that hand the message on) costs
// more than all the rest of that read.

// maxCalls is how many calls of one connection are served at a time. No more are received until
// one of them is done.
const maxCalls = 1024

// ServeCalls answers the calls that other nodes' Pools make, until ctx ends, which is
// nil, or l fails. It returns when nothing is being served any more.
func ServeCalls(ctx context.Context, l net.Listener, cfg Config) error {
	return link.Serve(ctx, l, func(ctx context.Context, conn net.Conn) { serveCaller(ctx, conn, cfg) })
}

// serveCaller answers one connection until it ends, and with it its calls.
func serveCaller(ctx context.Context, conn net.Conn, cfg Config) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	s := &callServer{cfg: cfg, peer: &peer{node: cfg.Node}, caller: conn.RemoteAddr()}
	live := liveconn.Accepted(conn, liveconn.Calls, new(liveconn.Transfers))
	_ = multiplex.Serve(ctx, multiplex.Callers(live), s, maxCalls, nil) // the caller's end is told by its own
}

// callServer serves the calls of one connection.
type callServer struct {
	cfg    Config
	peer   *peer
	caller net.Addr
}

// Open answers a ping, and a call that needs no waiting: to hand that to another goroutine would
// wake another processor, which costs more than such a call.
func (c *callServer) Open(r *multiplex.Incoming) (multiplex.Place, protocol.Sealed) {
	call := new(kvpb.CallRequest)
	r.Message = call
	if err := r.Frame.Open(call); err != nil {
		return multiplex.Done, c.Fail(r, undecoded(err))
	}
	if call.GetId() == 0 {
		return multiplex.Done, sealCall(new(kvpb.CallResponse))
	}
	if response := c.serveAtOnce(r.Context, call); response != nil {
		return multiplex.Done, sealCall(response)
	}
	return multiplex.Alone, protocol.Sealed{}
}

// serveAtOnce returns nil, and has done nothing, if the call may have to wait.
func (c *callServer) serveAtOnce(ctx context.Context, r *kvpb.CallRequest) *kvpb.CallResponse {
	if r.GetSettled() > 0 || r.GetHoldings() {
		return nil
	}
	replica, err := c.peer.find(c.caller, r)
	if err != nil {
		return nil
	}
	prompt, ok := replica.(Prompt)
	if !ok {
		return nil
	}
	ctx = protocol.FromTrace(ctx, r.GetTrace())
	ctx, traced := c.cfg.begin(ctx, r.GetTrace(), "kv.peer.", "serve")
	payload, ok := prompt.ServeAtOnce(r.GetFrom(), r.GetPayload())
	if !ok {
		return nil // and the span is that of another attempt to serve it
	}
	c.cfg.Tap.Serve(ctx).Reply(nil)
	c.traced(traced, r, nil)
	return &kvpb.CallResponse{Node: r.GetTo(), Payload: payload, Spans: protocol.ToSpans(ctx, r.GetTrace())}
}

func (c *callServer) Serve(in *multiplex.Incoming) protocol.Sealed {
	r := in.Message.(*kvpb.CallRequest)
	ctx := protocol.FromTrace(in.Context, r.GetTrace())
	tapped := c.cfg.Tap.Serve(ctx)
	ctx, traced := c.cfg.begin(ctx, r.GetTrace(), "kv.peer.", "serve")
	response := &kvpb.CallResponse{Node: r.GetTo()}
	var err error
	if response.Payload, err = c.serve(ctx, r); err != nil {
		response.Error = protocol.ToError(store.AsError(err))
	}
	tapped.Reply(err)
	c.traced(traced, r, err)
	response.Spans = protocol.ToSpans(ctx, r.GetTrace())
	return sealCall(response)
}

func (c *callServer) Fail(r *multiplex.Incoming, err error) protocol.Sealed {
	to := r.Message.(*kvpb.CallRequest).GetTo()
	return sealCall(&kvpb.CallResponse{Node: to, Error: protocol.ToError(store.AsError(err))})
}

func (c *callServer) Panicked(ctx context.Context, value any) error {
	return c.cfg.recovered(ctx, value, nil)
}

// sealCall encodes an answer, or that it cannot be sent.
func sealCall(r *kvpb.CallResponse) protocol.Sealed {
	s, err := protocol.SealCallAnswer(r)
	if err != nil {
		s, _ = protocol.SealCallAnswer(&kvpb.CallResponse{Node: r.GetNode(), Error: protocol.ToError(store.AsError(err))})
	}
	return s
}

// serve answers one call. A panic becomes its error here, so that its span is ended and sent.
func (c *callServer) serve(ctx context.Context, r *kvpb.CallRequest) (payload []byte, err error) {
	defer func() { err = c.cfg.recovered(ctx, recover(), err) }()
	if r.GetHoldings() {
		return c.serveHoldings(r)
	}
	replica, err := c.peer.find(c.caller, r)
	if r.GetSettled() > 0 && errors.Is(err, store.Unavailable) {
		return nil, c.noReplica(r, err)
	}
	if err != nil {
		return nil, err
	}
	if r.GetSettled() > 0 {
		return replica.Settled(ctx, r.GetPayload(), time.Duration(r.GetNotedNs()))
	}
	return replica.ServeCall(ctx, r.GetFrom(), r.GetPayload())
}

// noReplica says NotFound where a node without a replica will not come to have one either: it
// has heard of the catalog that the asker knows.
func (c *callServer) noReplica(r *kvpb.CallRequest, err error) error {
	t := c.cfg.Node.Topology()
	group := store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}
	k, ok := t.KeyspaceByID(group.Keyspace)
	if t.Revision < r.GetSettled() || ok && slices.Contains(k.Members(group.Shard), t.Node) {
		return err
	}
	return &store.Error{Code: store.NotFound, Op: "peer", Group: group, Node: t.Node, Msg: "this node has no replica of group " + group.String()}
}

// Holdings describes the replicas of one node. It has only the groups that the node serves.
type Holdings map[store.GroupID]token.Holding

// Holdings compares the replicas of a node with the entries in d, in one call.
func (p *Pool) Holdings(ctx context.Context, to string, d token.Entries) (Holdings, error) {
	list := new(kvpb.Holdings)
	for group, entry := range d.All() {
		list.Groups = append(list.Groups, &kvpb.Holding{KeyspaceId: group.Keyspace, Shard: group.Shard, Entry: entry})
	}
	return p.exchangeHoldings(ctx, to, list)
}

// Vouch returns what a node holds of some groups, and the result of its Sessions.Vouch.
func (p *Pool) Vouch(ctx context.Context, to string, groups []store.GroupID) (held Holdings, e Evidence, err error) {
	list := &kvpb.Holdings{Vouch: true}
	for _, group := range groups {
		list.Groups = append(list.Groups, &kvpb.Holding{KeyspaceId: group.Keyspace, Shard: group.Shard})
	}
	if held, err = p.exchangeHoldings(ctx, to, list); err == nil {
		e.Recorded, err = token.DecodeDeps(list.Recorded)
	}
	if err == nil {
		e.Settled, err = token.DecodeDeps(list.Settled)
	}
	return held, e, err
}

// exchangeHoldings sends the question in list, and replaces it by the answer.
func (p *Pool) exchangeHoldings(ctx context.Context, to string, list *kvpb.Holdings) (Holdings, error) {
	payload, err := proto.Marshal(list)
	if err == nil {
		payload, err = Peers{pool: p, holdings: true}.Call(ctx, to, payload)
	}
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(payload, list); err != nil {
		return nil, &store.Error{Code: store.Unknown, Op: "peer", Node: to, Msg: "the response cannot be read", Cause: err}
	}
	held := make(Holdings, len(list.Groups))
	for _, h := range list.Groups {
		held[store.GroupID{Keyspace: h.KeyspaceId, Shard: h.Shard}] = token.Holding{Current: h.Entry, Lacks: h.Lacks, Lost: h.Lost}
	}
	return held, nil
}

// serveHoldings answers Pool.Holdings and Pool.Vouch.
func (c *callServer) serveHoldings(r *kvpb.CallRequest) ([]byte, error) {
	if err := c.peer.checkAddress(c.caller, r); err != nil {
		return nil, err
	}
	var asked, answer kvpb.Holdings
	if err := proto.Unmarshal(r.GetPayload(), &asked); err != nil {
		return nil, undecoded(err)
	}
	if asked.Vouch {
		groups := make([]store.GroupID, len(asked.Groups))
		for i, g := range asked.Groups {
			groups[i] = store.GroupID{Keyspace: g.KeyspaceId, Shard: g.Shard}
		}
		e := c.cfg.Node.Sessions().Vouch(groups)
		answer.Recorded, answer.Settled = e.Recorded.Encode(), e.Settled.Encode()
	}
	for _, g := range asked.Groups {
		if replica, ok := c.cfg.Node.Replica(store.GroupID{Keyspace: g.KeyspaceId, Shard: g.Shard}); ok {
			if h, serves := replica.Holding(g.Entry); serves {
				g.Entry, g.Lacks, g.Lost = h.Current, h.Lacks, h.Lost
				answer.Groups = append(answer.Groups, g)
			}
		}
	}
	return proto.Marshal(&answer)
}
