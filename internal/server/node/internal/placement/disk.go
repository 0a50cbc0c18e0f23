package placement

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
)

// A disk is slow if its syncs have taken at least slowSync, and slowFactor times as long as those of most peers, in
// all samples for slowAfter. It then counts as slow for slowMemory, so that leaderships do not flap if it is slow
// only at times, or only while it leads.
const (
	slowSync    = 25 * time.Millisecond
	slowFactor  = 4
	slowAfter   = 8 * time.Second
	slowSamples = 3 // at least
	slowMemory  = 5 * time.Minute
	diskPeers   = 8 // that are compared, at most
)

// diskMonitor decides whether the disk of this node is slow.
type diskMonitor struct {
	mu        sync.Mutex
	count     int64           // of all syncs at the last sample
	total     time.Duration   // of these syncs
	latest    time.Duration   // the mean sync of the last sample; 0 before the first
	streak    []time.Duration // the latest samples, if all are at least slowSync
	since     time.Time       // of the first of them
	slowUntil time.Time
}

// sample records the totals of the disk's syncs. When a streak is long enough to be compared, it returns the
// streak's best sample, and begins the next one.
func (d *diskMonitor) sample(count int64, total time.Duration) (best time.Duration, suspect bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if count == d.count {
		return 0, false
	}
	d.latest = max((total-d.total)/time.Duration(count-d.count), 1)
	d.count, d.total = count, total
	if d.latest < slowSync {
		d.streak = nil
		return 0, false
	}
	if d.streak == nil {
		d.since = time.Now()
	}
	if d.streak = append(d.streak, d.latest); len(d.streak) < slowSamples || time.Since(d.since) < slowAfter {
		return 0, false
	}
	best, d.streak = slices.Min(d.streak), nil
	return best, true
}

// compare marks the disk as slow if most peers are far faster. Otherwise every majority has a slow disk, and another
// leader would not help. It reports whether the mark is new.
func (d *diskMonitor) compare(own time.Duration, peers []time.Duration) (marked bool) {
	if slices.Sort(peers); len(peers) == 0 || own < slowFactor*peers[len(peers)/2] {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	marked, d.slowUntil = !time.Now().Before(d.slowUntil), time.Now().Add(slowMemory)
	return marked
}

// Disk returns the mean duration of the node's latest syncs, or 0, and whether its disk counts as slow.
func (c *Controller) Disk() (latest time.Duration, slow bool) {
	c.disk.mu.Lock()
	defer c.disk.mu.Unlock()
	return c.disk.latest, time.Now().Before(c.disk.slowUntil)
}

// checkDisk takes a sample of the disk. It asks other nodes only if the disk may be slow.
func (c *Controller) checkDisk(ctx context.Context) {
	own, suspect := c.disk.sample(c.cfg.SyncTimes())
	if !suspect {
		return
	}
	census := c.newCensus()
	census.ask(ctx, c.peersWithSameWrites())
	var others []time.Duration
	for _, s := range census.statuses {
		if s.GetSyncNs() > 0 {
			others = append(others, time.Duration(s.GetSyncNs()))
		}
	}
	if c.disk.compare(own, others) {
		c.cfg.Logger.Warn("the disk is far slower than those of other nodes, so this node avoids leading", "node", c.cfg.Node, "sync", own, "others", others)
	}
}

// peersWithSameWrites returns some voters of this node's cp groups. It uses the catalog's group only if there are
// no others, because that includes idle nodes.
func (c *Controller) peersWithSameWrites() (nodes []string) {
	for _, r := range c.cfg.Replicas.All() {
		if s := r.Status(); s.Mode == store.CP {
			nodes = append(nodes, otherVoters(s)...)
		}
	}
	if len(nodes) == 0 {
		nodes = otherVoters(c.cfg.Replicas.System().Status())
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	return nodes[:min(len(nodes), diskPeers)]
}
