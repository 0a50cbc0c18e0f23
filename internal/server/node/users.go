package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Access returns the users and the roles.
func (n *Node) Access(ctx context.Context, _ *kvpb.AccessRequest) (*kvpb.AccessResponse, error) {
	if !n.refreshCatalog(ctx) {
		return nil, n.noCatalog()
	}
	t, resp := n.catalog.Access(), &kvpb.AccessResponse{You: rpc.CallerOf(ctx)}
	for _, u := range t.Users {
		user := &kvpb.User{Name: u.Name, Roles: u.Roles}
		for _, token := range u.Tokens {
			user.Tokens = append(user.Tokens, &kvpb.Token{Id: token.ID, CreatedNs: token.Created.UnixNano()})
		}
		resp.Users = append(resp.Users, user)
	}
	for _, r := range t.Roles {
		role := &kvpb.Role{Name: r.Name}
		for _, g := range r.Grants {
			role.Grants = append(role.Grants, &kvpb.KeyRange{Keyspace: g.Name, Prefix: g.Prefix, Rights: g.Rights.Names()})
		}
		resp.Roles = append(resp.Roles, role)
	}
	return resp, nil
}

func (n *Node) noCatalog() error {
	return &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Msg: "this node cannot reach the catalog's majority", Try: "a node on the side of the majority"}
}

// SetUser adds a user or replaces the roles of one.
func (n *Node) SetUser(ctx context.Context, r *kvpb.SetUserRequest) (*kvpb.SetUserResponse, error) {
	if n.certs == nil {
		return nil, &store.Error{Code: store.Unsupported, Node: n.cfg.Node, Msg: "without certificates nothing identifies users", Try: "nodes with --certs; on one machine kvctl cluster secure"}
	}
	if !n.refreshCatalog(ctx) {
		return nil, n.noCatalog()
	}
	if err := n.catalog.CheckUser(r.GetName(), r.GetRoles()); err != nil {
		return nil, err
	}
	resp := new(kvpb.SetUserResponse)
	if !n.hasUsers() {
		resp.You = rpc.CallerOf(ctx)
		if err := n.enableRights(ctx, resp.You); err != nil {
			return nil, err
		}
	}
	if err := n.catalog.SetUser(ctx, r.GetName(), r.GetRoles()); err != nil {
		return nil, err
	}
	n.awaitKnown(ctx)
	return resp, nil
}

// knownWait is how long a change of users or rights waits for nodes that answer and do not know it yet.
const knownWait = time.Second

// awaitKnown returns when all nodes that answer know the current catalog, or after knownWait.
func (n *Node) awaitKnown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, knownWait)
	defer cancel()
	if !n.refreshCatalog(ctx) {
		return
	}
	t := n.catalog.Topology()
	for {
		behind := false
		for _, s := range n.askStatus(ctx, n.book.names()) {
			behind = behind || s.GetRights() && s.GetCatalog() < t.Revision
		}
		if !behind || sleep.For(ctx, servePause) != nil {
			return
		}
	}
}

// enableRights makes the caller the first user, with all rights. From then on rights apply.
func (n *Node) enableRights(ctx context.Context, caller string) error {
	if caller == "" {
		return &store.Error{Code: store.Unauthenticated, Node: n.cfg.Node, Msg: "whoever adds the first user becomes its administrator, and must have a certificate", Try: "--certs with a directory of kvctl cert client"}
	}
	nodes := n.catalog.Topology().Nodes
	names := make([]string, 0, len(nodes))
	for _, known := range nodes {
		if known.State != shard.Dead && known.State != shard.Removed {
			names = append(names, known.Name)
		}
	}
	answers := n.askStatus(ctx, names)
	for _, name := range names {
		why := ""
		switch s := answers[name]; {
		case s == nil:
			why = "does not answer"
		case !s.GetRights():
			why = "runs an earlier release"
		case !s.GetEncrypted() || s.GetAcceptsPlain():
			why = "accepts nodes without certificates"
		default:
			continue
		}
		return &store.Error{Code: store.Unavailable, Node: name, Msg: fmt.Sprintf("a cluster can have users only if all nodes check their rights, and %s %s", name, why), Try: "kvctl cluster status"}
	}
	if err := n.catalog.Grant(ctx, caller, auth.Everything, "", auth.All); err != nil {
		return err
	}
	return n.catalog.SetUser(ctx, caller, nil)
}

