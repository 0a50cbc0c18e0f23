package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/store"
)

// Parse parses a list of faults, such as "partition,kill", or "none". An empty list is an error: it
// usually comes from a variable that was not set, and a run without faults passes easily.
func Parse(list string) ([]string, error) {
	if strings.TrimSpace(list) == "none" {
		return nil, nil
	}
	var faults []string
	for name := range strings.SplitSeq(list, ",") {
		name = synonym.Resolve(strings.TrimSpace(name), Names...)
		switch {
		case !slices.Contains(Names, name):
			return nil, unknown(name)
		case !slices.Contains(faults, name):
			faults = append(faults, name)
		}
	}
	return faults, nil
}

func unknown(name string) error {
	return &store.Error{
		Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("unknown fault %q", name),
		Try: "none, or a list of " + strings.Join(Names, ", "),
	}
}

// Config selects the faults and determines their schedule.
type Config struct {
	Faults    []string      // of Names; if empty, nothing happens
	Links     string        // cut by Matrix: sides, "n1,n2|n3,n4,n5", or links, "n1->n2; n3<->n4"
	Program   string        // path of another kvnode, with which Upgrade runs the nodes
	Duration  time.Duration // of the whole schedule; slow heals can prolong it
	Outlast   time.Duration // a bound on staleness that the first fault exceeds, if Duration and Faults allow it
	Seed      int64
	Keyspaces []string // whose leaders may be cut off
	// Lasting makes the faults few and long, so that many calls time out within each of them. It applies if Duration
	// has time for one such fault of each kind.
	Lasting bool
	// Leaderless is set if all keyspaces are ap. Faults that need a leader are then refused.
	Leaderless bool
	// FinishUpgrade finishes the upgrade of the cluster, which must have an older version, shortly before one
	// of the faults. It is not a fault itself, and does not change the schedule.
	FinishUpgrade bool
	// Only selects steps of the drawn schedule, by number from 0; nil selects all. The selected
	// steps keep their times, so a fault can be left out without changing the others.
	Only     []int
	Progress func(string) // called for each fault; may be nil

	// Events are those of the operator, which then works among the faults. Its rounds and repairs prolong the schedule.
	Events []string
	Kvctl  Kvctl // for the operator
	// Reshardable and Convertible name the keyspaces whose groups, and the one whose mode, the operator may change.
	Reshardable []string
	Convertible string
	// Created is called after the operator has created one of the keyspaces again. It may be nil.
	Created func(ctx context.Context, keyspace string) error
}

// Shape determines how the sides of a partition are drawn.
type Shape string

// The shapes. With an odd number of nodes, each results in a majority and a minority.
const (
	Halves   Shape = "halves"
	Minority Shape = "minority" // of any size
	One      Shape = "one"
	Leader   Shape = "leader" // the leader of a group of the keyspaces, alone; like One if there is none
)

var shapes = []Shape{Leader, Halves, One, Minority}

// Step is one fault of the schedule.
type Step struct {
	Fault string
	Shape Shape         // of a partition; otherwise Leader or empty
	Nodes []string      // one side of the cut (the bridge first, if there is one), or the affected nodes
	Begin time.Duration // since the schedule began; later if the previous fault is not healed yet
	Hold  time.Duration // until the heal begins
}

// Limits of a slot, which is the time of one fault, including the wait before it and its heal.
const (
	minSlot   = time.Second
	shortSlot = 2 * time.Second
	longSlot  = 6 * time.Second
	// lastingSlot is the shortest slot with Config.Lasting.
	lastingSlot = 10 * time.Second
)

