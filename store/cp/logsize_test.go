package cp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Raft alone would keep thousands of entries, each of which can have a megabyte.
func TestLogOfLargeValuesIsCut(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) {
			cfg.Compaction = cp.Compaction{Bytes: 128 << 10, History: 32 << 10}
		})
		big := strings.Repeat("x", 8<<10)
		c.put("k", big)
		away := c.follower()
		disk := c.crash(away)
		for i := range 400 {
			c.put(fmt.Sprint("k", i%4), big)
			<-time.After(10 * time.Millisecond)
		}
		<-time.After(10 * time.Second)
		for name, m := range c.nodes {
			if n := m.replica.LastLog() - m.replica.FirstLog(); n > 200 {
				t.Errorf("the log of %s has %d of 400 entries", name, n)
			}
		}
		c.put("k", "last")
		back := c.start(away.name, disk, c.names)
		if got, err := back.get(within(t, 5*time.Second), "k", store.Strong); err != nil || got != "last" {
			t.Errorf("the member that was away reads %q, %v", got, err)
		}
	})
}

// A node that is restarted often would otherwise never reach the limit.
func TestLogSizeCountsEntriesFromBeforeARestart(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *cp.Config) {
			cfg.Compaction = cp.Compaction{Bytes: 128 << 10, History: 32 << 10}
		})
		for range 10 {
			m := c.leader()
			for range 8 {
				c.put("k", strings.Repeat("x", 8<<10))
			}
			<-time.After(time.Second)
			c.stop(m)
			c.start(m.name, m.fs, c.names)
		}
		if m := c.leader(); m.replica.FirstLog() == 1 {
			t.Errorf("the log was never cut, it has %d entries", m.replica.LastLog())
		}
	})
}
