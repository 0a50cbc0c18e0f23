package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Limits of the records, which every node holds in memory.
const (
	maxUsers     = 10_000
	maxRoles     = 2 * maxUsers // each user may have a role of its own name
	maxTokens    = 100          // of a user
	maxUserRoles = 100          // besides its own; each is searched for each request
	maxGrants    = 1000
)

// Access returns the users and their rights as this node knows them. It returns nil before the node
// has a copy of the catalog.
func (c *Catalog) Access() *auth.Table {
	v := c.view.Load()
	if v.Revision == 0 {
		return nil
	}
	return v.access
}

// CheckUser returns an error if a user cannot have this name or these roles.
func (c *Catalog) CheckUser(name string, roles []string) error {
	if len(roles) > maxUserRoles {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the user would have %d roles, the limit is %d", len(roles), maxUserRoles), Try: "fewer roles with more grants"}
	}
	for _, checked := range append([]string{name}, roles...) {
		if err := contract.CheckName("user or role", checked); err != nil {
			return err
		}
	}
	t := c.view.Load().access
	for _, role := range roles {
		if _, ok := t.Role(role); !ok {
			return &store.Error{Code: store.Invalid, Msg: "there is no role " + role, Try: "kvctl role grant " + role + " KEYSPACE/PREFIX read"}
		}
	}
	if _, ok := t.User(name); !ok && len(t.Users) >= maxUsers {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the cluster has %d users, which is the limit", maxUsers)}
	}
	return nil
}

// SetUser adds a user or replaces its roles. The tokens of an existing user remain.
func (c *Catalog) SetUser(ctx context.Context, name string, roles []string) error {
	if err := c.CheckUser(name, roles); err != nil {
		return err
	}
	return c.changeUser(ctx, name, func(u *auth.User, _ bool) error {
		u.Roles = roles
		t := c.view.Load().access
		return checkAdministratorRemains(t, t.WithUsers(map[string]*auth.User{name: u}))
	})
}

// checkAdministratorRemains returns an error if a change would leave a cluster without anybody who may
// administer it.
func checkAdministratorRemains(before, after *auth.Table) error {
	if after.Enabled() && !after.HasAdministrator() && before.HasAdministrator() {
		return &store.Error{
			Code: store.Denied, Msg: "the cluster would be left without an administrator",
			Try: "kvctl role grant NAME '*' admin for another user first",
		}
	}
	return nil
}

// RemoveUser removes a user with its tokens, and the role of its name unless others have it, too. A
// later user of the same name begins without rights.
func (c *Catalog) RemoveUser(ctx context.Context, name string) error {
	t := c.view.Load().access
	after := t.WithUsers(map[string]*auth.User{name: nil})
	if err := checkAdministratorRemains(t, after); err != nil {
		return err
	}
	err := c.update(ctx, userPrefix+name, func(old []byte) ([]byte, error) {
		if old == nil {
			return nil, noUser(name)
		}
		return nil, nil
	})
	if err != nil || slices.ContainsFunc(after.Users, func(u auth.User) bool { return slices.Contains(u.Roles, name) }) {
		return err
	}
	return c.update(ctx, rolePrefix+name, func([]byte) ([]byte, error) { return nil, nil })
}

func noUser(name string) error {
	return &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("there is no user %.80q", name), Try: "kvctl user list"}
}

// AddToken creates a token of a user and returns its secret, which is stored nowhere.
func (c *Catalog) AddToken(ctx context.Context, name string) (id, secret string, err error) {
	token, secret := auth.NewToken(name, c.Clock())
	err = c.changeUser(ctx, name, func(u *auth.User, known bool) error {
		switch {
		case !known:
			return noUser(name)
		case len(u.Tokens) >= maxTokens:
			return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("%s has %d tokens, which is the limit", name, maxTokens), Try: "kvctl user token " + name + " --revoke ID"}
		}
		u.Tokens = append(u.Tokens, token)
		return nil
	})
	return token.ID, secret, err
}

// RevokeToken removes a token of a user.
func (c *Catalog) RevokeToken(ctx context.Context, name, id string) error {
	return c.changeUser(ctx, name, func(u *auth.User, known bool) error {
		left := slices.DeleteFunc(slices.Clone(u.Tokens), func(t auth.Token) bool { return t.ID == id })
		if !known {
			return noUser(name)
		}
		if len(left) == len(u.Tokens) {
			return &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("%s has no token %.40q", name, id), Try: "kvctl user list"}
		}
		u.Tokens = left
		return nil
	})
}

