package route

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
)

// A cluster counts as replaced when none of its nodes answers, and nodes of another cluster keep
// answering at its addresses.
const (
	// allTakenFor is how long that must last if it holds for every address that the client knows.
	allTakenFor = 10 * time.Second
	// someTakenFor applies otherwise. The new cluster may have fewer nodes, but the old one may also
	// return at the addresses that are silent.
	someTakenFor = 2 * time.Minute
	// takenMemory is how long one answer counts. Refreshes repeat it sooner.
	takenMemory = 3 * refreshEvery
)

// takeover records the addresses at which other clusters have answered since the client's own cluster
// last did. It is safe for concurrent use.
type takeover struct {
	mu    sync.Mutex
	taken map[string]answers // by address
}

// answers is a series of answers of other clusters at one address.
type answers struct {
	node        string // that gave the last one
	first, last time.Time
}

func (a answers) span() time.Duration { return a.last.Sub(a.first) }

// reset notes an answer of the client's own cluster.
func (t *takeover) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.taken = nil
}

// IsTaken reports whether another cluster has recently responded at the address of a node.
func (d *Discovery) IsTaken(node string) bool {
	addr := d.router.Addr(node)
	d.takeover.mu.Lock()
	defer d.takeover.mu.Unlock()
	return time.Since(d.takeover.taken[addr].last) < takenMemory
}

// note records an answer of a node of another cluster at addr, and reports whether the client's cluster
// counts as replaced. own is the last topology of that cluster.
func (t *takeover) note(addr, node string, own shard.Topology, seeds []string) (replaced bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.taken, func(_ string, a answers) bool { return now.Sub(a.last) > takenMemory })
	if t.taken == nil {
		t.taken = make(map[string]answers)
	}
	a, ok := t.taken[addr]
	if !ok {
		a.first = now
	}
	t.taken[addr] = answers{node, a.first, now}
	return t.allTaken(own.Nodes, seeds) || t.enoughTaken(len(own.Nodes))
}

// allTaken reports whether other clusters have had all these addresses for allTakenFor.
func (t *takeover) allTaken(nodes []shard.Node, seeds []string) bool {
	known := slices.Clone(seeds)
	for _, n := range nodes {
		known = append(known, n.Addr)
	}
	return !slices.ContainsFunc(known, func(addr string) bool { return t.taken[addr].span() < allTakenFor })
}

// enoughTaken reports whether other clusters have had some addresses for someTakenFor. A single node does not
// replace a cluster of several, because it may be a stray one that answers during an outage. It may answer at
// two addresses: as a seed and as a node.
func (t *takeover) enoughTaken(ownNodes int) bool {
	others := make(map[string]bool)
	for _, a := range t.taken {
		if a.span() >= someTakenFor {
			others[a.node] = true
		}
	}
	return len(others) > 1 || len(others) == 1 && ownNodes == 1
}
