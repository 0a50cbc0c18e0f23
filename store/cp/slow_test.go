package cp_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// The slowest hardware that the manual supports.
const (
	narrowest   = 32_000 // bytes a second
	slowestSync = 500 * time.Millisecond
)

// slowCluster is a group with the default timing whose disks can be slowed.
type slowCluster struct {
	*cluster
	first     *member // the leader at the start
	followers []*member
	disks     map[string]*engine.Pace
}

func onSlowCluster(t *testing.T, name string, size int, test func(*testing.T, slowCluster)) {
	t.Run(name, func(t *testing.T) {
		linktest.Bubble(t, func(t *testing.T) {
			c := slowCluster{disks: make(map[string]*engine.Pace)}
			c.cluster = newClusterOn(t, size, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} }, func(name string, fs vfs.FS) vfs.FS {
				c.disks[name] = new(engine.Pace)
				return engine.Slow(fs, c.disks[name])
			})
			c.put("k", "v")
			time.Sleep(time.Second)
			c.first = c.leader()
			c.followers = c.others(c.first)
			defer c.heal()
			defer c.slowDisks(0, 0)
			test(t, c)
		})
	})
}

// slowDisks slows the disks in a bit set. The lowest bit stands for the first leader.
func (c slowCluster) slowDisks(set int, sync time.Duration) {
	for i, m := range append([]*member{c.first}, c.followers...) {
		c.disks[m.name].Set(time.Duration(set>>i&1) * sync)
	}
}

func (m *member) putSize(t *testing.T, size int, limit time.Duration) error {
	_, err := m.replica.Write(within(t, limit), store.Command{Op: store.Put, Key: "k", Value: make([]byte, size)})
	return err
}

// wantWrite fails the test unless some member commits a small write within limit.
func (c slowCluster) wantWrite(t *testing.T, limit time.Duration) {
	t.Helper()
	began := time.Now()
	for c.leader().putSize(t, 1, limit) != nil && time.Since(began) < limit {
		time.Sleep(50 * time.Millisecond)
	}
	if took := time.Since(began); took >= limit {
		t.Errorf("no write was committed for %v", took)
	}
}

// keepsLeading returns a function that fails the test if there has been an election since.
func keepsLeading(t *testing.T, m *member) func() {
	term := m.replica.Status().Term
	return func() {
		t.Helper()
		if s := m.replica.Status(); s.Role != "leader" || s.Term != term {
			t.Errorf("the leader of term %d is %s in term %d", term, s.Role, s.Term)
		}
	}
}

func TestLargestValueIsSentOnceOnSlowHardware(t *testing.T) {
	linktest.Large(t)
	const once = store.MaxValue / narrowest * time.Second
	for name, tt := range map[string]struct {
		rule     link.Rule
		transfer time.Duration
	}{
		"fast":    {},
		"narrow":  {rule: link.Rule{Bandwidth: narrowest}, transfer: once},
		"shared":  {rule: link.Rule{Uplink: narrowest}, transfer: 2 * once},
		"distant": {rule: link.Rule{Uplink: narrowest, Delay: 40 * time.Millisecond}, transfer: 2 * once},
	} {
		for _, disks := range []int{0b000, 0b111} {
			onSlowCluster(t, fmt.Sprintf("%s/disks %03b", name, disks), 3, func(t *testing.T, c slowCluster) {
				defer keepsLeading(t, c.first)()
				tt.rule.From, tt.rule.To = link.Any, link.Any
				c.setRules(tt.rule)
				c.slowDisks(disks, slowestSync)
				time.Sleep(3 * time.Second)

				if err := c.first.putSize(t, store.MaxValue, tt.transfer*11/10+10*slowestSync); err != nil {
					t.Error(err)
				}
				c.wantWrite(t, 10*slowestSync)
			})
		}
	}
}

func TestArrivingEntriesCountAsHeartbeats(t *testing.T) {
	onSlowCluster(t, "narrow", 3, func(t *testing.T, c slowCluster) {
		defer keepsLeading(t, c.first)()
		time.Sleep(25 * time.Second) // only the connections of heartbeats stay open
		narrow := link.Rule{From: link.Any, To: link.Any, Bandwidth: narrowest}
		c.setRules(narrow)
		narrow.Forgotten, narrow.Kind = time.Now().Add(-time.Second), link.Raft
		time.AfterFunc(time.Second, func() { c.setRules(narrow) })

		if err := c.first.putSize(t, 10*narrowest, 12*time.Second); err != nil {
			t.Error(err)
		}
	})
}

func TestRetryWaitsForTheAttemptInFlight(t *testing.T) {
	onSlowCluster(t, "narrow", 3, func(t *testing.T, c slowCluster) {
		session, err := c.write(store.Command{Op: store.OpenSession})
		if err != nil {
			t.Fatal(err)
		}
		put := store.Command{Op: store.Put, Key: "k", Value: make([]byte, 5*narrowest), Request: store.Request{Session: session.Revision, Number: 1, Lowest: 1}}
		c.setRules(link.Rule{From: link.Any, To: link.Any, Bandwidth: narrowest})

		for attempt, want := range []error{store.Unknown, store.Unknown, nil} {
			if _, err := c.first.replica.Write(within(t, 2*time.Second), put); !errors.Is(err, want) {
				t.Errorf("attempt %d: got %v, want %v", attempt, err, want)
			}
		}
	})
}

