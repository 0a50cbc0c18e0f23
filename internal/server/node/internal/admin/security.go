package admin

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Access returns the users, and the roles with the grants that apply.
func (a *Server) Access(ctx context.Context, _ *kvpb.AccessRequest) (*kvpb.AccessResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	return accessResponse(rpc.CallerOf(ctx), a.cfg.Catalog.Access().Users, a.cfg.Catalog.ActiveRoles()), nil
}

// accessResponse returns a response whose users and roles are already encoded. A cluster may have a million tokens,
// and a message for each would take three times the memory and the CPU time.
func accessResponse(caller string, users []auth.User, roles []auth.Role) *kvpb.AccessResponse {
	const userBytes, tokenBytes = 80, 22 // about; a buffer that grows would be copied many times
	size := 0
	for _, u := range users {
		size += userBytes + tokenBytes*len(u.Tokens)
	}
	encoded := make([]byte, 0, size)
	var part []byte
	for _, u := range users {
		part = appendUser(part[:0], u)
		encoded = appendField(encoded, 1, part)
	}
	for _, r := range roles {
		part = appendRole(part[:0], r)
		encoded = appendField(encoded, 2, part)
	}
	resp := &kvpb.AccessResponse{You: caller}
	resp.ProtoReflect().SetUnknown(encoded)
	return resp
}

// appendUser appends the encoding of a kvpb.User.
func appendUser(b []byte, u auth.User) []byte {
	b = appendField(b, 1, u.Name)
	for _, role := range u.Roles {
		b = appendField(b, 2, role)
	}
	var token []byte
	for _, t := range u.Tokens {
		token = appendField(token[:0], 1, t.ID)
		token = protowire.AppendTag(token, 2, protowire.VarintType)
		token = protowire.AppendVarint(token, uint64(t.Created.UnixNano()))
		b = appendField(b, 3, token)
	}
	return b
}

// appendRole appends the encoding of a kvpb.Role.
func appendRole(b []byte, r auth.Role) []byte {
	b = appendField(b, 1, r.Name)
	var grant []byte
	for _, g := range r.Grants {
		grant = appendField(grant[:0], 1, g.Name)
		grant = appendField(grant, 2, g.Prefix)
		for _, right := range g.Rights.Names() {
			grant = appendField(grant, 3, right)
		}
		b = appendField(b, 2, grant)
	}
	return b
}

// appendField appends a protobuf field that holds a string or an encoded message.
func appendField[T string | []byte](b []byte, number protowire.Number, value T) []byte {
	b = binary.AppendUvarint(b, protowire.EncodeTag(number, protowire.BytesType))
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func (a *Server) noCatalog() error {
	return &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Group: contract.CatalogGroup, Msg: "this node cannot reach the catalog's majority", Try: "another node, or kvctl doctor"}
}

// SetUser adds a user or replaces the roles of one.
func (a *Server) SetUser(ctx context.Context, r *kvpb.SetUserRequest) (*kvpb.SetUserResponse, error) {
	if !a.cfg.Encrypted {
		return nil, &store.Error{Code: store.Unsupported, Node: a.cfg.Node, Msg: "without certificates nothing identifies users", Try: "nodes with --certs; on one machine kvctl cluster secure"}
	}
	resp := new(kvpb.SetUserResponse)
	return resp, a.changeUsers(ctx, func() error {
		if err := a.cfg.Catalog.CheckUser(r.GetName(), r.GetRoles()); err != nil {
			return err
		}
		if !a.cfg.Catalog.HasUsers() {
			resp.You = rpc.CallerOf(ctx)
			if err := a.enableRights(ctx, resp.You); err != nil {
				return err
			}
		}
		return a.cfg.Catalog.SetUser(ctx, r.GetName(), r.GetRoles())
	})
}

// knownWait is how long a change of the catalog waits for nodes that answer and do not know it yet.
const knownWait = time.Second

// awaitKnown returns when all nodes that answer know the current catalog, or after knownWait.
func (a *Server) awaitKnown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, knownWait)
	defer cancel()
	if !a.cfg.Catalog.Sync(ctx) {
		return
	}
	t := a.cfg.Catalog.Topology()
	for {
		behind := false
		for _, s := range a.cfg.Peers.Statuses(ctx, a.cfg.Book.Names()) {
			behind = behind || s.GetCatalog() < t.Revision
		}
		if !behind || sleep.For(ctx, servePause) != nil {
			return
		}
	}
}

// enableRights makes the caller the first user, with all rights. From then on rights apply.
func (a *Server) enableRights(ctx context.Context, caller string) error {
	if caller == "" {
		return &store.Error{Code: store.Unauthenticated, Node: a.cfg.Node, Msg: "whoever adds the first user becomes its administrator, and must have a certificate", Try: "--certs with a directory of kvctl cert client"}
	}
	names := a.livingNodes()
	answers := a.cfg.Peers.Statuses(ctx, names)
	for _, name := range names {
		why := ""
		switch s := answers[name]; {
		case s == nil:
			why = "does not respond"
		case !s.GetEncrypted() || s.GetAcceptsPlain():
			why = "accepts nodes without certificates"
		default:
			continue
		}
		return &store.Error{Code: store.Unavailable, Node: name, Msg: fmt.Sprintf("a cluster can have users only if all nodes enforce permissions, and %s %s", name, why), Try: "kvctl cluster status"}
	}
	if err := a.cfg.Catalog.Grant(ctx, caller, auth.Everything, "", auth.All); err != nil {
		return err
	}
	return a.cfg.Catalog.SetUser(ctx, caller, nil)
}

