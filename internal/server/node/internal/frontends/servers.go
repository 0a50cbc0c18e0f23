// Package frontends runs the servers of a node besides its main port: health and metrics, the page, the
// HTTP API and the Redis protocol. It owns their listeners and their TLS. The protocols themselves are in
// internal/frontend.
package frontends

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/httpapi"
	"github.com/dialkv/dialkv/internal/frontend/redis/scriptstore"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// Config configures Servers.
type Config struct {
	Node string
	// Admin, Web, API and Redis are the addresses to listen at; "" is none.
	Admin, Web, API, Redis string
	RedisKeyspace          string   // the default of Redis clients
	Hosts                  []string // names at which the page and the HTTP API are served, besides those of the node
	PlainHTTP              bool     // no TLS, also where other machines can connect
	AllowFaults            bool
	Memory                 int64            // of the node, in bytes; 0 if it is not limited
	PageJudge              webui.Judge      // may be nil
	Clock                  func() time.Time // the wall clock

	Endpoint *link.Endpoint
	Certs    *certs.Files // nil if nothing is encrypted
	RPC      rpc.Config   // checks the rights of callers
	Files    *link.ConnBudget
	Buffers  *budget.Budget
	Health   func() gateway.Health
	APHealth func() gateway.Health
	Metrics  http.Handler
	Profiles http.Handler // may be nil
	// Limited is called when a connection is closed or refused because of a limit.
	Limited func(limit, remote string)
	// Failed is called with the error of each request that fails in the HTTP API ("http") or the Redis protocol ("redis").
	Failed func(protocol string, err error)
	Logger *slog.Logger
}

// Backend is the way into the cluster, which exists once the node has joined it.
type Backend struct {
	Client  *client.Client
	Pool    *rpc.Pool
	Catalog *catalog.Catalog
}

// Servers are the HTTP and Redis servers of a node. Each Serve method closes its listener when it returns.
type Servers struct {
	cfg                    Config
	admin, web, api, redis *gateway.HTTP           // or nil
	logins                 *webui.Logins           // of the page; nil: it is open to everybody
	backend                atomic.Pointer[Backend] // nil until Attach
	scripts                scriptstore.Store
}