func TestLeaderIsElectedOnAnySetOfSlowDisks(t *testing.T) {
	for _, sync := range []time.Duration{150 * time.Millisecond, slowestSync} {
		for _, disks := range []int{0b010, 0b100, 0b110} {
			for _, idle := range []time.Duration{0, 15 * time.Second} {
				onSlowCluster(t, fmt.Sprintf("%v/disks %03b/idle %v", sync, disks, idle), 3, func(t *testing.T, c slowCluster) {
					c.slowDisks(disks, sync)
					c.put("k", "v")
					time.Sleep(idle)
					c.crash(c.first)
					c.wantWrite(t, 5*time.Second+20*sync)
				})
			}
		}
	}
}

func TestNewGroupDoesNotWaitForALongTimeout(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Timing = cp.Timing{Heartbeat: 10 * time.Second, Fixed: true} })
		slowCluster{cluster: c}.wantWrite(t, 3*time.Second)
	})
}

func TestGroupReplacesConnectionsThatDieSilently(t *testing.T) {
	onSlowCluster(t, "all", 3, func(t *testing.T, c slowCluster) {
		c.setRules(link.Rule{From: link.Any, To: link.Any, Forgotten: time.Now()})
		c.wantWrite(t, 5*time.Second)
	})
}

func TestTransferWaitsUntilTheSuccessorHasTheLog(t *testing.T) {
	linktest.Large(t)
	for _, delay := range []time.Duration{0, 40 * time.Millisecond} {
		onSlowCluster(t, delay.String(), 3, func(t *testing.T, c slowCluster) {
			to := c.followers[0].name
			c.setRules(link.Rule{From: link.Any, To: to, Bandwidth: 200_000, Delay: delay})
			time.Sleep(3 * time.Second)
			c.advance(6, store.MaxValue-100)
			unchanged, stop := keepsLeading(t, c.first), keepWriting(t, c.first, 100*time.Millisecond)

			if !c.first.replica.Lags(to) || c.first.replica.Lags(c.followers[1].name) {
				t.Errorf("%s should be the only member that lags", to)
			}
			for range 4 {
				if err := c.first.replica.Transfer(t.Context(), to); !errors.Is(err, store.Unavailable) {
					t.Errorf("a transfer to a member that lags: %v", err)
				}
			}
			stop()
			unchanged()

			time.Sleep(30 * time.Second)
			if err := c.first.replica.Transfer(t.Context(), to); err != nil {
				t.Errorf("after it has caught up: %v", err)
			}
		})
	}
}

// A successor with a slower disk than another voter may lose the election.
func TestTransferLeavesAWorkingLeaderOnAnySetOfSlowDisks(t *testing.T) {
	for disks := range 0b1000 {
		for _, idle := range []time.Duration{0, 15 * time.Second} {
			onSlowCluster(t, fmt.Sprintf("disks %03b/idle %v", disks, idle), 3, func(t *testing.T, c slowCluster) {
				c.slowDisks(disks, slowestSync)
				c.put("k", "v")
				time.Sleep(idle)
				if err := c.first.replica.Transfer(within(t, 10*time.Second), c.followers[0].name); err != nil && (disks&0b010 == 0 || disks == 0b111) {
					t.Error(err)
				}
				c.wantWrite(t, 20*slowestSync)
			})
		}
	}
}

// Each sync takes twice its time, as it does behind those of other groups.
func TestTransfersOnBusyDisksTakeOneTermEach(t *testing.T) {
	onSlowCluster(t, "four", 4, func(t *testing.T, c slowCluster) {
		c.slowDisks(0b1111, 2*slowestSync)
		for _, to := range c.followers {
			for range 3 {
				c.wantWrite(t, 20*slowestSync)
			}
			term := c.leader().replica.Status().Term
			err := c.leader().replica.Transfer(t.Context(), to.name)
			time.Sleep(5 * time.Second)
			if s := to.replica.Status(); err != nil || s.Role != "leader" || s.Term != term+1 {
				t.Errorf("after term %d, %s is %s in term %d: %v", term, to.name, s.Role, s.Term, err)
			}
		}
	})
}

func TestDrainChoosesASuccessorThatDoesNotNeedTheLeader(t *testing.T) {
	onSlowCluster(t, "five", 5, func(t *testing.T, c slowCluster) {
		weak, strong := c.followers[0].name, c.followers[1].name
		c.setRules(link.Rule{From: weak, To: c.followers[2].name, Action: link.Hole}, link.Rule{From: weak, To: c.followers[3].name, Action: link.Hole})

		if err := c.first.replica.DrainTo(t.Context(), []string{weak, strong}); err != nil || c.leader().name != strong {
			t.Errorf("%s leads, want %s: %v", c.leader().name, strong, err)
		}
	})
}
