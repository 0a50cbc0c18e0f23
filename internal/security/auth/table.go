package auth

import (
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Table has the users and roles. It does not change.
type Table struct {
	Users []User // in the order of their names
	Roles []Role // likewise

	grants map[string]grantIndex // by role
}

// NewTable returns the table of users and roles.
func NewTable(users []User, roles []Role) *Table {
	changedUsers, changedRoles := make(map[string]*User), make(map[string]*Role)
	for i, u := range users {
		changedUsers[u.Name] = &users[i]
	}
	for i, r := range roles {
		changedRoles[r.Name] = &roles[i]
	}
	return new(Table).WithUsers(changedUsers).WithRoles(changedRoles)
}

// WithUsers returns a table in which the named users are added or replaced. A nil user is removed.
func (t *Table) WithUsers(changed map[string]*User) *Table {
	if len(changed) == 0 {
		return t
	}
	return &Table{Users: replaced(t.Users, changed, compareUser), Roles: t.Roles, grants: t.grants}
}

// WithRoles is WithUsers for roles. The tables share the grants of all other roles.
func (t *Table) WithRoles(changed map[string]*Role) *Table {
	if len(changed) == 0 {
		return t
	}
	grants := make(map[string]grantIndex, len(t.grants))
	maps.Copy(grants, t.grants)
	for name, role := range changed {
		if role == nil {
			delete(grants, name)
		} else {
			grants[name] = newGrantIndex(role.Grants)
		}
	}
	return &Table{Users: t.Users, Roles: replaced(t.Roles, changed, compareRole), grants: grants}
}

func compareUser(u User, name string) int { return strings.Compare(u.Name, name) }
func compareRole(r Role, name string) int { return strings.Compare(r.Name, name) }

// replaced returns a copy of a sorted list, in which the named elements are added, replaced or, if nil, removed.
func replaced[E any](list []E, changed map[string]*E, compare func(E, string) int) []E {
	out := make([]E, 0, len(list)+len(changed))
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		i, found := slices.BinarySearchFunc(list, name, compare)
		out, list = append(out, list[:i]...), list[i:]
		if found {
			list = list[1:]
		}
		if e := changed[name]; e != nil {
			out = append(out, *e)
		}
	}
	return append(out, list...)
}

// Enabled reports whether there are users. Without any, everybody whom the cluster accepts may do
// everything.
func (t *Table) Enabled() bool { return len(t.Users) > 0 }

// User returns the user with the name.
func (t *Table) User(name string) (User, bool) {
	if i, found := slices.BinarySearchFunc(t.Users, name, compareUser); found {
		return t.Users[i], true
	}
	return User{}, false
}

// Role returns the role with the name.
func (t *Table) Role(name string) (Role, bool) {
	if i, found := slices.BinarySearchFunc(t.Roles, name, compareRole); found {
		return t.Roles[i], true
	}
	return Role{}, false
}

// grantsOf yields the grants of each role of a user, beginning with its own.
func (t *Table) grantsOf(user string) iter.Seq[grantIndex] {
	return func(yield func(grantIndex) bool) {
		u, known := t.User(user)
		if !known || !yield(t.grants[user]) {
			return
		}
		for _, role := range u.Roles {
			if !yield(t.grants[role]) {
				return
			}
		}
	}
}

// Missing returns which of the needed rights to the target the user lacks. Two grants together can
// give several rights to a range, but no right to a range of which each has a part.
func (t *Table) Missing(user string, need Rights, of Target) Rights {
	for grants := range t.grantsOf(user) {
		need = grants[0].missing(need, &of)
		need = grants[of.Keyspace].missing(need, &of)
		if need == 0 {
			break
		}
	}
	return need
}

// FirstDenied returns the first of the target's Keys to which the user lacks a right, and the rights that it
// lacks. They are 0 if there is no such key. It sorts the keys, so that it passes the grants of each role once.
func (t *Table) FirstDenied(user string, of Target) (key string, missing Rights) {
	uses := slices.Clone(of.Keys)
	denied := make([]*KeyUse, len(uses))
	for i := range uses {
		denied[i] = &uses[i]
	}
	slices.SortFunc(denied, func(a, b *KeyUse) int { return strings.Compare(a.Key, b.Key) })
	for grants := range t.grantsOf(user) {
		denied = grants[of.Keyspace].allow(grants[0].allow(denied))
		if len(denied) == 0 {
			break
		}
	}
	for _, use := range uses {
		if use.Need != 0 {
			return use.Key, use.Need
		}
	}
	return "", 0
}

// LeastGrant returns the narrowest grant to the user's own role that gives the missing rights to the target. A grant
// replaces the one with the same keys, so it includes the rights of that one. Its prefix has only printable characters.
func (t *Table) LeastGrant(user string, missing Rights, of Target) Grant {
	g := Grant{Keyspace: of.Keyspace, Name: of.Name, Prefix: printablePrefix(of.first()), Rights: missing}
	if of.Keyspace == 0 {
		g.Name, g.Prefix = Everything, ""
	}
	longest := sort.Search(len(g.Prefix), func(n int) bool { return !of.within(g.Prefix[:n+1]) })
	g.Prefix = strings.ToValidUTF8(g.Prefix[:longest], "") // the cut may be within a character
	own, _ := t.Role(user)
	for _, held := range own.Grants {
		if held.Keyspace == g.Keyspace && held.Prefix == g.Prefix {
			g.Rights |= held.Rights
		}
	}
	return g
}

// printablePrefix returns the beginning of a key, up to its first character that cannot be pasted into a terminal.
func printablePrefix(key string) string {
	end := strings.IndexFunc(key, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) })
	if end < 0 {
		return key
	}
	return key[:end]
}

// Prefixes returns the prefixes to which the user has a right in the keyspace with an ID, in order. It
// leaves out those that begin with another one.
func (t *Table) Prefixes(user string, right Rights, keyspace uint64) []string {
	var all []string
	for grants := range t.grantsOf(user) {
		for _, byRight := range []*prefixesByRight{grants[0], grants[keyspace]} {
			for bit := range names {
				if byRight != nil && right&(1<<bit) != 0 {
					all = append(all, byRight[bit]...)
				}
			}
		}
	}
	return outermost(all)
}

// HasAdministrator reports whether some user may administer everything.
func (t *Table) HasAdministrator() bool {
	roles := make(map[string]bool)
	for role, grants := range t.grants {
		if grants[0].missing(Admin, new(Target)) == 0 {
			roles[role] = true
		}
	}
	administers := func(role string) bool { return roles[role] }
	return slices.ContainsFunc(t.Users, func(u User) bool { return administers(u.Name) || slices.ContainsFunc(u.Roles, administers) })
}
