package catalog

import (
	"context"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/security/auth"
)

// The grants on a deleted keyspace stay in the records of their roles. They are dormant: they apply to nothing,
// because no keyspace gets that ID again. A restore takes the grants from there and not from the backup, so that
// a right that was revoked since does not return, and the role of a removed user gives nothing to a namesake.

// dormant reports whether the keyspace of the grant was deleted.
func (l *layout) dormant(g auth.Grant) bool { return g.Keyspace != 0 && !l.origins[g.Keyspace] }

// activeRoles returns the roles without their dormant grants, and leaves out those that have no others.
func (v *view) activeRoles() (roles []auth.Role) {
	for _, role := range v.access.Roles {
		if slices.ContainsFunc(role.Grants, v.dormant) {
			role.Grants = slices.DeleteFunc(slices.Clone(role.Grants), v.dormant)
		}
		if len(role.Grants) > 0 {
			roles = append(roles, role)
		}
	}
	return roles
}

// ActiveRoles returns the roles with the grants that apply, as this node knows them. The grants must not be changed.
func (c *Catalog) ActiveRoles() []auth.Role { return c.view.Load().activeRoles() }

// RestoreGrants does for the keyspaces that were restored from this cluster's backup what Publish does for one.
// Catalogs in which release 0.3.0 has restored them have their grants dormant.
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
	savedRoles := make(map[string]*logpb.CatalogRole)
	for _, role := range r.Roles {
		savedRoles[role.GetName()] = role
	}
	for _, known := range v.access.Roles {
		if !slices.ContainsFunc(known.Grants, candidate) {
			continue
		}
		saved := rightsByKeys(roleOf(savedRoles[known.Name]))
		err := c.update(ctx, rolePrefix+known.Name, func(old []byte) ([]byte, error) {
			role, err := decodeRole(old)
			if err != nil || old == nil {
				return nil, err
			}
			for i, g := range role.Grants {
				if !candidate(g) {
					continue
				}
				if rights := r.returningRights(g, saved[keysOf(g)], string(lastOrigin)); rights != 0 {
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
// saved are the rights of that grant in the backup. lastOrigin is the origin record of the last keyspace that was
// restored under this name.
func (r KeyspaceRestore) returningRights(g auth.Grant, saved auth.Rights, lastOrigin string) auth.Rights {
	switch {
	case r.OwnBackup && g.Keyspace == r.SavedID, lastOrigin == originRecord(r.Backup, g.Keyspace):
		return g.Rights // they were granted on the saved keyspace, or on an earlier restore of it
	case !r.OwnBackup:
		return 0 // a role of the same name in another cluster is another role
	}
	// They were granted on another keyspace of this name, so they count only if the saved one had them too.
	return g.Rights & saved
}

// grantKeys identifies a grant within its role.
type grantKeys struct{ keyspace, prefix string }

func keysOf(g auth.Grant) grantKeys { return grantKeys{g.Name, g.Prefix} }

// rightsByKeys returns the rights of each grant of a role.
func rightsByKeys(role auth.Role) map[grantKeys]auth.Rights {
	rights := make(map[grantKeys]auth.Rights, len(role.Grants))
	for _, g := range role.Grants {
		rights[keysOf(g)] = g.Rights
	}
	return rights
}
