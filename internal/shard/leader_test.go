package shard

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// voterWith returns a voter that has a drawback for each of the seven bits. A higher bit is a worse drawback.
func voterWith(drawbacks int) Voter {
	bit := func(i int) int { return drawbacks >> i & 1 }
	return Voter{
		LastResort: bit(6) == 1, SlowDisk: bit(5) == 1, InLeaderZone: bit(4) == 0,
		// The voter with more groups is a little nearer, which must not count.
		RoundTrip: time.Duration(5+20*bit(3)-4*bit(2)) * time.Millisecond,
		Led:       bit(2), LedInAll: bit(1), Applied: uint64(1 - bit(0)),
	}
}

func TestSuccessorHasTheLeastDrawbacks(t *testing.T) {
	for i := range 128 * 128 {
		a, b := i/128, i%128
		for _, c := range []int{b, 0b1110111, 0b1111111} { // a bad third voter changes nothing, whether near or far
			if got, _ := Successor([]Voter{voterWith(a), voterWith(b), voterWith(c)}); got != voterWith(min(a, b, c)) {
				t.Fatalf("of %07b, %07b and %07b it is %+v", a, b, c, got)
			}
		}
	}
}

func TestNoMotiveUndoesATransfer(t *testing.T) {
	var all []Voter
	for i := range 8 * 4 * 5 {
		v := voterWith(i % 8 << 4)
		v.Led, v.LedInAll = i/8%4, i/8%4+i/32
		all = append(all, v)
	}
	seen := map[Motive]bool{}
	for _, leader := range all {
		for _, to := range all {
			motive, former := MotiveFor(leader, to), leader
			if seen[motive] = true; motive == NoMotive {
				continue
			}
			if to.LastResort || to.SlowDisk && !leader.SlowDisk || leader.InLeaderZone && !to.InLeaderZone && motive != ForDisk {
				t.Fatalf("%+v hands over to %+v: %v", leader, to, motive)
			}
			former.Led, former.LedInAll, to.Led, to.LedInAll = former.Led-1, former.LedInAll-1, to.Led+1, to.LedInAll+1
			if back := MotiveFor(to, former); back != NoMotive {
				t.Fatalf("%+v hands back to %+v: %v", to, former, back)
			}
		}
	}
	if len(seen) != 4 {
		t.Errorf("only the motives %v occur", seen)
	}
}

func TestEveryGroupGetsAMemberInTheLeaderZone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := scattered(t, "a", "b", "c", "d")
		k := &top.Keyspaces[0]
		k.LeaderZone = rapid.SampledFrom(top.Zones()).Draw(t, "zone")
		check := func(when string, groups ...[]string) {
			for _, members := range groups {
				if !slices.ContainsFunc(top.Nodes, func(n Node) bool { return n.In(k.LeaderZone) && slices.Contains(members, n.Name) }) {
					t.Fatalf("%s, none of %v is in the zone", when, members)
				}
			}
		}
		placed, err := Place(top, everybody, k.Replicas, 5, k.LeaderZone)
		if err != nil {
			t.Fatal(err)
		}
		check("in a new keyspace", placed...)
		converge(t, top)
		check("after balancing", k.Placement...)
		k.Replicas = 1
		for _, step := range Repair(top, everybody) {
			check("with fewer replicas", Without(step.Members, step.Move.Leaving))
		}
	})
}
