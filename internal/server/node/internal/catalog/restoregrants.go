package catalog

import (
	"context"
	"slices"

	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/shard"
)

// The grants on a deleted keyspace stay in the records of their roles. They are dormant: they apply to nothing,
// because no keyspace gets that ID again. A restore takes the grants from there and not from the backup, so that
// a right that was revoked since does not return, and the role of a removed user gives nothing to a namesake.

// dormant reports whether the keyspace of the grant was deleted.
func (v *view) dormant(g auth.Grant) bool {
	exists := slices.ContainsFunc(v.Keyspaces, func(k shard.Keyspace) bool { return k.Origin() == g.Keyspace })
	return g.Keyspace != 0 && !exists
}

// activeRoles returns the roles without their dormant grants, and leaves out those that have no others.
func (v *view) activeRoles() (roles []auth.Role) {
	for _, role := range v.roles {
		role.Grants = slices.DeleteFunc(slices.Clone(role.Grants), v.dormant)
		if len(role.Grants) > 0 {
			roles = append(roles, role)
		}
	}
	return roles
}

// ActiveRoles returns the roles with the grants that apply, as this node knows them.
func (c *Catalog) ActiveRoles() []auth.Role { return c.view.Load().activeRoles() }

// RestoreGrants does for the keyspaces that were restored from this cluster's backup what Publish does for one.
// A client or a node of release 0.3.0 has left their grants dormant.
func (c *Catalog) RestoreGrants(ctx context.Context, r AccessRestore) error {
	ids, err := c.grantedKeyspaces(ctx, r)
	if err != nil {
		return err
	}
	for _, role := range r.Saved.GetRoles() {
		for _, g := range role.GetGrants() {
			restored := KeyspaceRestore{
				Backup: r.Backup, OwnBackup: r.OwnBackup, Name: g.GetName(),
				ID: ids[g.GetName()], SavedID: g.GetKeyspace(), Roles: r.Saved.GetRoles(),
			}
			if restored.ID == 0 {
				continue
			}
			delete(ids, restored.Name)
			if err := c.moveGrants(ctx, restored); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveGrants moves the dormant grants that belong to a restored keyspace to its new ID. It may be repeated.
func (c *Catalog) moveGrants(ctx context.Context, r KeyspaceRestore) error {
	v := c.view.Load()
	lastOrigin, _, err := c.remote.Get(ctx, restoredPrefix+r.Name)
	if err != nil {
		return err
	}
	candidate := func(g auth.Grant) bool { return g.Name == r.Name && g.Keyspace != r.ID && v.dormant(g) }
	for _, known := range v.roles {
		if !slices.ContainsFunc(known.Grants, candidate) {
			continue
		}
		err := c.update(ctx, rolePrefix+known.Name, func(old []byte) ([]byte, error) {
			role, err := decodeRole(old)
			if err != nil || old == nil {
				return nil, err
			}
			for i, g := range role.Grants {
				if !candidate(g) {
					continue
				}
				if rights := r.returningRights(role.Name, g, string(lastOrigin)); rights != 0 {
					role.Grants[i].Keyspace, role.Grants[i].Rights = r.ID, rights
				}
			}
			return encodeRole(role)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// returningRights returns which rights of a dormant grant on the keyspace's name apply to the restored keyspace.
// lastOrigin is the origin record of the last keyspace that was restored under this name.
func (r KeyspaceRestore) returningRights(role string, g auth.Grant, lastOrigin string) auth.Rights {
	switch {
	case r.OwnBackup && g.Keyspace == r.SavedID, lastOrigin == originRecord(r.Backup, g.Keyspace):
		return g.Rights // they were granted on the saved keyspace, or on an earlier restore of it
	case !r.OwnBackup:
		return 0 // a role of the same name in another cluster is another role
	}
	// They were granted on another keyspace of this name, so they count only if the saved one had them too.
	for _, saved := range r.Roles {
		if saved.GetName() == role {
			return g.Rights & rightsTo(roleOf(saved), g)
		}
	}
	return 0
}

// rightsTo returns the rights of the role's grant with the same keyspace name and prefix as g.
func rightsTo(role auth.Role, g auth.Grant) auth.Rights {
	if i := slices.IndexFunc(role.Grants, g.SameKeys); i >= 0 {
		return role.Grants[i].Rights
	}
	return 0
}
