// Package auth holds the users of a cluster and their rights, and checks requests against them.
//
// A user has roles, and always the role of its own name. A role grants rights to the keys of a
// keyspace that begin with a prefix. A [Table] is one state of all that, as the catalog has it.
package auth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Rights is a set of rights. Its bits are stored in the catalog.
type Rights uint32

// The rights.
const (
	Read   Rights = 1 << iota // keys and their changes
	Write                     // keys
	Admin                     // change and delete the keyspace; on everything also nodes, users and roles
	Faults                    // cut links, fail disks and set clocks; only on everything

	All = Read | Write | Admin | Faults
)

// names has the name of each right, in the order of the bits.
var names = [...]string{"read", "write", "admin", "faults"}

// Names returns the names of the rights.
func (r Rights) Names() []string {
	var out []string
	for i, name := range names {
		if r&(1<<i) != 0 {
			out = append(out, name)
		}
	}
	return out
}

func (r Rights) String() string { return strings.Join(r.Names(), ",") }

// ParseRights returns the rights with these names.
func ParseRights(list []string) (r Rights, err error) {
	for _, name := range list {
		i := slices.Index(names[:], strings.ToLower(strings.TrimSpace(name)))
		if i < 0 {
			return 0, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("right %.40q is not known", name), Try: strings.Join(names[:], ", ")}
		}
		r |= 1 << i
	}
	return r, nil
}

// Everything is the keyspace of grants that apply to every keyspace and to the cluster itself.
const Everything = "*"

// Grant is what a role may do to the keys with a prefix.
type Grant struct {
	Keyspace uint64 // its ID, so that a later keyspace of the same name is not meant; 0: everything
	Name     string // of the keyspace
	Prefix   string
	Rights   Rights
}

// SameKeys reports whether both grants have the same keyspace name and prefix.
func (g Grant) SameKeys(other Grant) bool { return g.Name == other.Name && g.Prefix == other.Prefix }

// Keys returns the keys of the grant as kvctl role grant takes them: KEYSPACE/PREFIX, KEYSPACE or [Everything].
func (g Grant) Keys() string {
	if g.Prefix == "" {
		return g.Name
	}
	return g.Name + "/" + g.Prefix
}

// Overlaps reports whether some key is in both grants. It compares keyspaces by name.
func (g Grant) Overlaps(other Grant) bool {
	if g.Name == Everything || other.Name == Everything {
		return true
	}
	return g.Name == other.Name && (strings.HasPrefix(g.Prefix, other.Prefix) || strings.HasPrefix(other.Prefix, g.Prefix))
}

// Role is a named set of grants.
type Role struct {
	Name   string
	Grants []Grant
}

// User is a user of the cluster.
type User struct {
	Name   string
	Roles  []string // besides the one of its own name
	Tokens []Token
}

// KeyUse is a key of a request, with the rights that the request needs to it.
type KeyUse struct {
	Key  string
	Need Rights
}

// Target is what a request concerns: a key, several keys, a range of keys, or the whole keyspace.
type Target struct {
	Keyspace uint64 // its ID; 0: the cluster
	Name     string // of the keyspace, for errors
	Key      string
	Keys     []KeyUse // only for [Table.FirstDenied]
	Range    scan.Range
	AnyKey   bool // a right to any key of the keyspace is enough
}

func (t Target) String() string {
	switch {
	case t.Keyspace == 0:
		return "the cluster"
	case t.Key != "":
		return format.Quote(t.Name + "/" + t.Key)
	case t.Range.From != "":
		return fmt.Sprintf("the keys of %s from %.80q on", t.Name, t.Range.From)
	case t.AnyKey:
		return format.Quote(t.Name)
	}
	return "all keys of " + format.Quote(t.Name)
}

// first returns the first key of the target.
func (t *Target) first() string { return cmp.Or(t.Key, t.Range.From) }

// within reports whether a grant for a prefix applies to the whole target, whether its keys exist or not.
func (t *Target) within(prefix string) bool {
	switch {
	case t.AnyKey || prefix == "":
		return true
	case t.Key != "":
		return strings.HasPrefix(t.Key, prefix)
	}
	whole := scan.RangeOf(store.Query{Prefix: prefix})
	return t.Range.From >= whole.From && (whole.To == "" || (t.Range.To != "" && t.Range.To <= whole.To))
}
