package token

import "github.com/dialkv/dialkv/store"

// Size is the one estimate of how much room a token or the dependencies of a group take.
type Size struct {
	Groups     int // without the mark
	Components int // each takes 10 to 14 bytes as a rule
}

// The numbers of groups in Small and Large.
const smallGroups, largeGroups = 8, 24

// A session or a group that exceeds Large is shortened, a session to Small if possible. The room between
// Large and the limits is for concurrent writes, and for times without the catalog's majority.
var (
	Small = Size{smallGroups, 80}
	Large = Size{largeGroups, 128}
)

// Exceeds reports whether s has more groups or more components than limit.
func (s Size) Exceeds(limit Size) bool {
	return s.Groups > limit.Groups || s.Components > limit.Components
}

// Size returns the size of d.
func (d Deps) Size() Size { return Size{d.Len() - d.Mark().Len(), len(d.list)} }

// Size returns the size of the token, without the records of what it has given up.
func (t *Token) Size() (s Size) {
	for group, list := range t.groups() {
		if list[0].isGivenUp() {
			continue
		}
		if s.Components += len(list); group != store.CatalogGroup {
			s.Groups++
		}
	}
	return s
}