// Grant replaces the rights that a role has to the keys of a keyspace with a prefix. No rights remove
// the grant, and the last grant the role. The keyspace may be auth.Everything.
func (c *Catalog) Grant(ctx context.Context, role, keyspace, prefix string, rights auth.Rights) error {
	if err := contract.CheckName("role", role); err != nil {
		return err
	}
	g := auth.Grant{Name: keyspace, Prefix: prefix, Rights: rights}
	switch {
	case keyspace == auth.Everything && prefix != "":
		return &store.Error{Code: store.Invalid, Msg: "a prefix belongs to one keyspace", Try: "KEYSPACE/PREFIX, or '*' for everything"}
	case keyspace != auth.Everything && rights&auth.Faults != 0:
		return &store.Error{Code: store.Invalid, Msg: "faults concern the whole cluster", Try: "kvctl role grant " + role + " '*' faults"}
	case prefix != "" && rights&auth.Admin != 0:
		return &store.Error{Code: store.Invalid, Msg: "a keyspace can only be administered as a whole", Try: "kvctl role grant " + role + " " + format.Quote(keyspace) + " admin"}
	case keyspace != auth.Everything && rights != 0:
		k, err := c.Keyspace(ctx, 0, keyspace)
		if err != nil {
			return err
		}
		if k.Migration != nil { // it has the origin of its source
			return ErrStaging
		}
		g.Keyspace = k.Origin()
	}
	t := c.view.Load().access
	return c.update(ctx, rolePrefix+role, func(old []byte) ([]byte, error) {
		if old == nil && rights != 0 && len(t.Roles) >= maxRoles {
			return nil, &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the cluster has %d roles, which is the limit", maxRoles), Try: "a role that exists"}
		}
		r, err := decodeRole(old)
		if err != nil {
			return nil, err
		}
		r.Name = role
		r.Grants = slices.DeleteFunc(r.Grants, g.SameKeys)
		if rights != 0 {
			if len(r.Grants) >= maxGrants {
				r.Grants = slices.DeleteFunc(r.Grants, c.view.Load().dormant)
			}
			r.Grants = append(r.Grants, g)
		}
		if len(r.Grants) > maxGrants {
			return nil, &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("role %s has %d grants, which is the limit", role, maxGrants), Try: "shorter prefixes, or another role"}
		}
		if err := checkAdministratorRemains(t, t.WithRoles(map[string]*auth.Role{role: &r})); err != nil || len(r.Grants) == 0 {
			return nil, err
		}
		return encodeRole(r)
	})
}

// changeUser changes the record of a user, or adds one.
func (c *Catalog) changeUser(ctx context.Context, name string, change func(u *auth.User, known bool) error) error {
	return c.update(ctx, userPrefix+name, func(old []byte) ([]byte, error) {
		u, err := decodeUser(old)
		if err != nil {
			return nil, err
		}
		u.Name = name
		if err := change(&u, old != nil); err != nil {
			return nil, err
		}
		return encodeUser(u)
	})
}

// update replaces a record by what change returns for the present one; nil is no record. Records that
// others change at the same moment are read again.
func (c *Catalog) update(ctx context.Context, key string, change func(old []byte) ([]byte, error)) error {
	for range idAttempts {
		old, revision, err := c.remote.Get(ctx, key)
		if err != nil {
			return err
		}
		next, err := change(old)
		switch {
		case err != nil:
			return err
		case next == nil && old == nil:
			return nil
		case next == nil:
			err = c.remote.Delete(ctx, key, revision)
		case old == nil:
			err = c.remote.Put(ctx, key, next, store.Condition{Kind: store.IfAbsent})
		default:
			err = c.remote.Put(ctx, key, next, store.Condition{Kind: store.IfRevision, Revision: revision})
		}
		if !errors.Is(err, store.Conflict) {
			return err
		}
	}
	return &store.Error{Code: store.Unavailable, Msg: "others changed " + strings.ReplaceAll(key, "/", " ") + " at the same moment"}
}

func decodeUser(b []byte) (u auth.User, err error) {
	r := new(logpb.CatalogUser)
	if err := proto.Unmarshal(b, r); err != nil {
		return u, err
	}
	return userOf(r), nil
}

func userOf(r *logpb.CatalogUser) auth.User {
	u := auth.User{Name: r.Name, Roles: r.Roles, Tokens: slices.Grow([]auth.Token(nil), len(r.Tokens))}
	for _, t := range r.Tokens {
		token := auth.Token{ID: t.Id, Created: time.Unix(0, t.CreatedNs)}
		copy(token.Hash[:], t.Hash)
		u.Tokens = append(u.Tokens, token)
	}
	return u
}

func encodeUser(u auth.User) ([]byte, error) { return proto.Marshal(userRecord(u)) }

func userRecord(u auth.User) *logpb.CatalogUser {
	r := &logpb.CatalogUser{Name: u.Name, Roles: u.Roles}
	for _, t := range u.Tokens {
		r.Tokens = append(r.Tokens, &logpb.CatalogToken{Id: t.ID, Hash: t.Hash[:], CreatedNs: t.Created.UnixNano()})
	}
	return r
}

func decodeRole(b []byte) (auth.Role, error) {
	r := new(logpb.CatalogRole)
	if err := proto.Unmarshal(b, r); err != nil {
		return auth.Role{}, err
	}
	return roleOf(r), nil
}

func roleOf(r *logpb.CatalogRole) auth.Role {
	role := auth.Role{Name: r.GetName(), Grants: slices.Grow([]auth.Grant(nil), len(r.GetGrants()))}
	for _, g := range r.GetGrants() {
		role.Grants = append(role.Grants, auth.Grant{Keyspace: g.Keyspace, Name: g.Name, Prefix: g.Prefix, Rights: auth.Rights(g.Rights)})
	}
	return role
}

func encodeRole(role auth.Role) ([]byte, error) { return proto.Marshal(roleRecord(role)) }

func roleRecord(role auth.Role) *logpb.CatalogRole {
	r := &logpb.CatalogRole{Name: role.Name}
	for _, g := range role.Grants {
		r.Grants = append(r.Grants, &logpb.CatalogGrant{Keyspace: g.Keyspace, Name: g.Name, Prefix: g.Prefix, Rights: uint32(g.Rights)})
	}
	return r
}

// HasUsers reports whether the cluster has users, as far as this node knows. Then rights apply.
func (c *Catalog) HasUsers() bool {
	t := c.Access()
	return t != nil && t.Enabled()
}

// StoresUsers is HasUsers for a node that is starting. It reads the node's replica, which Follow may not have done yet.
func (c *Catalog) StoresUsers(ctx context.Context) (bool, error) {
	page, err := c.local.Read(ctx, store.Query{Prefix: userPrefix, Limit: 1, Level: store.Eventual})
	if errors.Is(err, store.Unavailable) { // the node has just joined and has no copy, or it is stopping
		return false, nil
	}
	return len(page.Items) > 0, err
}