// Plan draws the schedule. The same seed gives the same schedule. Every fault occurs at least once;
// Plan returns Invalid if Duration is too short for that.
func (c Config) Plan(nodes []string) ([]Step, error) {
	if err := c.check(nodes); err != nil || len(c.Faults) == 0 {
		return nil, err
	}
	rng := rand.New(rand.NewPCG(uint64(c.Seed), 0x6e656d65736973))
	var steps []Step
	at, long := time.Duration(0), min(c.Outlast, c.Duration)/3*5+3*time.Second // with time for an election and for reads
	if slot := max(lastingSlot, long); c.Lasting && slot*time.Duration(len(c.Faults)) <= c.Duration {
		return c.only(c.drawLasting(rng, slot, nodes))
	}
	for _, fault := range []string{Partition, Away, Isolate, Reset, Matrix, OneWay, Bridge, Ring, Pause, Kill} {
		if at == 0 && c.Outlast > 0 && long <= c.Duration-c.MinDuration() && slices.Contains(c.Faults, fault) {
			steps, at = append(steps, draw(rng, fault, 0, long, nodes)), long
			steps[0].Hold = long * 3 / 4
		}
	}
	most := min(longSlot, (c.Duration-at-c.MinDuration())/time.Duration(len(c.Faults))+minSlot)
	least := min(shortSlot, most)
	var round []string
	for {
		if len(round) == 0 {
			round = slices.Clone(c.Faults)
			rng.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		slot := max(kindOf(round[0]).slot, least+fraction(most-least, rng.Float64()))
		if at+slot > c.Duration {
			return c.only(steps)
		}
		steps = append(steps, draw(rng, round[0], at, slot, nodes))
		round = round[1:]
		at += slot
	}
}

// drawLasting fills Duration with slots of one length, in which the faults take turns.
func (c Config) drawLasting(rng *rand.Rand, slot time.Duration, nodes []string) (steps []Step) {
	for i := range int(c.Duration / slot) {
		at := time.Duration(i) * slot
		s := draw(rng, c.Faults[i%len(c.Faults)], at, slot, nodes)
		s.Begin, s.Hold = at+fraction(slot, 0.15), fraction(slot, 0.8)
		steps = append(steps, s)
	}
	return steps
}

// only returns the steps that c.Only selects.
func (c Config) only(drawn []Step) ([]Step, error) {
	if c.Only == nil {
		return drawn, nil
	}
	steps := []Step{}
	for _, i := range slices.Compact(slices.Sorted(slices.Values(c.Only))) {
		if i < 0 || i >= len(drawn) {
			return nil, &store.Error{Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("there is no step %d: the plan has %d steps, numbered from 0", i, len(drawn))}
		}
		steps = append(steps, drawn[i])
	}
	return steps, nil
}

// MinDuration returns the shortest time in which every fault can happen once.
func (c Config) MinDuration() (need time.Duration) {
	for _, fault := range c.Faults {
		need += max(minSlot, kindOf(fault).slot)
	}
	return need
}

func (c Config) check(nodes []string) error {
	invalid := func(format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf(format, args...)}
	}
	if err := checkEvents(c.Events); err != nil {
		return err
	}
	for _, fault := range c.Faults {
		if !slices.Contains(Names, fault) {
			return unknown(fault)
		}
		if need := kindOf(fault).nodes; len(nodes) < need {
			return invalid("%s needs %d nodes, there are %d", fault, need, len(nodes))
		}
		if c.Leaderless && slices.Contains([]string{Transfer, Stall, Succession}, fault) {
			return &store.Error{
				Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("the fault %s needs a leader, and this workload has only ap keyspaces, which have none", fault),
				Try: "a workload with a cp keyspace, such as register or roaming, or other faults, such as partition or kill",
			}
		}
	}
	if slices.Contains(c.Faults, Matrix) || c.Links != "" {
		if err := c.checkLinks(nodes); err != nil {
			return err
		}
	}
	switch asked := slices.Contains(c.Faults, Upgrade); {
	case asked && c.Program == "":
		return &store.Error{Code: store.Invalid, Op: "nemesis", Msg: "the fault upgrade needs another kvnode to run the nodes with", Try: "--other-binary PATH"}
	case !asked && c.Program != "":
		return &store.Error{Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("another kvnode is given (%.80q), but only the fault upgrade uses it", c.Program), Try: "--nemesis upgrade"}
	}
	if need := c.MinDuration(); c.Duration < need {
		return &store.Error{
			Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("%v is too short for the faults %s, which need %v", c.Duration.Round(time.Millisecond), strings.Join(c.Faults, " and "), need),
			Try: "a longer --time, of which five sixths are for faults, or fewer faults",
		}
	}
	return nil
}

// checkLinks returns an error unless Links is valid and the fault matrix uses it.
func (c Config) checkLinks(nodes []string) error {
	switch {
	case c.Links == "":
		return &store.Error{Code: store.Invalid, Op: "nemesis", Msg: "the fault matrix needs a list of links to cut", Try: "--cut 'n1,n2|n3', --cut 'n1->n2; n2<->n3'"}
	case !slices.Contains(c.Faults, Matrix):
		return &store.Error{Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("links to cut are given (%.80q), but only the fault matrix uses them", c.Links), Try: "--nemesis matrix"}
	}
	_, err := parseLinks(c.Links, nodes)
	return err
}

// parseLinks returns the rules for a value of Config.Links.
func parseLinks(links string, nodes []string) (rules []link.Rule, err error) {
	if strings.Contains(links, "|") {
		return link.ParsePartition(links, nodes)
	}
	for spec := range strings.SplitSeq(links, ";") {
		if rules, err = link.WithLinks(rules, strings.TrimSpace(spec), nodes, link.Rule{Action: link.Hole}); err != nil {
			return nil, err
		}
	}
	return rules, nil
}

// draw returns a step for the slot that begins at at.
func draw(rng *rand.Rand, fault string, at, slot time.Duration, nodes []string) Step {
	k := kindOf(fault)
	s := Step{
		Fault: fault,
		Begin: at + fraction(slot, 0.1+0.15*rng.Float64()),
		Hold:  fraction(slot, 0.3+0.2*rng.Float64()),
	}
	s.Hold = max(s.Hold, fraction(k.slot, k.hold))
	few := 1 + rng.IntN(max(1, (len(nodes)-1)/2))
	switch k.on {
	case one:
		few = 1
	case theLeader:
		s.Shape, few = Leader, 1
	case leaderOrFew:
		if rng.IntN(2) == 0 {
			s.Shape, few = Leader, 1
		}
	case sides:
		s.Shape = shapes[rng.IntN(len(shapes))]
		few = map[Shape]int{Halves: len(nodes) / 2, Minority: few, One: 1, Leader: 1}[s.Shape]
	case bridgeAndHalf:
		few = (len(nodes) + 1) / 2
	case aThird:
		few = (len(nodes) + 1) / 3
	case everyNode:
		few = len(nodes)
	}
	for _, i := range rng.Perm(len(nodes))[:few] {
		s.Nodes = append(s.Nodes, nodes[i])
	}
	if k.on != bridgeAndHalf && k.on != everyNode { // there the order matters
		slices.Sort(s.Nodes)
	}
	return s
}

func fraction(d time.Duration, of float64) time.Duration { return time.Duration(float64(d) * of) }
