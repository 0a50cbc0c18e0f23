package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// listenHTTP listens at the address of --admin, --web or --redis. Where other machines can reach it, a node with
// certificates uses TLS. shown is whether clients may show a certificate; browsers would ask their users
// for one.
func (n *Node) listenHTTP(flag, addr string, shown tls.ClientAuthType) (*gateway.HTTP, error) {
	h, err := gateway.ListenHTTP(flag, addr)
	if err != nil {
		return nil, err
	}
	h.Limited = n.limited
	at, err := netip.ParseAddrPort(h.Addr())
	if n.certs == nil || n.cfg.Network.PlainHTTP || err == nil && at.Addr().IsLoopback() {
		return h, nil
	}
	h.TLS = func() *tls.Config {
		cfg := n.certs.Config().Clone()
		cfg.ClientAuth, cfg.VerifyConnection = shown, nil // forCertified checks certificates
		return cfg
	}
	host, _, _ := net.SplitHostPort(n.reachable(h)) // it has a port
	if err := n.certs.Config().Certificates[0].Leaf.VerifyHostname(host); err != nil {
		n.cfg.Logger.Warn("clients will refuse the certificate, because it is not for the host of "+flag,
			"node", n.cfg.Node, "host", host, "try", fmt.Sprintf("kvctl cert node %s --host %s", n.cfg.Node, host))
	}
	return h, nil
}

// reachable returns the HOST:PORT at which others reach an HTTP server. If it listens at every address of
// the machine, that has the host at which others reach the node.
func (n *Node) reachable(h *gateway.HTTP) string {
	at, err := netip.ParseAddrPort(h.Addr())
	host, _, bad := net.SplitHostPort(n.Addr())
	if err != nil || bad != nil || !at.Addr().IsUnspecified() {
		return h.Addr()
	}
	return net.JoinHostPort(host, strconv.Itoa(int(at.Port())))
}

// AdminAddr returns the address for health and metrics, or "". It begins with https:// if the server
// uses TLS.
func (n *Node) AdminAddr() string {
	switch {
	case n.http == nil:
		return ""
	case n.http.TLS != nil:
		return "https://" + n.reachable(n.http)
	}
	return n.reachable(n.http)
}

// forCertified returns a handler that serves clients over TLS only if they have a certificate of the
// cluster's CA.
func (n *Node) forCertified(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && certs.VerifyClient(n.certs.Config(), r.TLS) != nil {
			http.Error(w, "metrics need a client certificate of the cluster's CA: kvctl cert client NAME", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// OpenPage returns a link to the page of this node, which shows and does everything for the caller.
// Without certificates the page is open to everybody who reaches it.
func (n *Node) OpenPage(ctx context.Context, _ *kvpb.OpenPageRequest) (*kvpb.OpenPageResponse, error) {
	if n.web == nil {
		return nil, &store.Error{Code: store.Unsupported, Node: n.cfg.Node, Msg: "this node serves no page", Try: "a node that was started with --web HOST:PORT"}
	}
	url, err := n.pageURL(ctx)
	if err != nil || n.logins == nil {
		return &kvpb.OpenPageResponse{Url: url + "/"}, err
	}
	user := rpc.CallerOf(ctx)
	if user == "" { // the page would act for the node, which may do everything
		return nil, &store.Error{Code: store.Unauthenticated, Node: n.cfg.Node, Msg: "a page opens for a user, and nothing names one", Try: "--certs with a directory of kvctl cert client"}
	}
	path := n.logins.Link(user, n.services().Recheck(ctx, kvpb.Admin_OpenPage_FullMethodName))
	return &kvpb.OpenPageResponse{Url: url + path, ValidNs: int64(webui.LinkLife)}, nil
}

// pageURL returns the URL of the page without a path. Its host is an IP address if the page has no logins,
// because then it answers to no name but localhost.
func (n *Node) pageURL(ctx context.Context) (string, error) {
	scheme := "http://"
	if n.web.TLS != nil {
		scheme = "https://"
	}
	host, port, err := net.SplitHostPort(n.reachable(n.web))
	if err == nil && n.logins == nil && net.ParseIP(host) == nil {
		var found []string
		if found, err = net.DefaultResolver.LookupHost(ctx, host); err == nil {
			host = found[0]
		}
	}
	if err != nil {
		return "", &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Msg: "the address of the page is not known", Cause: err, Try: "--web with an IP address of the node"}
	}
	return scheme + net.JoinHostPort(host, port), nil
}

// actFor returns a context in which the node's own client acts for the user of an HTTP or Redis
// connection, who has a certificate or a token. A token is also accepted on loopback,
// where nothing is encrypted. It must be called for each request, because rights may have changed.
func (n *Node) actFor(ctx context.Context, state *tls.ConnectionState, token string) (context.Context, error) {
	var shown link.Identity
	switch {
	case state != nil && len(state.PeerCertificates) > 0:
		if err := certs.VerifyClient(n.certs.Config(), state); err != nil {
			return ctx, &store.Error{Code: store.Unauthenticated, Node: n.cfg.Node, Msg: "the certificate is not accepted", Cause: err, Try: "one of kvctl cert client"}
		}
		shown.User = state.PeerCertificates[0].Subject.CommonName
	case state == nil && token == "":
		shown.Plain = true
	}
	return n.services().ActFor(ctx, shown, token)
}
