package protocol

import (
	"context"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// A client without a certificate sends a token in this field of the metadata, after the scheme.
const (
	TokenField  = "authorization"
	TokenScheme = "Bearer "
)

// WithToken makes the calls of a connection send a token. If it is empty, they send none.
func WithToken(token string) grpc.DialOption {
	if token == "" {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithPerRPCCredentials(bearer(token))
}

type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{TokenField: TokenScheme + string(b)}, nil
}

// RequireTransportSecurity returns false because gRPC does not know of the TLS below it.
func (bearer) RequireTransportSecurity() bool { return false }

// These fields name, in the metadata of the Admin calls of a node, the user and the host for which it makes them.
const (
	UserField = "dialkv-user"
	HostField = "dialkv-host"
)

type userKey struct{}

// WithUser returns a context in which a node's own client sends requests for a user. Other nodes then
// check the rights of that user, and not those of the node.
func WithUser(ctx context.Context, user string) context.Context {
	if user == "" {
		return ctx
	}
	return context.WithValue(ctx, userKey{}, user)
}

// WithoutUser returns a context in which a node's own client sends requests for the node itself.
func WithoutUser(ctx context.Context) context.Context { return context.WithValue(ctx, userKey{}, "") }

// UserOf returns the user for whom requests are sent, or "".
func UserOf(ctx context.Context) string {
	user, _ := ctx.Value(userKey{}).(string)
	return user
}

type hostKey struct{}

// WithHost returns a context in which a node's own client sends requests for the host with the address.
// At this node they count for the limits of that host, and audit logs name it.
func WithHost(ctx context.Context, remote net.Addr) context.Context {
	host, _, err := net.SplitHostPort(remote.String())
	if err != nil {
		return ctx
	}
	return context.WithValue(ctx, hostKey{}, host)
}

// HostOf returns the host for which requests are sent, or "".
func HostOf(ctx context.Context) string {
	host, _ := ctx.Value(hostKey{}).(string)
	return host
}

// nameUser adds the user and the host of the context to a call of the Admin service. Reads and writes have a field
// for the user, because the requests of many users share a stream.
func nameUser(ctx context.Context, method string) context.Context {
	if !strings.HasPrefix(method, "/"+kvpb.Admin_ServiceDesc.ServiceName+"/") {
		return ctx
	}
	if user := UserOf(ctx); user != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, UserField, user)
	}
	if host := HostOf(ctx); host != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, HostField, host)
	}
	return ctx
}

func nameUserInCall(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return call(nameUser(ctx, method), method, req, reply, cc, opts...)
}

func nameUserInStream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(nameUser(ctx, method), desc, cc, method, opts...)
}

type sessionWaitKey struct{}

// WithSessionWait returns a context in which a node's own client waits at most d for the writes that the
// session of a call has seen. Zero leaves the wait to the deadline.
func WithSessionWait(ctx context.Context, d time.Duration) context.Context {
	if d <= 0 {
		return ctx
	}
	return context.WithValue(ctx, sessionWaitKey{}, d)
}

// SessionWaitOf returns the wait that WithSessionWait has set, or zero.
func SessionWaitOf(ctx context.Context) time.Duration {
	d, _ := ctx.Value(sessionWaitKey{}).(time.Duration)
	return d
}

type optionalSessionKey struct{}

// WithOptionalSession returns a context for a write whose caller can do without its session: see session_optional in
// kv.proto.
func WithOptionalSession(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionalSessionKey{}, true)
}

// HasOptionalSession reports whether ctx comes from WithOptionalSession.
func HasOptionalSession(ctx context.Context) bool { return ctx.Value(optionalSessionKey{}) != nil }

type noticeIntervalKey struct{}

// WithNoticeInterval returns a context in which progress notices wake a watch of a node's own client at most once
// in d. The watch then returns the latest notice of each group.
func WithNoticeInterval(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, noticeIntervalKey{}, d)
}

// NoticeIntervalOf returns the interval that WithNoticeInterval has set, or zero.
func NoticeIntervalOf(ctx context.Context) time.Duration {
	d, _ := ctx.Value(noticeIntervalKey{}).(time.Duration)
	return d
}

// Local serves the requests of a client in its own process, which calls it as a function. Neither side
// changes a message, or what it refers to, after the other has it.
type Local interface {
	// Node returns the name of the node.
	Node() string
	// Read may last longer than ctx if the disk hangs.
	Read(ctx context.Context, r *kvpb.ReadRequest) *ReadAnswer
	// Write returns soon after ctx has ended.
	Write(ctx context.Context, r *kvpb.WriteRequest) *WriteAnswer
}

type localKey struct{}

// WithLocal returns a context with which a node opens its own client.
func WithLocal(ctx context.Context, l Local) context.Context {
	return context.WithValue(ctx, localKey{}, l)
}

// LocalOf returns what WithLocal has added to the context, or nil.
func LocalOf(ctx context.Context) Local {
	l, _ := ctx.Value(localKey{}).(Local)
	return l
}

type valueCheckKey struct{}

// WithValueCheck returns a context in which a GetMulti of a node's own client calls check with the size of each value
// that arrives. An error of check replaces that value and those that are not yet requested. Calls may be concurrent.
func WithValueCheck(ctx context.Context, check func(size int) error) context.Context {
	return context.WithValue(ctx, valueCheckKey{}, check)
}

// ValueCheckOf returns the function that WithValueCheck has set, or nil.
func ValueCheckOf(ctx context.Context) func(size int) error {
	check, _ := ctx.Value(valueCheckKey{}).(func(int) error)
	return check
}

// WatchMemory is the memory for the changes that wait for the reader of a watch. It is safe for concurrent use.
type WatchMemory interface {
	// Take takes memory for n bytes if there is room now, and returns how many bytes to release.
	Take(n int64) (taken int64, ok bool)
	// Await is like Take, but waits for room.
	Await(ctx context.Context, n int64) (taken int64, ok bool)
	Release(taken int64)
}

type watchMemoryKey struct{}

// WithWatchMemory returns a context in which the watches of a node's own client charge m for the changes that they read
// ahead. A watch that has ended does not release them.
func WithWatchMemory(ctx context.Context, m WatchMemory) context.Context {
	return context.WithValue(ctx, watchMemoryKey{}, m)
}

// WatchMemoryOf returns the memory that WithWatchMemory has set, or nil.
func WatchMemoryOf(ctx context.Context) WatchMemory {
	m, _ := ctx.Value(watchMemoryKey{}).(WatchMemory)
	return m
}
