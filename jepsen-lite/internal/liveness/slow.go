package liveness

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// The terms of the formula for slow hardware in docs/guarantees.md.
const (
	// allowedSyncs covers a change of the leader and a write, where each sync may wait for another one.
	allowedSyncs   = 30
	transferFactor = 2
	// stallTime is the time allowed to detect stalled connections and to replace them or their leader.
	stallTime = 10 * time.Second
)

const (
	// ordinaryBytes stands for the small messages that wait for a link at any moment.
	ordinaryBytes = 32 << 10
	// mtu lets heartbeats and single small writes pass.
	mtu = 1400
	// The longest transfer of a backlog in virtual and in real time. Links are widened to meet it.
	maxVirtualTransfer, maxRealTransfer = 3 * time.Minute, 10 * time.Second
)

// slowness is the part of a fault that slows links or disks, or stalls connections.
type slowness struct {
	links [][2]string
	// rule applies to the links. If its Forgotten is set, the phase replaces it when the fault begins.
	rule link.Rule
	// copies is how often a value may have to cross the narrowest point.
	copies int
	syncs  map[string]time.Duration // by node
	// hidden is set if a stall may show only when a call meets it.
	hidden bool
}

// backlog is a series of large writes from one region.
type backlog struct {
	region      int
	mode        store.Mode
	w           store.W
	count, size int
}

func (b backlog) bytes() int { return b.count * b.size }

// allowance returns the time that slow faults add to grace periods and timeouts while so many bytes of large values
// are on their way.
func allowance(faults []fault, bytes int) time.Duration {
	var transfer, sync, stall time.Duration
	for _, f := range faults {
		transfer += transferFactor * f.transferTime(bytes+ordinaryBytes)
		for _, d := range f.syncs {
			sync = max(sync, d)
		}
		if f.hidden {
			stall = stallTime
		}
	}
	return transfer + stall + allowedSyncs*sync
}

func (s slowness) transferTime(bytes int) time.Duration {
	return time.Duration(s.copies*bytes) * time.Second / time.Duration(max(s.rule.Bandwidth, s.rule.Uplink, 1))
}

// drawSlowness adds a backlog and one or two slow faults, which last until the end. Only a cluster in memory has
// shared uplinks and stalled connections.
func (p *plan) drawSlowness(rng *rand.Rand, inMemory bool, maxTransfer time.Duration) {
	if rng.IntN(3) > 0 { // distances and cuts pause the balancing of leaders
		p.trips, p.faults = [3]time.Duration{}, p.faults[:1]
	}
	node := pick(rng, p.faults[0].node, p.faults[0].node, pick(rng, p.nodes...))
	p.drawBacklog(rng)
	narrow := p.drawNarrow(rng, node, inMemory, maxTransfer)
	disks := p.drawDisks(rng, node)
	choices := [][]fault{{narrow}, {narrow}, {narrow}, {narrow}, {disks}, {disks}, {narrow, disks}}
	if inMemory {
		forget := pick(rng, forgetful(p.nodes, p.nodes), forgetful(p.nodes, p.nodes), forgetful(regions, p.nodes))
		choices = append(choices, []fault{p.wrongMTU(node)}, []fault{forget}, []fault{pick(rng, p.wrongMTU(node), forget), pick(rng, narrow, disks)})
	}
	chosen := pick(rng, choices...)
	if len(chosen) == 1 && chosen[0].syncs != nil { // more writes than syncs
		p.majorityRate = pick(rng, p.majorityRate, 30)
	}
	if rng.IntN(4) == 0 {
		p.faults = nil
	}
	for _, f := range chosen {
		f.late = len(p.faults) > 0 && f.rule.MTU == 0 && rng.IntN(3) == 0
		p.faults = append(p.faults, f)
	}
}

