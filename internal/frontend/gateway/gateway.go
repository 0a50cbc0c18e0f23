// Package gateway serves callers who do not route their calls themselves. Each call goes through the
// node's own client and reaches only what the node can reach. So a caller can look at a partition
// from either side.
package gateway

import (
	"context"
	"encoding/base64"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// Service implements the API's Front service with a client. The session is a token that comes with
// the request and returns with the changes of the call.
type Service struct {
	kvpb.UnimplementedFrontServer
	client  *client.Client
	feeds   protocol.FeedOpener
	begin   Begin
	watches atomic.Int64 // open
	ages    keyspaceAges
}

// Begin begins the span of a request whose trace context is in ctx. Begin may be nil, and may
// return a nil span.
type Begin func(ctx context.Context, name string) (context.Context, trace.Span)

// New returns the service. The client must connect as this node, and feeds is its opener. The caller closes it after the
// server has ended.
func New(c *client.Client, feeds protocol.FeedOpener, begin Begin) *Service {
	return &Service{client: c, feeds: feeds, begin: begin}
}

// trace begins a span if the request has a trace context.
func (s *Service) trace(ctx context.Context, t *kvpb.Trace, name string) (context.Context, trace.Span) {
	if t == nil || s.begin == nil {
		return ctx, nil
	}
	return s.begin(ctx, name)
}

// forUser returns a context for the user whom the request names, if a node has sent it. That of any other
// caller is in ctx already, and cannot be chosen.
func forUser(ctx context.Context, r interface{ GetUser() string }) context.Context {
	if protocol.UserOf(ctx) != "" {
		return ctx
	}
	return protocol.WithUser(ctx, r.GetUser())
}

// request is a read or a write.
type request interface {
	GetUser() string
	GetSessionWaitNs() int64
	GetWaitNs() int64
}

// forRequest returns the context in which the node's client serves a request. Only the Go client sends wait_ns.
func forRequest(ctx context.Context, r request) (context.Context, context.CancelFunc) {
	ctx = protocol.WithSessionWait(forUser(ctx, r), time.Duration(r.GetSessionWaitNs()))
	if r.GetWaitNs() > 0 {
		ctx = admission.WithRelayed(ctx)
	}
	return protocol.ForWait(ctx, r.GetWaitNs())
}

// Read serves a read. Its error is in the response.
func (s *Service) Read(ctx context.Context, r *kvpb.ReadRequest) (*kvpb.ReadResponse, error) {
	ctx, cancel := forRequest(ctx, r)
	defer cancel()
	ctx, traced := s.trace(ctx, r.GetTrace(), "kv.front.read")
	keyspace := s.client.Keyspace(r.GetKeyspace())
	response := &kvpb.ReadResponse{}
	session, err := s.resume(r)
	if err == nil {
		var q store.Query
		var page store.Page
		if q, err = protocol.FromQuery(r); err == nil {
			ctx, err = s.withKeyspaceID(ctx, r.GetKeyspace(), r.GetKeyspaceId(), q.Scan())
		}
		if err == nil {
			page, err = keyspace.Read(ctx, q, ofRange(session, q.Scan(), r.GetShard())...)
		}
		response = protocol.ToPage(page)
	}
	response.Error = protocol.ToError(store.AsError(err))
	response.Mode, response.Token = s.mode(ctx, keyspace, err), tokenOf(session)
	tracing.End(traced, err)
	response.Spans = protocol.ToSpans(ctx, r.GetTrace())
	return response, nil
}

// Write serves a write. Its error is in the response.
func (s *Service) Write(ctx context.Context, r *kvpb.WriteRequest) (*kvpb.WriteResponse, error) {
	ctx, cancel := forRequest(ctx, r)
	defer cancel()
	if r.GetSessionOptional() {
		ctx = protocol.WithOptionalSession(ctx)
	}
	ctx, traced := s.trace(ctx, r.GetTrace(), "kv.front.write")
	keyspace := s.client.Keyspace(r.GetKeyspace())
	response := &kvpb.WriteResponse{}
	session, err := s.resume(r)
	if err == nil {
		var c store.Command
		var result store.Result
		c, err = protocol.FromCommand(r)
		ranged := c.Key == "" && c.Op != store.Transact
		if err == nil {
			ctx, err = s.withKeyspaceID(ctx, r.GetKeyspace(), r.GetKeyspaceId(), ranged)
		}
		if err == nil {
			result, err = keyspace.Write(ctx, c, ofRange(session, ranged, r.GetShard())...)
		}
		response = protocol.ToResult(result)
	}
	response.Error = protocol.ToError(store.AsError(err))
	response.Mode, response.Token = s.mode(ctx, keyspace, err), tokenOf(session)
	tracing.End(traced, err)
	response.Spans = protocol.ToSpans(ctx, r.GetTrace())
	return response, nil
}

// ofRange returns the options of a call: its session and, if it names no key, its group.
func ofRange(s *client.Session, ranged bool, shard uint32) []client.Option {
	opts := []client.Option{client.In(s)}
	if ranged {
		opts = append(opts, client.InGroup(shard))
	}
	return opts
}

// resume returns the session of a request. It returns an error for the catalog, which the node's own
// client may use, and others may not.
func (s *Service) resume(r interface {
	GetKeyspace() string
	GetToken() []byte
}) (*client.Session, error) {
	if r.GetKeyspace() == contract.CatalogName {
		return nil, hint.ListKeyspaces.On(&store.Error{Code: store.Denied, Keyspace: contract.CatalogName, Msg: "the catalog's keyspace is for nodes"})
	}
	if _, err := token.Decode(r.GetToken()); err != nil { // ResumeSession takes longer ones
		return nil, err
	}
	return s.client.ResumeSession(base64.RawURLEncoding.EncodeToString(r.GetToken()))
}

// mode returns the mode of the keyspace after a successful call, when it is known without asking.
func (s *Service) mode(ctx context.Context, k *client.Keyspace, err error) string {
	if err != nil {
		return ""
	}
	mode, err := k.Mode(ctx)
	if err != nil {
		return ""
	}
	return mode.String()
}

func tokenOf(s *client.Session) []byte {
	if s == nil {
		return nil
	}
	b, err := base64.RawURLEncoding.DecodeString(s.Token())
	if err != nil {
		return nil // only of a session without a valid cluster, which has seen nothing
	}
	return b
}
