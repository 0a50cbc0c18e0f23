package rpc

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/store"
)

// caller is who has made a call or opened a stream: another node, or a user.
type caller struct {
	node  string
	via   string      // the node that has made the call, for itself or for the user
	user  string      // "" if nothing identifies it
	claim *auth.Claim // the token by which it claims to be the user; nil with a certificate
	shown link.Identity
	err   error // why it is refused

	tableAtStart *auth.Table // the rights when the call or stream began
}

type callerKey struct{}

// CallerOf returns the user who has made the call with this context, or "".
func CallerOf(ctx context.Context) string { return callerOf(ctx).user }

// CallingNode returns the node that has made the call with this context, and has shown its
// certificate, or "".
func CallingNode(ctx context.Context) string { return callerOf(ctx).node }

func callerOf(ctx context.Context) caller {
	who, _ := ctx.Value(callerKey{}).(caller)
	return who
}

// identify returns a context with the caller.
func (c *Config) identify(ctx context.Context) context.Context {
	if c.Access == nil {
		return ctx
	}
	var shown link.Identity
	if p, ok := grpcpeer.FromContext(ctx); ok {
		shown = link.IdentityOf(p.Addr)
	}
	token := strings.Join(metadata.ValueFromIncomingContext(ctx, protocol.TokenField), "")
	who := c.newCaller(shown, strings.TrimPrefix(token, protocol.TokenScheme))
	if user := metadata.ValueFromIncomingContext(ctx, protocol.UserField); who.node != "" && len(user) > 0 {
		who.node, who.user = "", user[0]
	}
	return context.WithValue(ctx, callerKey{}, who)
}

// hostOf returns the host of the client that has made a call, even if a node sends the call for it.
func hostOf(ctx context.Context) string {
	p, ok := grpcpeer.FromContext(ctx)
	if !ok {
		return ""
	}
	named := metadata.ValueFromIncomingContext(ctx, protocol.HostField)
	if len(named) > 0 && link.IdentityOf(p.Addr).Node != "" {
		return named[0]
	}
	return link.Caller(p.Addr)
}

// newCaller returns who has shown a certificate or sent a token. Each connection is identified by one of
// them, so that nobody gets the rights of both.
func (c *Config) newCaller(shown link.Identity, token string) caller {
	who := caller{node: shown.Node, via: shown.Node, user: shown.User, shown: shown, tableAtStart: c.Access()}
	switch {
	case token != "" && (shown.Node != "" || shown.User != ""):
		who.err = hint.TokenOrCertificate.On(unauthenticated("a client must authenticate with a certificate or a token, not both", ""))
	case token != "" && shown.Plain:
		who.err = hint.TokenExposed.On(unauthenticated("a token was sent without encryption", ""))
	case token != "":
		who.claim = auth.ClaimOf(token)
		who.user = who.claim.User
	case shown == link.Identity{Plain: true} && !c.AcceptPlain:
		who.err = hint.NeedsCertificate.On(unauthenticated("this node accepts only connections with TLS", ""))
	case shown == link.Identity{}:
		who.err = hint.NeedsCredentials.On(unauthenticated("the client has neither a certificate nor a token", ""))
	}
	return who
}

// ActFor returns a context in which the node's own client acts for a caller that does not use gRPC. It
// must be called for each request, because the caller's token may have been revoked.
func (c Config) ActFor(ctx context.Context, shown link.Identity, token string) (context.Context, error) {
	if c.Access == nil {
		return ctx, nil
	}
	who := c.newCaller(shown, token)
	if err := c.authorize(context.WithValue(ctx, callerKey{}, who), "", 0, auth.Target{}); err != nil {
		return ctx, c.countRejected(who, err)
	}
	return protocol.WithUser(ctx, cmp.Or(who.user, unidentified)), nil
}

// countRejected returns err, and reports it to Config.Served if it rejects the caller's token or certificate. It is for
// requests that are not reported as a read or a write. Callers without credentials are left out, because health
// checks and the handshakes of Redis libraries have none.
func (c *Config) countRejected(who caller, err error) error {
	if c.Served != nil && errors.Is(err, store.Unauthenticated) && (who.claim != nil || who.user != "") {
		c.Served(Served{Err: err})
	}
	return err
}

// CheckWriter returns Denied unless the user of a context from ActFor may write some key of some keyspace.
func (c Config) CheckWriter(ctx context.Context) error {
	ctx = context.WithValue(ctx, callerKey{}, caller{user: protocol.UserOf(ctx)})
	for _, k := range c.Node.Topology().Keyspaces {
		if c.authorize(ctx, "", auth.Write, auth.Target{Keyspace: k.Origin(), AnyKey: true}) == nil {
			return nil
		}
	}
	err := c.authorize(ctx, "", auth.Write, auth.Target{})
	if errors.Is(err, store.Denied) {
		return &store.Error{Code: store.Denied, Msg: protocol.UserOf(ctx) + " has no permission to write any key", Try: "a user who may write"}
	}
	return err
}

// CheckAdmin returns Denied unless the user of a context from ActFor may administer the cluster.
func (c Config) CheckAdmin(ctx context.Context) error {
	return c.authorize(context.WithValue(ctx, callerKey{}, caller{user: protocol.UserOf(ctx)}), "", auth.Admin, auth.Target{})
}

func unauthenticated(msg, try string) *store.Error {
	return &store.Error{Code: store.Unauthenticated, Msg: msg, Try: try}
}

func revoked() error {
	return unauthenticated("the token is not known, or was revoked", "a new one: kvctl user token NAME")
}

var errNoAccess = &store.Error{Code: store.Unavailable, Msg: "this node has not loaded the users and permissions yet"}
