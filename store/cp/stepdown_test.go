package cp_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

// aboveMTU is the size of a value that does not pass the links of dropLarge.
const aboveMTU = 4000

// dropLarge returns the rules with which the links between from and to drop large packets.
func dropLarge(from []*member, to ...*member) (rules []link.Rule) {
	for _, a := range from {
		for _, b := range to {
			rules = append(rules, link.Rule{From: a.name, To: b.name, MTU: 1400}, link.Rule{From: b.name, To: a.name, MTU: 1400})
		}
	}
	return rules
}

func TestStalledLeaderStepsDown(t *testing.T) {
	for _, tt := range []struct {
		size, stalled, cutOff int
		commits               bool
	}{
		{size: 3, stalled: 1, commits: true},
		{size: 3, stalled: 2},
		{size: 3, stalled: 1, cutOff: 1},
		{size: 5, stalled: 2, commits: true},
		{size: 5, stalled: 3},
		{size: 5, stalled: 2, cutOff: 1},
		{size: 5, stalled: 2, cutOff: 2},
	} {
		onSlowCluster(t, fmt.Sprintf("%d stalled and %d cut off of %d", tt.stalled, tt.cutOff, tt.size), tt.size, func(t *testing.T, c slowCluster) {
			rules := dropLarge(c.followers[:tt.stalled], c.first)
			for _, m := range c.followers[tt.stalled:][:tt.cutOff] {
				rules = append(rules, link.Rule{From: c.first.name, To: m.name, Action: link.Hole})
			}
			c.setRules(rules...)
			unchanged := keepsLeading(t, c.first)

			if err := c.first.putSize(t, aboveMTU, time.Second); (err == nil) != tt.commits {
				t.Errorf("the large write: %v", err)
			}

			if tt.commits {
				time.Sleep(15 * time.Second)
				unchanged()
				if s := c.first.replica.Stalls(); len(s.Followers) != tt.stalled || s.Commit > 0 {
					t.Errorf("the leader reports %+v", s)
				}
				return
			}
			c.wantWrite(t, 6*time.Second)
			if err := c.leader().replica.Transfer(t.Context(), c.first.name); !errors.Is(err, store.Unavailable) {
				t.Errorf("a transfer back during the fault: %v", err)
			}
			c.heal()
			time.Sleep(3 * time.Second)
			if err := c.leader().replica.Transfer(t.Context(), c.first.name); err != nil {
				t.Errorf("a transfer back after the fault: %v", err)
			}
		})
	}
}

// The leader and one follower have the longest logs, and must not take turns.
func TestStalledMinorityLeavesTheElectionToTheMajority(t *testing.T) {
	onSlowCluster(t, "five", 5, func(t *testing.T, c slowCluster) {
		c.setRules(dropLarge(c.followers[1:], c.first, c.followers[0])...)
		_ = c.first.putSize(t, aboveMTU, time.Second) // it cannot commit

		c.wantWrite(t, 14*time.Second)
	})
}

func TestStalledLeaderWithoutASuccessorBacksOff(t *testing.T) {
	for _, repair := range []string{"heal", "restart"} {
		for wait := 60 * time.Second; wait < 72*time.Second; wait += 3 * time.Second {
			onSlowCluster(t, fmt.Sprint(repair, " after ", wait), 3, func(t *testing.T, c slowCluster) {
				term, disk := c.first.replica.Status().Term, c.crash(c.followers[1])
				c.setRules(dropLarge(c.followers, c.first)...)
				_ = c.first.putSize(t, aboveMTU, time.Second) // it cannot commit

				time.Sleep(wait)

				// Without a backoff, a term would last for six seconds.
				if terms := c.first.replica.Status().Term - term; terms < 2 || terms > 7 {
					t.Errorf("the leader was elected %d more times", terms)
				}
				if s := c.first.replica.Stalls(); s.Commit < wait-5*time.Second || len(s.Followers) != 1 {
					t.Errorf("the leader reports %+v", s)
				}
				if repair == "heal" {
					c.heal()
					c.wantWrite(t, 5*time.Second)
				} else {
					c.start(c.followers[1].name, disk, c.names)
					c.wantWrite(t, 15*time.Second)
				}
			})
		}
	}
}

func TestLeadersBackOffIfAllLinksDropLargePackets(t *testing.T) {
	onSlowCluster(t, "three", 3, func(t *testing.T, c slowCluster) {
		c.setRules(link.Rule{From: link.Any, To: link.Any, MTU: 1400})
		term := c.first.replica.Status().Term

		for began := time.Now(); time.Since(began) < 2*time.Minute; time.Sleep(100 * time.Millisecond) {
			_ = c.leader().putSize(t, aboveMTU, time.Second) // it cannot commit
		}

		// Without a backoff, a term would last for five seconds.
		if terms := c.leader().replica.Status().Term - term; terms > 16 {
			t.Errorf("there were %d elections", terms)
		}
		c.wantWrite(t, 15*time.Second)
	})
}

func TestBusyLeaderStaysIfAllLinksAreNarrow(t *testing.T) {
	onSlowCluster(t, "three", 3, func(t *testing.T, c slowCluster) {
		defer keepsLeading(t, c.first)()
		c.setRules(link.Rule{From: link.Any, To: link.Any, Uplink: narrowest})

		for size := aboveMTU; size <= store.MaxValue/4; size *= 4 {
			if err := c.first.putSize(t, size, time.Minute); err != nil {
				t.Errorf("%d bytes: %v", size, err)
			}
		}
	})
}