// RemoveUser removes a user and its tokens.
func (n *Node) RemoveUser(ctx context.Context, r *kvpb.RemoveUserRequest) (*kvpb.RemoveUserResponse, error) {
	return new(kvpb.RemoveUserResponse), n.changeUsers(ctx, func() error { return n.catalog.RemoveUser(ctx, r.GetName()) })
}

// changeUsers calls change when the copy of the catalog is current, because change looks at it. It
// returns when the change applies.
func (n *Node) changeUsers(ctx context.Context, change func() error) error {
	if !n.refreshCatalog(ctx) {
		return n.noCatalog()
	}
	err := change()
	if err == nil {
		n.awaitKnown(ctx)
	}
	return err
}

// AddToken creates a token of a user.
func (n *Node) AddToken(ctx context.Context, r *kvpb.AddTokenRequest) (*kvpb.AddTokenResponse, error) {
	resp := new(kvpb.AddTokenResponse)
	return resp, n.changeUsers(ctx, func() (err error) {
		resp.Id, resp.Secret, err = n.catalog.AddToken(ctx, r.GetUser())
		return err
	})
}

// RevokeToken makes a token invalid.
func (n *Node) RevokeToken(ctx context.Context, r *kvpb.RevokeTokenRequest) (*kvpb.RevokeTokenResponse, error) {
	return new(kvpb.RevokeTokenResponse), n.changeUsers(ctx, func() error { return n.catalog.RevokeToken(ctx, r.GetUser(), r.GetId()) })
}

// Grant replaces the rights of a role to the keys with a prefix.
func (n *Node) Grant(ctx context.Context, r *kvpb.GrantRequest) (*kvpb.GrantResponse, error) {
	rights, err := auth.ParseRights(r.GetRange().GetRights())
	if err != nil {
		return nil, err
	}
	return new(kvpb.GrantResponse), n.changeUsers(ctx, func() error {
		return n.catalog.Grant(ctx, r.GetRole(), r.GetRange().GetKeyspace(), r.GetRange().GetPrefix(), rights)
	})
}

// hasUsers reports whether the cluster has users, as far as this node knows. Then rights apply.
func (n *Node) hasUsers() bool {
	t := n.catalog.Access()
	return t != nil && t.Enabled()
}

// rights returns the function by which the server learns the rights, or nil if nothing identifies
// callers.
func (n *Node) rights() func() *auth.Table {
	if n.certs == nil {
		return nil
	}
	return func() *auth.Table { return n.catalog.Access() } // the catalog is opened later
}

// expelled reports whether a node was removed and has left the catalog's group. Until then it needs its
// rights to learn of the removal.
func (n *Node) expelled(name string) bool {
	return n.joined.Load() && n.catalog.Removed(name) && !slices.Contains(n.system.Status().Members, name)
}

// rightsWarnings returns a sentence if the rights may have changed without this node.
func (n *Node) rightsWarnings() []string {
	if n.certs == nil || !n.hasUsers() || n.system.Status().Leader != "" {
		return nil
	}
	return []string{"the catalog cannot be reached, so the last known users and rights apply"}
}

// audit logs an administrative call.
func (n *Node) audit(a rpc.Audited) {
	log, outcome := n.cfg.Logger.Info, "ok"
	if a.Err != nil {
		log, outcome = n.cfg.Logger.Warn, string(store.AsError(a.Err).Code)
	}
	attrs := []any{"node", n.cfg.Node, "call", a.Method, "request", a.Request, "outcome", outcome}
	who := []any{"user", a.User, "host", a.Host}
	if a.Node != "" {
		who = []any{"caller", a.Node}
	}
	log("audit", slices.Concat(who, attrs)...)
}
