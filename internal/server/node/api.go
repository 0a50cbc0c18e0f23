package node

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

const (
	apiConns  = 1024
	apiHeader = 32 << 10 // bytes: a key with escapes, a session and a context
)

// serveAPI serves the HTTP API until ctx ends. The node goes on if that fails.
func (n *Node) serveAPI(ctx context.Context) error {
	if n.api == nil {
		return nil
	}
	n.api.Conns, n.api.Header, n.api.Budget = min(apiConns, link.MaxFiles()/4), apiHeader, n.files
	scheme := "http://"
	if n.api.TLS != nil {
		scheme = "https://"
	}
	n.cfg.Logger.Info("serving the HTTP API", "node", n.cfg.Node, "url", scheme+n.reachable(n.api)+"/v1")
	handler := httpapi.New(httpapi.Config{Enter: n.enterAPI, Open: n.certs == nil, Memory: n.buffers})
	if err := n.api.Serve(ctx, handler, slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelError)); err != nil {
		n.cfg.Logger.Error("the HTTP API is not served any more", "node", n.cfg.Node, "error", err)
	}
	return nil
}

// enterAPI returns the node's own client, and a context in which it acts for the caller: see actFor.
func (n *Node) enterAPI(ctx context.Context, state *tls.ConnectionState, token string) (context.Context, *client.Client, error) {
	if !n.joined.Load() {
		return ctx, nil, &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Msg: "this node belongs to no cluster yet", Try: "another node, or again in a moment", RetryAfter: time.Second}
	}
	ctx, err := n.actFor(ctx, state, token)
	return ctx, n.own, err
}

// APIAddr returns the address of the HTTP API, or "".
func (n *Node) APIAddr() string {
	if n.api == nil {
		return ""
	}
	return n.api.Addr()
}
