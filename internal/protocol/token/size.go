package token

import (
	"context"
	"math/bits"
)

// Size is the space that entries take when they are encoded. A group with one component takes about 14 bytes.
type Size struct{ Groups, Bytes int }

// Sizes in bytes above which entries are shortened. The space up to the limits is for concurrent writes, and for
// times without the catalog's majority.
const (
	// Large applies to groups and to a client's own session, which are shortened in the background.
	Large = MaxBytes / 4
	// Full applies to named sessions, whose callers wait. Such a session still fits into a group and into a cookie.
	Full = MaxBytes/2 - 96
)

// Exceeds reports whether s has more bytes than limit or, unless groups may depend on many groups, comes near MaxGroups.
func (s Size) Exceeds(limit int, manyGroups bool) bool {
	return s.Bytes > limit || !manyGroups && s.Groups > MaxGroups*3/4
}

// IsSmall reports whether the entries are too few to be worth a write to the catalog.
func (s Size) IsSmall() bool { return s.Groups <= 8 && s.Bytes <= Large/2 }

type earlyKey struct{}

// ShortenEarly returns a context whose calls shorten their session as if MaxGroups applied. Tests then need fewer groups.
func ShortenEarly(ctx context.Context) context.Context {
	return context.WithValue(ctx, earlyKey{}, true)
}

// ShortensEarly reports whether ctx comes from ShortenEarly.
func ShortensEarly(ctx context.Context) bool { return ctx.Value(earlyKey{}) != nil }

// Size returns the exact size of d.
func (d Entries) Size() (s Size) {
	for list := range d.groups() {
		group, n := list[0].group, entryBytes(list)
		s.Groups++
		s.Bytes += uvarintBytes(group.Keyspace) + uvarintBytes(uint64(group.Shard)) + uvarintBytes(uint64(n)) + n
	}
	s.Bytes += uvarintBytes(uint64(s.Groups))
	return s
}

func entryBytes(list []dependency) int {
	n := uvarintBytes(uint64(len(list)))
	for _, c := range list {
		n += 8 + uvarintBytes(c.N)
	}
	return n
}

func uvarintBytes(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

// Size estimates the size of the token's entries and mark, without allocating.
func (t *Token) Size() (s Size) {
	for _, list := range t.seen.groups() {
		s.Groups++
		s.Bytes += 4
		for _, m := range list {
			// A token also has the smaller number. A cookie has room for only three quarters of a long one.
			s.Bytes += 8 + uvarintBytes(m.dependency().N) + uvarintBytes(min(m.read, m.write))/4
		}
	}
	return s
}