// Listen opens the listeners.
func Listen(cfg Config) (s *Servers, err error) {
	s = &Servers{cfg: cfg}
	s.scripts.Peers = s.scriptPeers
	if cfg.Certs != nil {
		s.logins = webui.NewLogins(cfg.Node)
	}
	listen := func(flag, addr string, shown tls.ClientAuthType) (h *gateway.HTTP) {
		if addr != "" && err == nil {
			h, err = s.listenHTTP(flag, addr, shown)
		}
		return h
	}
	s.admin = listen("--admin", cfg.Admin, tls.RequestClientCert)
	s.web = listen("--web", cfg.Web, tls.NoClientCert)
	s.api = listen("--api", cfg.API, tls.RequestClientCert)
	s.redis = listen("--redis", cfg.Redis, tls.RequestClientCert)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close closes the listeners of a node that does not run.
func (s *Servers) Close() (err error) {
	for _, h := range []*gateway.HTTP{s.admin, s.web, s.api, s.redis} {
		if h != nil {
			err = errors.Join(err, h.Close())
		}
	}
	return err
}

// Attach makes the servers accept requests for data. Until then they answer Unavailable.
func (s *Servers) Attach(b Backend) { s.backend.Store(&b) }

// listenHTTP listens at the address of --admin, --web or --redis. Where other machines can reach it, a node with
// certificates uses TLS. shown is whether clients may show a certificate; browsers would ask their users
// for one.
func (s *Servers) listenHTTP(flag, addr string, shown tls.ClientAuthType) (*gateway.HTTP, error) {
	h, err := gateway.ListenHTTP(flag, addr)
	if err != nil {
		return nil, err
	}
	h.Limited = s.cfg.Limited
	at, err := netip.ParseAddrPort(h.Addr())
	if s.cfg.Certs == nil || s.cfg.PlainHTTP || err == nil && at.Addr().IsLoopback() {
		return h, nil
	}
	h.TLS = func() *tls.Config {
		cfg := s.cfg.Certs.Config().Clone()
		cfg.ClientAuth, cfg.VerifyConnection = shown, nil // forCertified checks certificates
		return cfg
	}
	host, _, _ := net.SplitHostPort(s.reachable(h)) // it has a port
	if err := s.cfg.Certs.Config().Certificates[0].Leaf.VerifyHostname(host); err != nil {
		s.cfg.Logger.Warn("clients will refuse the certificate, because it is not for the host of "+flag,
			"node", s.cfg.Node, "host", host, "try", fmt.Sprintf("kvctl cert node %s --host %s", s.cfg.Node, host))
	}
	return h, nil
}

// reachable returns the HOST:PORT at which others reach an HTTP server. If it listens at every address of
// the machine, that has the host at which others reach the node.
func (s *Servers) reachable(h *gateway.HTTP) string {
	at, err := netip.ParseAddrPort(h.Addr())
	host, _, bad := net.SplitHostPort(s.cfg.Endpoint.Addr())
	if err != nil || bad != nil || !at.Addr().IsUnspecified() {
		return h.Addr()
	}
	return net.JoinHostPort(host, strconv.Itoa(int(at.Port())))
}

// hosts returns the names of the node: those of Config.Hosts, its own, that of its machine, the hosts of its
// addresses, and the names in its certificate.
func (s *Servers) hosts() gateway.Hosts {
	names := append(gateway.Hosts{s.cfg.Node}, s.cfg.Hosts...)
	if machine, err := os.Hostname(); err == nil {
		names = append(names, machine)
	}
	for _, addr := range []string{s.cfg.Endpoint.Addr(), s.cfg.API, s.cfg.Web} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	if s.cfg.Certs != nil {
		names = append(names, s.cfg.Certs.Config().Certificates[0].Leaf.DNSNames...)
	}
	return names
}

func scheme(h *gateway.HTTP) string {
	if h.TLS != nil {
		return "https://"
	}
	return "http://"
}

// AdminAddr returns the address for health and metrics, or "". It begins with https:// if the server
// uses TLS.
func (s *Servers) AdminAddr() string {
	switch {
	case s.admin == nil:
		return ""
	case s.admin.TLS != nil:
		return "https://" + s.reachable(s.admin)
	}
	return s.reachable(s.admin)
}

// ServeAdmin serves health, metrics and profiles over HTTP until ctx ends. The node goes on if that fails.
func (s *Servers) ServeAdmin(ctx context.Context) error {
	if s.admin == nil {
		return nil
	}
	w := gateway.Watched{Health: s.cfg.Health, APHealth: s.cfg.APHealth, Metrics: s.forCertified(s.cfg.Metrics), Profiles: http.HandlerFunc(s.serveProfile)}
	return s.serveHTTP(ctx, s.admin, w.Handler(), "the admin address")
}

// serveHTTP serves until ctx ends. It only logs a failure, so that the node goes on.
func (s *Servers) serveHTTP(ctx context.Context, h *gateway.HTTP, handler http.Handler, what string) error {
	if err := h.Serve(ctx, handler, slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelError)); err != nil {
		s.cfg.Logger.Error(what+" is not served any more", "node", s.cfg.Node, "error", err)
	}
	return nil
}

// AnswerFull serves health over HTTP while the node waits for space in dir, until the returned function is
// called.
func (s *Servers) AnswerFull(dir string) (stop func()) {
	if s.admin == nil {
		return func() {}
	}
	full := []problem.Problem{{Kind: problem.DiskFull, Text: "the disk is full: free space at " + dir + ", and startup will continue"}}
	h := gateway.Health{Node: s.cfg.Node, Groups: []gateway.GroupHealth{}, Problems: full, Reasons: problem.Sentences(full)}
	return s.admin.Answer(gateway.Watched{Health: func() gateway.Health { return h }}.Handler())
}