// RemoveUser removes a user and its tokens.
func (a *Server) RemoveUser(ctx context.Context, r *kvpb.RemoveUserRequest) (*kvpb.RemoveUserResponse, error) {
	return new(kvpb.RemoveUserResponse), a.changeUsers(ctx, func() error { return a.cfg.Catalog.RemoveUser(ctx, r.GetName()) })
}

// changeUsers calls change when the copy of the catalog is current, because change looks at it. It
// returns when the change applies.
func (a *Server) changeUsers(ctx context.Context, change func() error) error {
	if !a.cfg.Catalog.Sync(ctx) {
		return a.noCatalog()
	}
	err := change()
	if err == nil {
		a.awaitKnown(ctx)
	}
	return err
}

// AddToken creates a token of a user.
func (a *Server) AddToken(ctx context.Context, r *kvpb.AddTokenRequest) (*kvpb.AddTokenResponse, error) {
	resp := new(kvpb.AddTokenResponse)
	return resp, a.changeUsers(ctx, func() (err error) {
		resp.Id, resp.Secret, err = a.cfg.Catalog.AddToken(ctx, r.GetUser())
		return err
	})
}

// RevokeToken makes a token invalid.
func (a *Server) RevokeToken(ctx context.Context, r *kvpb.RevokeTokenRequest) (*kvpb.RevokeTokenResponse, error) {
	return new(kvpb.RevokeTokenResponse), a.changeUsers(ctx, func() error { return a.cfg.Catalog.RevokeToken(ctx, r.GetUser(), r.GetId()) })
}

// Grant replaces the rights of a role to the keys with a prefix.
func (a *Server) Grant(ctx context.Context, r *kvpb.GrantRequest) (*kvpb.GrantResponse, error) {
	rights, err := auth.ParseRights(r.GetRange().GetRights())
	if err != nil {
		return nil, err
	}
	return new(kvpb.GrantResponse), a.changeUsers(ctx, func() error {
		return a.cfg.Catalog.Grant(ctx, r.GetRole(), r.GetRange().GetKeyspace(), r.GetRange().GetPrefix(), rights)
	})
}

// confirmWait is how long a step of a rotation or of an upgrade waits for all nodes.
const confirmWait = 2 * time.Second

func toGossipKeys(g catalog.GossipKeys) *kvpb.GossipKeys {
	return &kvpb.GossipKeys{Number: g.Number, Keys: g.Keys}
}

// GossipKeys returns the keys that this node uses.
func (a *Server) GossipKeys(context.Context, *kvpb.GossipKeysRequest) (*kvpb.GossipKeysResponse, error) {
	used := a.cfg.GossipKeys.Used()
	if used.Keys == nil {
		return nil, &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Msg: "this node has no gossip keys", Try: "another node"}
	}
	return &kvpb.GossipKeysResponse{Gossip: toGossipKeys(used)}, nil
}

// RotateGossipKey makes the next step of a rotation. It changes nothing while a node that is not
// marked dead does not use the keys of the step before, and returns the names of these nodes.
func (a *Server) RotateGossipKey(ctx context.Context, r *kvpb.RotateGossipKeyRequest) (*kvpb.RotateGossipKeyResponse, error) {
	if !a.cfg.Encrypted {
		return nil, &store.Error{Code: store.Unsupported, Node: a.cfg.Node, Msg: "without certificates gossip is not encrypted", Try: "nodes with --certs"}
	}
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	now := a.cfg.Catalog.GossipKeys()
	if now.Number == 0 {
		now = a.cfg.GossipKeys.Used()
	}
	if now.Keys == nil {
		return nil, &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Msg: "this node has no gossip keys yet", Try: "another node"}
	}
	if now.Step == "" && r.GetResume() {
		return &kvpb.RotateGossipKeyResponse{Number: now.Number}, nil
	}
	if now.Step != "" { // a key can be added at any time
		if waiting := a.awaitGossipConfirmed(ctx, now.Number); len(waiting) > 0 {
			return &kvpb.RotateGossipKeyResponse{Number: now.Number, Step: now.Step, Waiting: waiting}, nil
		}
	}
	next, err := a.cfg.Catalog.StepGossipKeys(ctx, now, certs.NewGossipKey())
	if err != nil {
		return nil, err
	}
	return &kvpb.RotateGossipKeyResponse{Number: next.Number, Step: next.Step}, nil
}

// awaitGossipConfirmed returns when all nodes use the keys with a number or, after confirmWait, the
// nodes that do not.
func (a *Server) awaitGossipConfirmed(ctx context.Context, number uint64) map[string]string {
	for began := time.Now(); ; {
		without := a.withoutGossipKeys(ctx, number)
		if len(without) == 0 || time.Since(began) > confirmWait || sleep.For(ctx, retryPause) != nil {
			return without
		}
	}
}

// withoutGossipKeys returns the nodes that do not use the keys with a number, each with the reason.
func (a *Server) withoutGossipKeys(ctx context.Context, number uint64) map[string]string {
	names := a.livingNodes()
	answers, without := a.cfg.Peers.Statuses(ctx, names), make(map[string]string)
	for _, name := range names {
		switch s := answers[name]; {
		case s == nil:
			without[name] = "does not respond"
		case !s.GetEncrypted():
			without[name] = "has no certificates"
		case s.GetGossipKeys() != number:
			without[name] = "does not use the new keys yet"
		}
	}
	return without
}

// livingNodes returns the nodes of the catalog that are not marked dead.
func (a *Server) livingNodes() (names []string) {
	for _, known := range a.cfg.Catalog.Topology().Nodes {
		if known.State < shard.Dead {
			names = append(names, known.Name)
		}
	}
	return names
}
