package shard

import (
	"cmp"
	"slices"
	"time"
)

// MaxLag is how many log entries a voter may be behind its leader and still count as caught up.
const MaxLag = 64

// Voter describes a voter of a cp group that leads it or could do so.
type Voter struct {
	Name         string
	LastResort   bool // it has not caught up, or is leaving the group
	SlowDisk     bool
	InLeaderZone bool
	RoundTrip    time.Duration // from the current leader
	Led          int           // groups of the keyspace that its node leads
	LedInAll     int           // groups of all keyspaces that its node leads
	Applied      uint64        // index in the log
}

// tier ranks a voter by the properties that do not depend on who leads. Lower is better.
func (v Voter) tier() (tier int) {
	for _, drawback := range []bool{v.LastResort, v.SlowDisk, !v.InLeaderZone} {
		if tier *= 2; drawback {
			tier++
		}
	}
	return tier
}

// Successor returns the voter that should take over from a leader, or false if there are no voters. By priority,
// the voter is no last resort, has no slow disk, is in the leader zone, is near the leader, leads the fewest
// groups, and has applied the most entries.
func Successor(voters []Voter) (Voter, bool) {
	if len(voters) == 0 {
		return Voter{}, false
	}
	nearest := slices.MinFunc(voters, func(a, b Voter) int {
		return cmp.Or(a.tier()-b.tier(), cmp.Compare(a.RoundTrip, b.RoundTrip))
	})
	near := nearest.RoundTrip*5/4 + 10*time.Millisecond // smaller differences may be noise
	voters = slices.DeleteFunc(slices.Clone(voters), func(v Voter) bool { return v.tier() > nearest.tier() || v.RoundTrip > near })
	return slices.MinFunc(voters, func(a, b Voter) int {
		return cmp.Or(a.Led-b.Led, a.LedInAll-b.LedInAll, cmp.Compare(b.Applied, a.Applied), cmp.Compare(a.Name, b.Name))
	}), true
}

// Successors returns the names of all voters in the order in which Successor would choose them.
func Successors(voters []Voter) (names []string) {
	voters = slices.Clone(voters)
	for best, ok := Successor(voters); ok; best, ok = Successor(voters) {
		names = append(names, best.Name)
		voters = slices.DeleteFunc(voters, func(v Voter) bool { return v == best })
	}
	return names
}

// Motive is a reason to transfer a leadership that could also stay. Greater motives are more urgent.
type Motive int

// The motives.
const (
	NoMotive Motive = iota
	ForBalance
	ForZone
	ForDisk
)

func (m Motive) String() string { return [...]string{"none", "balance", "leader zone", "slow disk"}[m] }

// MotiveFor returns why a leader should hand over to a voter. Each such transfer reaches a better tier, or a better
// balance within a tier. So a leadership never moves in a circle.
//
// Balance needs a voter that leads two groups of the keyspace fewer, or one of the keyspace and three in all. So the
// leaders of a cluster with only one or two cp groups stay where they are.
func MotiveFor(leader, to Voter) Motive {
	leader.LastResort = false
	switch fewer := leader.Led - to.Led; {
	case to.tier() > leader.tier():
		return NoMotive
	case to.SlowDisk != leader.SlowDisk:
		return ForDisk
	case to.InLeaderZone != leader.InLeaderZone:
		return ForZone
	case fewer >= 2, fewer == 1 && leader.LedInAll-to.LedInAll >= 3:
		return ForBalance
	}
	return NoMotive
}
