package catalog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/store"
)

// AccessRestore is a request to add the users and roles of a backup.
//
// It takes nothing from a user or role of the cluster, and gives them only what the backup has. The caller
// gains the roles, grants and tokens that were saved under its name. So the caller keeps its rights.
type AccessRestore struct {
	Backup    string // its ID
	OwnBackup bool   // it was saved from this cluster
	Saved     *logpb.BackupAccess
	Caller    string
	// Pending are keyspaces that are about to be restored. Grants apply to them and to those that were
	// restored from the backup. All other grants on keyspaces are left out.
	Pending []string
}

// Supersedes reports whether the cluster has a later state of the saved users: it is the cluster of the backup,
// and still has one of them besides the caller. They are not restored then, because that would bring back the
// users, tokens and rights that were removed since.
func (c *Catalog) Supersedes(r AccessRestore) bool {
	now := c.view.Load().access
	return r.OwnBackup && slices.ContainsFunc(r.Saved.GetUsers(), func(u *logpb.CatalogUser) bool {
		_, exists := now.User(u.GetName())
		return exists && u.GetName() != r.Caller
	})
}

// CheckAccess returns the error that RestoreAccess would return for the current view.
func (c *Catalog) CheckAccess(ctx context.Context, r AccessRestore) error {
	_, err := c.checkedTable(ctx, c.view.Load(), r)
	return err
}

// RestoreAccess adds the users and roles. It returns AlreadyExists if the cluster uses one of their
// names for something else. After an error some may have been added, and the call may be repeated.
func (c *Catalog) RestoreAccess(ctx context.Context, r AccessRestore) error {
	steps, err := c.planAccess(ctx, r)
	for err == nil && len(steps) > 0 {
		n, size := 0, 0
		for ; n < min(len(steps), batchSteps) && size < store.MaxValue; n++ {
			size += len(steps[n].Value)
		}
		_, err = c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{Then: steps[:n]}})
		steps = steps[n:]
	}
	return err
}

// planAccess returns the puts that the view lacks, roles before users.
func (c *Catalog) planAccess(ctx context.Context, r AccessRestore) (steps []store.Step, err error) {
	v := c.view.Load()
	saved, err := c.checkedTable(ctx, v, r)
	if err != nil {
		return nil, err
	}
	put := func(key string, record proto.Message) {
		value, failed := proto.Marshal(record)
		err = errors.Join(err, failed)
		steps = append(steps, store.Step{Op: store.Put, Key: key, Value: value})
	}
	steps = make([]store.Step, 0, len(saved.Roles)+len(saved.Users))
	for _, role := range saved.Roles {
		old, _ := v.access.Role(role.Name)
		if joined := joinRoles(old, role); !slices.Equal(old.Grants, joined.Grants) {
			put(rolePrefix+role.Name, roleRecord(joined))
		}
	}
	for _, u := range saved.Users {
		old, _ := v.access.User(u.Name)
		if joined := joinUsers(old, u); !equalUsers(old, joined) {
			put(userPrefix+u.Name, userRecord(joined))
		}
	}
	return steps, err
}

// checkedTable is savedTable, with an error if the users and roles cannot be added to those of the view.
func (c *Catalog) checkedTable(ctx context.Context, v *view, r AccessRestore) (*auth.Table, error) {
	saved, err := c.savedTable(ctx, r)
	if err != nil {
		return nil, err
	}
	return saved, checkNames(v.foreignNames(saved, r.Caller), saved, r.Caller)
}

// savedTable returns the saved users and roles, with the IDs that their keyspaces have in this cluster.
func (c *Catalog) savedTable(ctx context.Context, r AccessRestore) (*auth.Table, error) {
	ids, err := c.grantedKeyspaces(ctx, r)
	if err != nil {
		return nil, err
	}
	var users []auth.User
	var roles []auth.Role
	for _, record := range r.Saved.GetUsers() {
		users = append(users, userOf(record))
	}
	for _, record := range r.Saved.GetRoles() {
		role := roleOf(record)
		role.Grants = slices.DeleteFunc(role.Grants, func(g auth.Grant) bool { return g.Name != auth.Everything && ids[g.Name] == 0 })
		for i, g := range role.Grants {
			role.Grants[i].Keyspace = ids[g.Name]
		}
		if len(role.Grants) > 0 {
			roles = append(roles, role)
		}
	}
	return auth.NewTable(users, roles), nil
}

