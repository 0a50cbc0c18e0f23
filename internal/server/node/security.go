package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// openCerts reads the directory of Network.Certs, if there is one.
func (n *Node) openCerts() (err error) {
	dir := n.cfg.Network.Certs
	if dir == "" {
		if n.cfg.Network.IgnoreUsers {
			n.cfg.Logger.Warn(ignoringUsers, "node", n.cfg.Node)
		}
		return nil
	}
	if n.certs, err = certs.Open(dir); err != nil {
		return err
	}
	own := n.certs.Config().Certificates[0].Leaf
	if err = own.VerifyHostname(n.cfg.Node); err == nil && !certs.OfNode(own) {
		err = errors.New("it lacks the extended key usage serverAuth")
	}
	if err != nil {
		return &store.Error{
			Code: store.Invalid, Node: n.cfg.Node, Msg: "the certificate in " + dir + " is not that of this node", Cause: err,
			Try: fmt.Sprintf("kvctl cert node %s --ca DIR --out %s", n.cfg.Node, dir),
		}
	}
	n.cfg.Network.DialSeed = n.secureSeeds(n.cfg.Network.DialSeed)
	return nil
}

// secureSeeds returns a function that connects to seeds with TLS. If nodes without TLS are accepted,
// it connects to those without it.
func (n *Node) secureSeeds(dial func(ctx context.Context, addr string) (net.Conn, error)) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		secure, err := certs.Secure(ctx, raw, n.certs.Config(), "")
		if certs.Plain(err) && n.cfg.Network.AcceptPlain == AcceptPlainAll {
			return dial(ctx, addr)
		}
		return secure, err
	}
}

// tls returns the function for the settings of connections, or nil if they are plain.
func (n *Node) tls() func() *tls.Config {
	if n.certs == nil {
		return nil
	}
	return n.certs.Config
}

// withoutTLS returns the function that reports which nodes do not use TLS, or nil if all must use it.
func (n *Node) withoutTLS() func(name string) bool {
	if n.cfg.Network.AcceptPlain != AcceptPlainAll {
		return nil
	}
	return n.endpoint.Plain
}

const (
	// certsCheck is how often bad files are looked for.
	certsCheck = 2 * time.Second
	// certsNotice is how long before its certificate ends a node warns.
	certsNotice = 30 * 24 * time.Hour
)

// certLeft returns the time until the node's certificate ends, or false if it has none.
func (n *Node) certLeft() (time.Duration, bool) {
	if n.certs == nil {
		return 0, false
	}
	return time.Until(n.certs.Ends()), true
}

// certWarnings returns what is wrong with the certificates of a node that still serves.
func (n *Node) certWarnings() (out []string) {
	if n.certs == nil {
		return nil
	}
	if err := n.certs.Err(); err != nil {
		out = append(out, "the new certificates cannot be used, and the old ones remain in use: "+err.Error())
	}
	if ends := n.certs.Ends(); time.Until(ends) < certsNotice {
		out = append(out, fmt.Sprintf("the certificate expires on %s: kvctl cert node writes a new one to %s", ends.Format(time.DateOnly), n.cfg.Network.Certs))
	}
	if n.cfg.Network.AcceptPlain == AcceptPlainAll {
		out = append(out, "whoever reaches the port of this node may pass as a node: once all nodes have certificates, restart it without --accept-plain")
	}
	return out
}

// watchCerts logs new warnings, and closes connections that are no longer trusted, until ctx ends.
func (n *Node) watchCerts(ctx context.Context) error {
	if n.certs == nil {
		return nil
	}
	var logged []string
	for range sleep.Ticks(ctx, certsCheck) {
		warnings := n.certWarnings()
		for _, w := range warnings {
			if !slices.Contains(logged, w) {
				n.cfg.Logger.Warn(w, "node", n.cfg.Node)
			}
		}
		logged = warnings
		if closed := n.endpoint.CloseUntrusted(); closed > 0 {
			n.cfg.Logger.Info("closed connections with an expired certificate, or of a CA or a node that was removed", "node", n.cfg.Node, "connections", closed)
		}
	}
	return nil
}

// rights returns the function by which the server learns the rights, or nil if nothing identifies
// callers.
func (n *Node) rights() func() *auth.Table {
	if n.certs == nil {
		return nil
	}
	return func() *auth.Table { return n.catalog.Access() } // the catalog is opened later
}

// rejectsUsers reports whether the node must exit if its cluster has users: it cannot identify callers, and was not told
// to serve everybody.
func (n *Node) rejectsUsers() bool { return n.certs == nil && !n.cfg.Network.IgnoreUsers }

// needsCerts returns the error with which such a node exits.
func (n *Node) needsCerts() error {
	return &store.Error{
		Code: store.Invalid, Node: n.cfg.Node, Msg: "the cluster has users, and this node cannot enforce their permissions without certificates",
		Try: "kvnode --certs DIR; if the CA is lost, kvnode --ignore-users gives every client full access",
	}
}

// ignoringUsers is the warning of a node with Network.IgnoreUsers.
const ignoringUsers = "permissions are not enforced, and every client has full access: restart the node with --certs and without --ignore-users"

// rightsWarnings returns a sentence if the node does not enforce the rights, or if they may have changed without it.
func (n *Node) rightsWarnings() []string {
	switch {
	case !n.catalog.HasUsers():
		return nil
	case n.certs == nil:
		return []string{ignoringUsers}
	case !n.catalog.HasLeader():
		return []string{"the catalog cannot be reached, so the last known users and permissions apply"}
	}
	return nil
}

// audit logs an administrative call.
func (n *Node) audit(a rpc.Audited) {
	log, outcome := n.cfg.AuditLogger.Info, "ok"
	if a.Err != nil {
		log, outcome = n.cfg.AuditLogger.Warn, string(store.AsError(a.Err).Code)
	}
	attrs := []any{"node", n.cfg.Node, "call", a.Method, "request", a.Request, "outcome", outcome}
	who := []any{"user", a.User, "host", a.Host}
	if a.Node != "" {
		who = []any{"caller", a.Node}
	}
	log("audit", slices.Concat(who, attrs)...)
}

// expelled is catalog.Catalog.Expelled for a node that may not have its catalog yet.
func (n *Node) expelled(name string) bool { return n.joined.Load() && n.catalog.Expelled(name) }

// mayBeDead reports whether the catalog has a node as dead or removed, or is not loaded yet.
func (n *Node) mayBeDead(name string) bool {
	if !n.joined.Load() {
		return true
	}
	known, _ := n.catalog.Topology().ByName(name)
	return known.State == shard.Dead || n.catalog.Removed(name)
}