func (p *plan) drawBacklog(rng *rand.Rand) {
	b := pick(rng, backlog{count: 1, size: store.MaxValue}, backlog{count: 1, size: store.MaxValue}, backlog{count: 4, size: store.MaxValue},
		backlog{count: 12, size: 100 << 10}, backlog{count: 100, size: 30 << 10}, backlog{count: 1, size: store.MaxRequest})
	b.region, b.mode = rng.IntN(len(regions)), store.CP
	if b.size <= store.MaxValue && rng.IntN(2) == 0 {
		b.mode, b.w = store.AP, pick(rng, store.WLocal, store.WMajority)
	}
	p.backlog = b
}

// drawNarrow narrows the links of one node, of all nodes, or of the clients.
func (p *plan) drawNarrow(rng *rand.Rand, node string, mayShare bool, maxTransfer time.Duration) fault {
	ends, shared := pick(rng, []string{node}, p.nodes), rng.IntN(2) == 0 && mayShare
	if rng.IntN(4) == 0 {
		ends, shared = regions, false
	}
	return p.drawRate(rng, ends, shared, maxTransfer)
}

// drawRate returns the result of narrow for a rate at which the backlog takes at most maxTransfer.
func (p *plan) drawRate(rng *rand.Rand, ends []string, shared bool, maxTransfer time.Duration) fault {
	for rate := pick[int64](rng, 32_000, 32_000, 100_000, 250_000); ; rate *= 2 {
		if f := p.narrow(ends, rate, shared); f.transferTime(p.backlog.bytes()) <= maxTransfer {
			return f
		}
	}
}

// narrow limits the links between ends and the nodes to rate bytes per second, for each connection or each sender.
func (p *plan) narrow(ends []string, rate int64, shared bool) fault {
	f := onLinks("narrow", ends, p.nodes, link.Rule{Bandwidth: rate})
	switch {
	case shared: // a value is forwarded, and then sent to each other node
		f.name, f.rule, f.copies = "uplink", link.Rule{Uplink: rate}, len(p.nodes)
	case slices.Equal(ends, regions): // it is written, and then sent to a watch and a mirror
		f.name, f.copies = "narrow-clients", 3
	default:
		f.copies = 2
	}
	f.detail += fmt.Sprintf(" %d kB/s", rate/1000)
	return f
}

// drawDisks slows the disks of all nodes, of all but one, or of any set.
func (p *plan) drawDisks(rng *rand.Rand, node string) fault {
	some := slices.DeleteFunc(slices.Clone(p.nodes), func(n string) bool { return n != node && rng.IntN(2) == 0 })
	return slowDisks(pick(rng, p.nodes, shard.Without(p.nodes, []string{node}), some), pick(rng, 20*ms, 150*ms, 300*ms, 500*ms))
}

func slowDisks(nodes []string, sync time.Duration) fault {
	f := fault{name: "slow-disk", detail: fmt.Sprintf("%s, %v per sync", strings.Join(nodes, ","), sync), permanent: true}
	f.syncs = map[string]time.Duration{}
	for _, node := range nodes {
		f.syncs[node] = sync
	}
	return f
}

// wrongMTU stalls the connections between a node and the others at their first large message.
func (p *plan) wrongMTU(node string) fault {
	f := onLinks("mtu", []string{node}, p.nodes, link.Rule{MTU: mtu})
	f.hidden = true
	return f
}

// forgetful silences the open connections between ends and the nodes. An idle client learns that only from a call.
func forgetful(ends, nodes []string) fault {
	f := onLinks("firewall", ends, nodes, link.Rule{Forgotten: time.Unix(0, 0)})
	f.hidden = slices.Equal(ends, regions)
	return f
}

func onLinks(name string, ends, nodes []string, rule link.Rule) fault {
	links := slices.DeleteFunc(separate(name, ends, nodes).cut, func(l [2]string) bool { return l[0] == l[1] })
	return fault{name: name, detail: strings.Join(ends, ","), permanent: true, slowness: slowness{links: links, rule: rule}}
}