// grantedKeyspaces returns the IDs of the keyspaces that the saved grants name, or 0 for those that do
// not come from the backup. A pending keyspace gets an ID that no keyspace has.
func (c *Catalog) grantedKeyspaces(ctx context.Context, r AccessRestore) (map[string]uint64, error) {
	ids := map[string]uint64{auth.Everything: 0}
	for _, name := range r.Pending {
		ids[name] = math.MaxUint64
	}
	for _, role := range r.Saved.GetRoles() {
		for _, g := range role.GetGrants() {
			if _, known := ids[g.GetName()]; known {
				continue
			}
			id, err := c.RestoredFrom(ctx, r.Backup, g.GetName())
			if err != nil && !errors.Is(err, store.AlreadyExists) {
				return nil, err
			}
			ids[g.GetName()] = id
		}
	}
	return ids, nil
}

// checkNames returns an error if the saved users and roles would give anybody rights that neither the
// cluster nor the backup gives. A user has the role of its name, so both share one set of names. inUse is
// the result of foreignNames.
func checkNames(inUse map[string]bool, saved *auth.Table, caller string) error {
	names := make(map[string]bool)
	for _, role := range saved.Roles {
		names[role.Name] = true
	}
	for _, u := range saved.Users {
		own := append([]string{u.Name}, u.Roles...)
		if slices.Contains(own, caller) && saved.Missing(u.Name, auth.Admin, auth.Target{}) != 0 {
			return &store.Error{
				Code: store.Denied, Try: "the restore as a user of another name: kvctl cert client NAME",
				Msg: fmt.Sprintf("the saved user %.64q is not an administrator, and would get the permissions of %s, who restores the backup", u.Name, caller),
			}
		}
		for _, name := range own {
			names[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if err := contract.CheckName("user or role", name); err != nil {
			return err
		}
		if inUse[name] {
			return &store.Error{
				Code: store.AlreadyExists, Msg: "the cluster has a user or a role " + name + " that differs from the one in the backup",
				Try: "the restore without users (--users=false), or kvctl user remove " + name,
			}
		}
	}
	return nil
}

// foreignNames returns the names of the users that are not as in the backup, of their roles, and of the
// roles with a right that the backup does not give them. The caller does not count.
func (v *view) foreignNames(saved *auth.Table, caller string) map[string]bool {
	names := make(map[string]bool)
	for _, u := range v.access.Users {
		if same, _ := saved.User(u.Name); u.Name != caller && !equalUsers(u, same) {
			for _, name := range append([]string{u.Name}, u.Roles...) {
				names[name] = true
			}
		}
	}
	for _, role := range v.activeRoles() {
		same, _ := saved.Role(role.Name)
		if slices.Equal(role.Grants, same.Grants) {
			continue
		}
		given := rightsByKeys(same)
		if slices.ContainsFunc(role.Grants, func(g auth.Grant) bool { return g.Rights&^given[keysOf(g)] != 0 }) {
			names[role.Name] = true
		}
	}
	delete(names, caller)
	return names
}

func equalUsers(a, b auth.User) bool {
	equalTokens := func(a, b auth.Token) bool { return a.ID == b.ID && a.Hash == b.Hash && a.Created.Equal(b.Created) }
	return a.Name == b.Name && slices.Equal(a.Roles, b.Roles) && slices.EqualFunc(a.Tokens, b.Tokens, equalTokens)
}

// joinRoles returns a role with the rights of both.
func joinRoles(old, saved auth.Role) auth.Role {
	if slices.Equal(old.Grants, saved.Grants) {
		return saved
	}
	joined := auth.Role{Name: saved.Name, Grants: make([]auth.Grant, 0, len(saved.Grants))}
	positions := make(map[grantKeys]int, len(saved.Grants))
	for _, g := range slices.Concat(old.Grants, saved.Grants) {
		switch i, found := positions[keysOf(g)]; {
		case !found:
			positions[keysOf(g)] = len(joined.Grants)
			joined.Grants = append(joined.Grants, g)
		case joined.Grants[i].Keyspace != g.Keyspace: // the old grant is dormant
			joined.Grants[i] = g
		default:
			joined.Grants[i].Rights |= g.Rights
		}
	}
	return joined
}

// joinUsers returns a user with the roles and tokens of both.
func joinUsers(old, saved auth.User) auth.User {
	return auth.User{
		Name:   saved.Name,
		Roles:  union(old.Roles, saved.Roles, func(role string) string { return role }),
		Tokens: union(old.Tokens, saved.Tokens, func(t auth.Token) [sha256.Size]byte { return t.Hash }),
	}
}

// union returns the elements of old, followed by those of added with a key that old lacks.
func union[E any, K comparable](old, added []E, key func(E) K) []E {
	known := make(map[K]bool, len(old))
	for _, e := range old {
		known[key(e)] = true
	}
	return slices.Concat(old, slices.DeleteFunc(slices.Clone(added), func(e E) bool { return known[key(e)] }))
}
