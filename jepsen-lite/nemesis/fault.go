package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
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

// status returns the status of a node, or nil if it does not answer.
func (n *nemesis) status(ctx context.Context, node string) *kvpb.StatusResponse {
	s, _ := clusterstate.Status(ctx, n.cluster, node, statusTimeout)
	return s
}

// noAnswers returns the effect of stopping nodes, or "" if one of them answers.
func (n *nemesis) noAnswers(ctx context.Context, nodes []string) string {
	for _, node := range nodes {
		if n.status(ctx, node) != nil || ctx.Err() != nil {
			return ""
		}
	}
	return strings.Join(nodes, ", ") + " did not answer"
}

func (n *nemesis) ready(ctx context.Context, node string) error {
	s := n.status(ctx, node)
	switch {
	case s == nil:
		return unhealed("it does not answer")
	case !s.GetReady():
		return unhealed("it is not ready: " + strings.Join(s.GetReasons(), ", "))
	}
	return nil
}

// allReady returns an error that names the nodes that are not ready.
func (n *nemesis) allReady(ctx context.Context, nodes []string) error {
	return forEachNode(nodes, func(node string) error { return n.ready(ctx, node) })
}

func unhealed(why string) error { return &store.Error{Code: store.Unavailable, Msg: why} }

// linkFaults returns the link rules of each node that answers, and how much traffic they have held
// back so far.
func (n *nemesis) linkFaults(ctx context.Context) map[string]*kvpb.FaultsResponse {
	held := make(map[string]*kvpb.FaultsResponse)
	for _, node := range n.nodes {
		if f, err := n.faults(ctx, node); err == nil {
			held[node] = f
		}
	}
	return held
}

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
	return fmt.Sprintf("one node held back %d reads, writes and packets", more)
}

// Kernel is a cluster whose links are cut by the kernel. Its nodes do not know of the cuts. The
// kernel can only drop packets, not delay or change them.
type Kernel interface {
	// Cuts returns the links that are cut now, and how many packets of the node were lost so far.
	Cuts(node string) (cuts []*kvpb.LinkRule, lost uint64, err error)
}

func (n *nemesis) faults(ctx context.Context, node string) (*kvpb.FaultsResponse, error) {
	f, err := clusterstate.Faults(ctx, n.cluster, node, statusTimeout)
	if k, ok := n.cluster.(Kernel); ok && err == nil {
		f.Rules, f.Held, err = k.Cuts(node)
	}
	return f, err
}

// verifyLinks verifies that no link is cut: no node has a rule and, of every two nodes, one has
// received an answer from the other. An answer needs both directions of the link, so this does not
// depend on the reported rules.
func (n *nemesis) verifyLinks(ctx context.Context) error {
	err := forEachNode(n.nodes, func(node string) error {
		f, err := n.faults(ctx, node)
		if err == nil && len(f.GetRules()) > 0 {
			err = unhealed(fmt.Sprintf("it still has %d link rules", len(f.GetRules())))
		}
		return err
	})
	if err != nil {
		return err
	}
	return concurrently(n.nodes, func(node string) error {
		others := n.nodes[slices.Index(n.nodes, node)+1:]
		return forEachNode(others, func(other string) error { return n.reach(ctx, node, other) })
	})
}

// reach makes node call other over the link between them.
func (n *nemesis) reach(ctx context.Context, node, other string) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	admin, err := n.cluster.Admin(node)
	if err != nil {
		return err
	}
	if _, err := admin.Faults(ctx, &kvpb.FaultsRequest{Reach: other}); err != nil {
		return unhealed("its answers do not reach " + node)
	}
	return nil
}

// leader returns a node that leads a group of the keyspaces, or "" if there is none. A node that
// leads several groups is drawn more often.
func (n *nemesis) leader(ctx context.Context) string {
	groups := n.groups(ctx)
	if len(groups) == 0 {
		return ""
	}
	names := slices.Sorted(maps.Keys(groups))
	return groups[names[n.rng.IntN(len(names))]].Leader
}
