package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Timeout of a status request, and the pause between two checks.
const (
	statusTimeout = 500 * time.Millisecond
	pollInterval  = 50 * time.Millisecond
)

// maxQuiet is how long a disk may be without writes, and a link without traffic, if there are few
// clients.
const maxQuiet = 10 * time.Second

// nemesis makes the faults of one run. The table kinds has the method for each.
type nemesis struct {
	cluster Cluster
	view    *view
	rec     *history.Recorder
	dice    dice
	links   string // see Config.Links
	program string // see Config.Program
	lost    int64  // unsynced bytes that power cuts have removed

	rebalances int // counts the faults Rebalance, from a random number
}

// fault is one fault on the nodes drawn for it.
type fault struct {
	detail string
	begin  func(ctx context.Context) error
	// effect returns the effect observed so far, or "" if there is none yet.
	effect func(ctx context.Context) string
	// fallback, if not nil, is called at the end if effect returned "". It accepts a weaker
	// effect, since the full one depends on chance.
	fallback func(ctx context.Context) string
	// extension prolongs the fault if it has no effect by the end of its time. A slow disk has none
	// before the next write, and a cut link none before the next message. On a busy machine a
	// measurement can fail.
	extension time.Duration
	counts    bool // effect returns a count, so it is called again before the heal
	// healAfter, if not zero, is the time from the effect to the heal.
	healAfter time.Duration
	// heal undoes what is still in force. It returns nil only after the heal was verified, and may
	// be called again.
	heal func(ctx context.Context) error
}

// awaitEffect returns the effect of a fault that has begun, or "" if it has none by end and its extension.
func (f fault) awaitEffect(ctx context.Context, end time.Time) string {
	for {
		effect := f.effect(ctx)
		if effect != "" || !time.Now().Before(end.Add(f.extension)) || sleep.For(ctx, pollInterval) != nil {
			return effect
		}
	}
}

// forEachNode calls do for every node, also after an error, and returns all errors.
func forEachNode(nodes []string, do func(node string) error) error {
	var errs error
	for _, node := range nodes {
		if err := do(node); err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", node, err))
		}
	}
	return errs
}

func unhealed(why string) error { return &store.Error{Code: store.Unavailable, Msg: why} }

// cutEffect returns the effect of a cut, or "" if there is none. Every node that answers must have
// rules, and at least one must have held back more traffic than before. Nodes that do not answer
// are ignored.
func cutEffect(before, now map[string]*kvpb.FaultsResponse) string {
	var more uint64
	for node, f := range now {
		if len(f.GetRules()) == 0 {
			return ""
		}
		if b := before[node]; b != nil && f.GetHeld() > b.GetHeld() {
			more = max(more, f.GetHeld()-b.GetHeld())
		}
	}
	if more == 0 {
		return ""
	}
	return fmt.Sprintf("it blocked at least %d network operations", more)
}

// Kernel is a cluster whose links are cut by the kernel. Its nodes do not know of the cuts. The
// kernel can only drop packets, not delay or change them.
type Kernel interface {
	// Cuts returns the links that are cut now, and how many packets of the node were lost so far.
	Cuts(node string) (cuts []*kvpb.LinkRule, lost uint64, err error)
}

// dice draws what the plan leaves open. The faults of a run draw from one sequence, so a change to the
// order of the draws changes the faults of every seed.
type dice struct{ rng *rand.Rand }

// randomTime returns a random duration between least and most.
func (d dice) randomTime(least, most time.Duration) time.Duration {
	return least + time.Duration(d.rng.Int64N(int64(most-least)))
}

// randomShare draws the fraction of the traffic that a fault affects.
func (d dice) randomShare(least, most float64) float64 {
	return least + (most-least)*d.rng.Float64()
}

// directed draws where the rule applies: on every link, on the links to some nodes, or on the links
// from them.
func (d dice) directed(nodes []string, rule link.Rule) (links string, rules []link.Rule) {
	way := d.rng.IntN(3)
	if way == 0 {
		nodes = []string{link.Any}
	}
	for _, node := range nodes {
		rule.From, rule.To = link.Any, node
		if way == 2 {
			rule.From, rule.To = node, link.Any
		}
		rules = append(rules, rule)
	}
	names := strings.Join(nodes, ",")
	return []string{"every link", "links to " + names, "links from " + names}[way], rules
}

// leader returns a node that leads a group of the keyspaces, or "" if there is none. A node that
// leads several groups is drawn more often.
func (n *nemesis) leader(ctx context.Context) string {
	groups := n.view.groups(ctx)
	if len(groups) == 0 {
		return ""
	}
	names := slices.Sorted(maps.Keys(groups))
	return groups[names[n.dice.rng.IntN(len(names))]].Leader
}

// leading returns the leader if the step is for a leader and there is one, or else the step's
// nodes.
func (n *nemesis) leading(ctx context.Context, s Step) []string {
	if s.Shape == Leader {
		if leader := n.leader(ctx); leader != "" {
			return []string{leader}
		}
	}
	return s.Nodes
}

// inBackground runs do in a goroutine. stop cancels its context and waits until it has returned.
func inBackground(ctx context.Context, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { do(ctx) })
	return func() { cancel(); running.Wait() }
}
