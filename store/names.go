package store

import (
	"fmt"
	"slices"
)

// names holds the names of an enumeration, indexed by value. A value that does not exist has "".
type names[T ~uint8] []string

func (n names[T]) has(v T) bool { return int(v) < len(n) && n[v] != "" }

// format returns the name of v, or kind and its number if it has none.
func (n names[T]) format(v T, kind string) string {
	if n.has(v) {
		return n[v]
	}
	return fmt.Sprintf("%s(%d)", kind, uint8(v))
}

// parse returns the value with the name, and whether there is one.
func (n names[T]) parse(name string) (T, bool) {
	i := slices.Index(n, name)
	return T(i), i >= 0 && name != ""
}

// clip shortens input for an error message.
func clip(s string) string {
	const most = 40
	if len(s) <= most {
		return s
	}
	return s[:most] + "…"
}
