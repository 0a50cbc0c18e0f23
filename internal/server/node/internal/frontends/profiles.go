package frontends

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// serveProfile serves Config.Profiles to callers who may administer the cluster.
func (s *Servers) serveProfile(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Profiles == nil {
		http.Error(w, "profiles are off; start the node with kvnode --pprof", http.StatusNotFound)
		return
	}
	switch err := s.authorizeProfile(r); {
	case err == nil:
		s.cfg.Profiles.ServeHTTP(w, r)
	case errors.Is(err, store.Unauthenticated):
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "profiles need the client certificate or the bearer token of a user who may administer the cluster", http.StatusUnauthorized)
	case errors.Is(err, store.Denied):
		http.Error(w, err.Error(), http.StatusForbidden)
	default:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// authorizeProfile checks the caller's permissions, and audits the requests of authenticated callers.
func (s *Servers) authorizeProfile(r *http.Request) error {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), protocol.TokenScheme)
	if s.cfg.Certs == nil || r.TLS == nil && token == "" {
		if err := s.hosts().Refuse(r.Host); err != nil || s.cfg.Certs == nil {
			return err
		}
	}
	ctx, err := s.actFor(r.Context(), r.TLS, token)
	if err != nil {
		return err
	}
	err = s.cfg.RPC.CheckAdmin(ctx)
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // it has a port
	s.cfg.RPC.Audit(rpc.Audited{User: protocol.UserOf(ctx), Host: host, Method: "pprof", Request: fmt.Sprintf("%.80s", r.URL.Path), Err: err})
	return err
}
