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

// LinkState is the state of one direction of a link between two nodes.
type LinkState string

// The states of a link.
const (
	Healthy  LinkState = "healthy"
	Cut      LinkState = "cut"
	Narrow   LinkState = "narrow"
	WrongMTU LinkState = "mtu"
)

// Links has the state of directed links, from one node to another. A missing link is healthy.
type Links map[[2]string]LinkState

// linksPrefix begins the name of each preset that lists the states of links.
const linksPrefix = "links "

// Preset returns the name of the preset with these states, such as "links n1->n2=mtu,n1->n3=cut". In that preset, the
// nodes lead the cp groups in turn.
func (l Links) Preset() string {
	var parts []string
	for ends, state := range l {
		if state != Healthy {
			parts = append(parts, fmt.Sprintf("%s->%s=%s", ends[0], ends[1], state))
		}
	}
	slices.Sort(parts)
	return linksPrefix + strings.Join(parts, ",")
}

// parseLinks parses the part of a preset's name that follows linksPrefix.
func parseLinks(list string, nodes []string) (Links, error) {
	links := Links{}
	for _, part := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		ends, state, _ := strings.Cut(part, "=")
		from, to, _ := strings.Cut(ends, "->")
		known := slices.Contains([]LinkState{Cut, Narrow, WrongMTU}, LinkState(state))
		if !known || from == to || !slices.Contains(nodes, from) || !slices.Contains(nodes, to) {
			return nil, fmt.Errorf("%q is not a link between two nodes with the state cut, narrow or mtu", part)
		}
		links[[2]string{from, to}] = LinkState(state)
	}
	return links, nil
}

// in returns the links that have a state, in order.
func (l Links) in(state LinkState) (links [][2]string) {
	for ends := range l {
		if l[ends] == state {
			links = append(links, ends)
		}
	}
	slices.SortFunc(links, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	return links
}

// faults returns a permanent fault for each state that a link has. Narrow links get the rule of narrow.
func (l Links) faults(narrow fault) (faults []fault) {
	if links := l.in(Cut); links != nil {
		faults = append(faults, fault{name: "oneway", detail: formatLinks(links), cut: links, action: link.Hole, permanent: true})
	}
	if links := l.in(Narrow); links != nil {
		narrow.links = links
		narrow.detail = fmt.Sprintf("%s %d kB/s", formatLinks(links), narrow.rule.Bandwidth/1000)
		faults = append(faults, narrow)
	}
	if links := l.in(WrongMTU); links != nil {
		stalling := slowness{links: links, rule: link.Rule{MTU: mtu}, hidden: true}
		faults = append(faults, fault{name: "mtu", detail: formatLinks(links), permanent: true, slowness: stalling})
	}
	return faults
}

func formatLinks(links [][2]string) string {
	var parts []string
	for _, ends := range links {
		parts = append(parts, ends[0]+"->"+ends[1])
	}
	return strings.Join(parts, "; ")
}

// drawLinks replaces the faults by a state for each directed link. Half of the plans break only the links of one node,
// so that the others stay a connected majority. Only a cluster in memory has links with a wrong MTU.
func (p *plan) drawLinks(rng *rand.Rand, inMemory bool, maxTransfer time.Duration) {
	states := []LinkState{Healthy, Cut, Narrow}
	if inMemory {
		states = append(states, WrongMTU, WrongMTU)
	}
	node := pick(rng, p.nodes...)
	ends := []string{node}
	if rng.IntN(2) == 0 {
		ends = p.nodes
		states = append(states, Healthy, Healthy, Healthy)
	}
	links := Links{}
	for _, from := range p.nodes {
		for _, to := range p.nodes {
			if from != to && (slices.Contains(ends, from) || slices.Contains(ends, to)) {
				links[[2]string{from, to}] = pick(rng, states...)
			}
		}
	}
	p.drawBacklog(rng)
	p.faults = links.faults(p.drawRate(rng, p.nodes, false, maxTransfer))
	p.leaders = slices.Concat([]string{node}, shard.Without(p.nodes, []string{node}))
	p.unchanging = true
}

// presetLinks gives the plan the states that the name of a preset lists.
func (p *plan) presetLinks(list string) error {
	links, err := parseLinks(list, p.nodes)
	if err != nil {
		return err
	}
	p.backlog = backlog{mode: store.CP, count: backlogWriters, size: 4 * mtu}
	p.faults = links.faults(p.narrow(p.nodes, presetRate, false))
	p.leaders, p.unchanging = p.nodes, true
	return nil
}
