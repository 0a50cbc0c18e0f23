package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
)

// linksLimit is how long a node may take to probe its links.
const linksLimit = 15 * time.Second

// CheckLinks lets the nodes that have answered probe their links to all others.
func (e *Examination) CheckLinks(ctx context.Context, c clusterstate.Cluster) {
	e.Links = make([][]*kvpb.BrokenLink, len(e.Nodes))
	errs := make([]error, len(e.Nodes))
	clusterstate.Each(e.Nodes, func(i int, n clusterstate.Node) {
		if n.KnowsGroups() {
			resp, err := clusterstate.Call(ctx, c, n.ID, linksLimit, kvpb.AdminClient.CheckLinks, new(kvpb.CheckLinksRequest))
			e.Links[i], errs[i] = resp.GetBroken(), err
		}
	})
	for i, err := range errs {
		if err != nil {
			e.Unprobed = append(e.Unprobed, e.Nodes[i].ID)
		}
	}
}

// separated reports whether two nodes are known to exchange no messages: one of them does not run, or the link between
// them is cut in either direction.
func (e Examination) separated(a, b string) bool {
	for i, n := range e.Nodes {
		if n.ID != a && n.ID != b {
			continue
		}
		if n.State == clusterstate.Down || isPaused(n) {
			return true
		}
		cut := func(l *kvpb.BrokenLink) bool {
			return (l.GetNode() == a || l.GetNode() == b) && !l.GetGossip() && link.Cause(l.GetCause()) != link.SmallMTU
		}
		if (e.Links != nil && slices.ContainsFunc(e.Links[i], cut)) || cutByRules(e.Faults[i], a, b) {
			return true
		}
	}
	return false
}

// linkFailure is how a link fails.
type linkFailure struct {
	cause  link.Cause
	gossip bool
	silent bool // its target does not answer doctor either
}

// brokenLinks are the links from each of some nodes to each of some others, which all fail in the same way.
type brokenLinks struct {
	linkFailure
	from, to []string
	targets  []string // each of to with its address
	detail   string   // of the first link
}

// brokenLinks merges the links with the same target, and then the targets of the same nodes. So one node that
// is dead or cut off causes one or two findings in a cluster of any size.
func (e Examination) brokenLinks() (merged []brokenLinks) {
	var byTarget []brokenLinks
	for i, links := range e.Links {
		for _, l := range links {
			to := slices.IndexFunc(e.Nodes, func(n clusterstate.Node) bool { return n.ID == l.GetNode() })
			if to < 0 || e.Nodes[to].State == clusterstate.Down || e.Nodes[to].State == clusterstate.Paused {
				continue // the state of the process says it all
			}
			failure := linkFailure{link.Cause(l.GetCause()), l.GetGossip(), e.Nodes[to].Status == nil}
			target := l.GetNode() + " at " + l.GetAddr()
			j := slices.IndexFunc(byTarget, func(b brokenLinks) bool { return b.linkFailure == failure && b.targets[0] == target })
			if j < 0 {
				j = len(byTarget)
				byTarget = append(byTarget, brokenLinks{linkFailure: failure, to: []string{l.GetNode()}, targets: []string{target}, detail: l.GetDetail()})
			}
			byTarget[j].from = append(byTarget[j].from, e.Nodes[i].ID)
		}
	}
	for _, b := range byTarget {
		j := slices.IndexFunc(merged, func(m brokenLinks) bool { return m.linkFailure == b.linkFailure && slices.Equal(m.from, b.from) })
		if j < 0 {
			merged = append(merged, b)
			continue
		}
		merged[j].to, merged[j].targets = append(merged[j].to, b.to...), append(merged[j].targets, b.targets...)
	}
	return merged
}

// links adds the findings of broken links. Links to a node that does not answer are effects of its failure.
func (d *Diagnosis) links(e Examination) {
	for _, b := range e.brokenLinks() {
		f := Finding{Severity: Fault, stage: ofHardware, remedy: advice.Text(b.advice())}
		f.What = fmt.Sprintf("%s cannot reach %s: ", firstNames(b.from), firstNames(b.targets))
		if b.gossip {
			f.Severity = Warning
			f.What += "only gossip is blocked: "
		}
		f.What += b.cause.Describe()
		if b.detail != "" {
			f.What += " (" + strings.Join(strings.Fields(b.detail), " ") + ")"
		}
		if len(b.from) == 1 {
			f.Node = b.from[0]
		}
		if !b.gossip {
			f.cause = &cause{name: "the broken links", breaks: b.parts()}
		}
		for _, to := range b.to {
			f.needs = append(f.needs, needAll(machineOf(to)))
		}
		switch {
		case !b.silent:
		case b.cause == link.Refused || b.cause == link.Silent: // as from any dead node
			f.Severity = Warning
		default: // the target may be silent for the same reason
			f.remedy, f.fallback = advice.Advice{}, f.remedy
		}
		d.add(f)
	}
}

// parts returns the links.
func (b brokenLinks) parts() (parts []part) {
	for _, from := range b.from {
		for _, to := range b.to {
			parts = append(parts, linkOf(from, to))
		}
	}
	return parts
}

// advice returns what to try about the links.
func (b brokenLinks) advice() string {
	from, to := firstNames(b.from), firstNames(b.to)
	switch {
	case b.cause == link.Unresolved:
		return fmt.Sprintf("check the DNS of %s, and --advertise of %s", from, to)
	case b.cause == link.Certificate:
		return "kvctl cert show with the --certs of both nodes: each needs a valid certificate for its name, from a CA that the other trusts"
	case b.cause == link.SmallMTU:
		return fmt.Sprintf("check the MTU of the interfaces and tunnels from %s to %s", from, to)
	case b.gossip:
		return fmt.Sprintf("open the gossip ports of both nodes for TCP and UDP, and check --gossip and --advertise-gossip-port of %s", to)
	}
	return fmt.Sprintf("check --listen and --advertise of %s, and the firewalls and routes from %s", to, from)
}

// maxNamed is how many nodes a finding names.
const maxNamed = 4

// firstNames lists the first few names, and counts the others.
func firstNames(names []string) string {
	if len(names) > maxNamed {
		names = append(slices.Clone(names[:maxNamed-1]), fmt.Sprintf("%d more", len(names)-maxNamed+1))
	}
	return format.List(names)
}
