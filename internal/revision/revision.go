// Package revision chooses where the revisions of a cp group continue when a part of its past is unknown:
// after a restore, after a forced recovery, and in a keyspace that has the name of a deleted one.
//
// Revisions are also the IDs of write sessions, leases and fences, so none may be used twice. The state that
// has used the latest ones may be gone, and with it the whole cluster. So the group skips to the wall clock, in
// microseconds since 1970. That is above all earlier revisions, because a group uses far fewer than a million
// in a second.
package revision

import "time"

const (
	// maxClock is the latest reading of a clock that is believed, in the year 2220. It leaves 2⁵⁰ revisions
	// below 2⁵³, up to which the numbers of JavaScript and Lua are exact.
	maxClock = 1<<53 - 1<<50
	// maxSkip is how many revisions are left out at most if the clock is of no use.
	maxSkip = 1_000_000_000
)

// After returns a revision above known, and above those that a lost state has used after known.
//
// If known is ahead of the clock, this clock or an earlier one is wrong, and After guesses. It then skips as
// many revisions as the clock is behind, up to a billion. A fixed number would turn a small difference between
// two clocks into revisions far ahead of both, which a later call might not know.
func After(known uint64, now time.Time) uint64 {
	clock := uint64(max(now.UnixMicro(), 0))
	switch {
	case clock > maxClock || clock < maxSkip:
		return known + maxSkip
	case clock > known:
		return clock
	}
	return known + 1 + min(known-clock, maxSkip)
}
