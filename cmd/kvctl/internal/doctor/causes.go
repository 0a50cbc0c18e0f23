package doctor

import (
	"cmp"
	"slices"
)

// One rule relates all findings. A finding may break parts of the cluster, and may show that a need is not met. It is
// an effect if the parts that earlier stages have broken are enough to leave all its needs unmet. Otherwise its cause
// is not known, and it is a problem of its own.

// stage orders the findings from causes to effects. Only a finding of an earlier stage can explain another.
type stage int

const (
	ofInjection   stage = iota + 1
	ofPause             // before ofProcess, because a node that is started waits for the paused ones
	ofProcess           // a node does not run, or cannot start
	ofHardware          // a disk, a link or a clock
	ofReplication       // writes do not reach a peer
	ofCommits           // a leader commits nothing
	ofReadiness         // a node runs, but does not serve
	ofService           // everything else; the stage of a finding that names none
)

// part is something that can break.
type part struct {
	kind       partKind
	node, peer string // peer is set only for a link
}

type partKind int

const (
	machinePart partKind = iota // the process of a node, and its disk
	servicePart                 // the replicas of a node
	clockPart
	linkPart
)

func machineOf(node string) part { return part{kind: machinePart, node: node} }
func serviceOf(node string) part { return part{kind: servicePart, node: node} }
func clockOf(node string) part   { return part{kind: clockPart, node: node} }

// linkOf returns the link between two nodes. It has no direction, because every message needs a response.
func linkOf(a, b string) part { return part{kind: linkPart, node: min(a, b), peer: max(a, b)} }

// need is a set of paths, of which all but spare must work. A path works if none of its parts is broken.
type need struct {
	paths [][]part
	spare int
}

// needAll returns the need for all of the parts.
func needAll(parts ...part) need { return need{paths: [][]part{parts}} }

// needContact returns the need of a node to exchange messages with all but spare of the peers.
func needContact(node string, peers []string, spare int) need {
	n := need{spare: spare}
	for _, peer := range peers {
		n.paths = append(n.paths, []part{machineOf(node), machineOf(peer), linkOf(node, peer)})
	}
	return n
}

// needMajority returns the need of a node to exchange messages with a majority of the voters.
func needMajority(node string, voters []string) need {
	return needContact(node, voters, (len(voters)-1)/2)
}

// served returns n with the additional need that the peers serve. They are those that n was made with.
func (n need) served(peers []string) need {
	for i, peer := range peers {
		n.paths[i] = append(n.paths[i], serviceOf(peer))
	}
	return n
}

// needService returns the need for all of the nodes to run and serve.
func needService(nodes []string) need {
	var parts []part
	for _, node := range nodes {
		parts = append(parts, machineOf(node), serviceOf(node))
	}
	return needAll(parts...)
}

// cause is the role of a finding that can explain others.
type cause struct {
	name   string // as in "explained by NAME"
	failed string // the node whose failure it is, if any
	breaks []part

	// explain sets the remaining fields.
	order     int      // among all causes
	ancestors []*cause // that explain it, directly or not
	fault     bool     // it explains a fault
}

// explain finds the causes of all findings, and sorts them: injected faults, then faults and their causes, then
// warnings. So every cause precedes its effects.
func (d *Diagnosis) explain(e Examination) {
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return cmp.Compare(a.stage, b.stage) })
	broken, known := make(map[part][]*cause), 0 // broken has the parts of Findings[:known]
	for i := range d.Findings {
		f := &d.Findings[i]
		for ; d.Findings[known].stage < f.stage; known++ {
			if c := d.Findings[known].cause; c != nil {
				for _, p := range c.breaks {
					broken[p] = append(broken[p], c)
				}
			}
		}
		ancestors := ancestorsOf(f.needs, broken)
		if f.cause != nil {
			f.cause.order, f.cause.ancestors = i, ancestors
		}
		f.setCauses(e, ancestors)
	}
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return cmp.Compare(a.urgency(), b.urgency()) })
}

// ancestorsOf returns the causes that leave the needs unmet, with their own causes. It returns nil if the broken parts
// are not enough for one of the needs.
func ancestorsOf(needs []need, broken map[part][]*cause) (all []*cause) {
	for _, n := range needs {
		failed := 0
		for _, path := range n.paths {
			before := len(all)
			for _, p := range path {
				for _, c := range broken[p] {
					all = append(append(all, c), c.ancestors...)
				}
			}
			if len(all) > before {
				failed++
			}
		}
		if failed <= n.spare {
			return nil
		}
	}
	slices.SortFunc(all, func(a, b *cause) int { return cmp.Compare(a.order, b.order) })
	return slices.Compact(all)
}

// setCauses records what explains f.
func (f *Finding) setCauses(e Examination, ancestors []*cause) {
	var failed []string
	for _, c := range ancestors {
		c.fault = c.fault || f.Severity == Fault
		failed = append(failed, c.failed)
		if len(c.ancestors) == 0 {
			f.roots = append(f.roots, c)
		}
	}
	f.CausedBy = e.failed(failed)
}

// weight returns Fault if f is one or explains one, and otherwise Warning.
func (f Finding) weight() string {
	if f.cause != nil && f.cause.fault {
		return Fault
	}
	return f.Severity
}

// urgency returns a lower number for a finding that should be read earlier.
func (f Finding) urgency() int {
	switch {
	case f.stage == ofInjection:
		return 0
	case f.weight() == Fault:
		return 1
	}
	return 2
}

// rootNames returns the names of the problems that explain f, each once.
func (f Finding) rootNames() (names []string) {
	for _, c := range f.roots {
		if !slices.Contains(names, c.name) {
			names = append(names, c.name)
		}
	}
	return names
}