// forCertified returns a handler that serves clients over TLS only if they have a certificate of the
// cluster's CA.
func (s *Servers) forCertified(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && certs.VerifyClient(s.cfg.Certs.Config(), r.TLS) != nil {
			http.Error(w, "metrics need a client certificate of the cluster's CA: kvctl cert client NAME", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// actFor returns a context in which the node's own client acts for the user of an HTTP or Redis
// connection, who has a certificate or a token. A token is also accepted on loopback,
// where nothing is encrypted. It must be called for each request, because rights may have changed.
func (s *Servers) actFor(ctx context.Context, state *tls.ConnectionState, token string) (context.Context, error) {
	var shown link.Identity
	switch {
	case state != nil && len(state.PeerCertificates) > 0:
		if err := certs.VerifyClient(s.cfg.Certs.Config(), state); err != nil {
			rejected := &store.Error{Code: store.Unauthenticated, Node: s.cfg.Node, Msg: "the certificate is not accepted", Cause: err, Try: "one of kvctl cert client"}
			s.cfg.RPC.Served(rpc.Served{Err: rejected})
			return ctx, rejected
		}
		shown.User = state.PeerCertificates[0].Subject.CommonName
	case state == nil && token == "":
		shown.Plain = true
	}
	return s.cfg.RPC.ActFor(ctx, shown, token)
}

const (
	minAPIConns, maxAPIConns = 4096, 16384
	apiConnMemory            = 128 << 10 // bytes of Config.Memory for each connection; a watch takes about half of that
	maxAPIWatches            = 10_000
	apiHeader                = 32 << 10 // bytes: a key with escapes, a session and a context
)

// apiLimits returns how many connections and watches the HTTP API accepts in a process with so many bytes of
// memory and open files. Watches leave a quarter of the connections to requests.
func apiLimits(memory int64, files int) (conns, watches int) {
	conns = min(max(int(memory/apiConnMemory), minAPIConns), maxAPIConns, files/4)
	return conns, min(conns*3/4, maxAPIWatches)
}

// ServeAPI serves the HTTP API until ctx ends. The node goes on if that fails.
func (s *Servers) ServeAPI(ctx context.Context) error {
	if s.api == nil {
		return nil
	}
	conns, watches := apiLimits(s.cfg.Memory, link.MaxFiles())
	s.api.Conns, s.api.Header = conns, apiHeader
	s.api.Budget, s.api.Memory = s.cfg.Files, s.cfg.Buffers
	s.cfg.Logger.Info("serving the HTTP API", "node", s.cfg.Node, "url", scheme(s.api)+s.reachable(s.api)+"/v1")
	handler := httpapi.New(httpapi.Config{
		Enter: s.enterAPI, Open: s.cfg.Certs == nil, Hosts: s.hosts(), Watches: watches,
		Failed: func(err error) { s.cfg.Failed("http", err) },
	})
	return s.serveHTTP(ctx, s.api, handler, "the HTTP API")
}

// enterAPI returns the node's own client, and a context in which it acts for the caller: see actFor.
func (s *Servers) enterAPI(ctx context.Context, state *tls.ConnectionState, token string) (context.Context, *client.Client, error) {
	b := s.backend.Load()
	if b == nil {
		return ctx, nil, &store.Error{Code: store.Unavailable, Node: s.cfg.Node, Msg: "this node belongs to no cluster yet", Try: "another node, or again in a moment", RetryAfter: time.Second}
	}
	ctx, err := s.actFor(ctx, state, token)
	return ctx, b.Client, err
}

// APIAddr returns the address of the HTTP API, or "".
func (s *Servers) APIAddr() string {
	if s.api == nil {
		return ""
	}
	return s.api.Addr()
}

// RedisAddr returns the address for clients of Redis, or "".
func (s *Servers) RedisAddr() string {
	if s.redis == nil {
		return ""
	}
	return s.reachable(s.redis)
}

// Scripts returns the service by which other nodes share the scripts of Redis clients with this one.
func (s *Servers) Scripts() kvpb.ScriptsServer { return &s.scripts }

// scriptPeers returns that service of the other nodes. It must not be called before Attach.
func (s *Servers) scriptPeers() (peers []kvpb.ScriptsClient) {
	b := s.backend.Load()
	for _, name := range catalog.NodeNames(b.Catalog.Topology()) {
		if name == s.cfg.Node {
			continue
		}
		if peer, err := b.Pool.Scripts(name); err == nil {
			peers = append(peers, peer)
		}
	}
	return peers
}
