package backup

import (
	"slices"
	"strings"
)

// NoDefault takes the place of a name in a backup or in the catalog if no keyspace is database 0 of Redis. It is not
// a valid name.
const NoDefault = "(none)"

// CanBeDefault reports whether a keyspace can be database 0. One whose name is a positive number is the database
// with that number.
func CanBeDefault(name string) bool {
	numbered := strings.Trim(name, "0123456789") == "" && !strings.HasPrefix(name, "0")
	return !numbered && !IsStaging(name)
}

// ImpliedDefault returns database 0 of a backup or a cluster that has no record of it: the only keyspace that can be
// database 0. It returns NoDefault if there are several, and "" if there is none.
func ImpliedDefault(keyspaces []string) string {
	first := slices.IndexFunc(keyspaces, CanBeDefault)
	switch {
	case first < 0:
		return ""
	case slices.ContainsFunc(keyspaces[first+1:], CanBeDefault):
		return NoDefault
	}
	return keyspaces[first]
}
