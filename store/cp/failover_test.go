package cp_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
)

func TestFailoverDoesNotDependOnEarlierSlowness(t *testing.T) {
	for name, slowPeriod := range map[string]func(*testing.T, slowCluster){
		"none": func(*testing.T, slowCluster) {},
		"disk pause": func(_ *testing.T, c slowCluster) {
			c.slowDisks(0b111, 2*time.Second)
			time.AfterFunc(2*time.Second, func() { c.slowDisks(0, 0) })
			c.put("k", "v")
		},
		"narrow link": func(t *testing.T, c slowCluster) {
			c.setRules(link.Rule{From: link.Any, To: link.Any, Bandwidth: narrowest})
			if err := c.first.putSize(t, 3*narrowest, 10*time.Second); err != nil {
				t.Error(err)
			}
			c.heal()
		},
	} {
		for _, transfer := range []bool{false, true} {
			onSlowCluster(t, fmt.Sprintf("%s/transfer %v", name, transfer), 3, func(t *testing.T, c slowCluster) {
				slowPeriod(t, c)
				if transfer {
					if err := c.leader().replica.Transfer(t.Context(), c.follower().name); err != nil {
						t.Fatal(err)
					}
				}
				c.put("k", "v")

				c.crash(c.leader())

				c.wantWrite(t, 1200*time.Millisecond)
			})
		}
	}
}

// Every remaining voter is needed, so a fast one must wait for the votes of the slow ones.
func TestBareMajorityElectsOnAnySetOfSlowDisks(t *testing.T) {
	for disks := 0b0010; disks <= 0b1110; disks += 0b0010 {
		onSlowCluster(t, fmt.Sprintf("disks %04b", disks), 5, func(t *testing.T, c slowCluster) {
			c.crash(c.followers[3])
			c.slowDisks(disks, slowestSync)

			c.crash(c.first)

			c.wantWrite(t, 5*time.Second+20*slowestSync)
		})
	}
}

// All members are candidates when the partition ends.
func TestCandidatesElectSoonAfterAPartition(t *testing.T) {
	for _, sync := range []time.Duration{0, slowestSync} {
		for _, delay := range []time.Duration{0, 70 * time.Millisecond} {
			onSlowCluster(t, fmt.Sprintf("sync %v/delay %v", sync, delay), 3, func(t *testing.T, c slowCluster) {
				distance := link.Rule{From: link.Any, To: link.Any, Delay: delay}
				c.setRules(distance)
				c.slowDisks(0b111, sync)
				time.Sleep(3 * time.Second)
				c.setRules(link.Rule{From: link.Any, To: link.Any, Action: link.Hole})
				c.crash(c.first)
				time.Sleep(8 * time.Second)

				c.setRules(distance)

				c.wantWrite(t, 3*time.Second+20*sync)
			})
		}
	}
}
