package webui

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Faults also come from kvctl. So the recording compares the faults in force with those that its steps cause, and
// adds steps for the difference. It does so at each poll, before each step, and before it is saved.

// observedFaults are the faults in force at one time.
type observedFaults struct {
	at         time.Time // before the nodes were asked
	nodes      []string
	rules      []link.Rule
	knowsRules bool
	skewMS     map[string]float64 // of the nodes that have responded
	stopped    []string
}

// syncRecording asks the nodes for their faults, and records those that the recording lacks.
func (p *Page) syncRecording(ctx context.Context) {
	nodes, at := p.cfg.Cluster.Nodes(), time.Now()
	faults := make([]*kvpb.FaultsResponse, len(nodes))
	clusterstate.Each(nodes, func(i int, node string) {
		if p.cfg.From == "" || p.cfg.From == node { // a node would have to wait for those behind a partition
			faults[i], _ = clusterstate.Faults(ctx, p.cfg.Cluster, node, statusTimeout)
		}
	})
	p.recordFaults(at, nodes, faults)
}

// recordFaults is like syncRecording, with the responses to requests that were sent after at.
func (p *Page) recordFaults(at time.Time, nodes []string, faults []*kvpb.FaultsResponse) {
	o := observedFaults{at: at, nodes: nodes, skewMS: map[string]float64{}}
	o.rules, o.knowsRules = p.rulesOf(nodes, faults)
	for i, node := range nodes {
		if faults[i] != nil {
			o.skewMS[node] = float64(faults[i].GetSkewNs()) / 1e6
		} else if p.isStopped(node) {
			o.stopped = append(o.stopped, node)
		}
	}
	if p.recording.Load().addFaults(p.lastState.Load(), o) {
		p.updateRecording(func(*recording) {})
	}
}

// isStopped reports whether a node is known to be stopped, and not only slow or partitioned.
func (p *Page) isStopped(node string) bool {
	if p.cfg.Breaker == nil {
		return false
	}
	_, err := p.cfg.Cluster.Admin(node)
	return err != nil
}

// beginChange suspends the comparison of a node, or of the links if node is empty, while the page changes them. The
// caller records its change, and then calls end.
func (p *Page) beginChange(ctx context.Context, node string) (end func()) {
	p.syncRecording(ctx)
	r := p.recording.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changing[node]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.changing[node]--
		r.compared = time.Now()
	}
}

// addFaults adds the steps that lead to the observed faults, and reports whether there were any.
func (r *recording) addFaults(before *state, o observedFaults) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.at.Before(r.compared) {
		return false
	}
	steps, earliest := len(r.steps), r.compared
	r.compared = o.at
	if o.knowsRules && r.changing[""] == 0 && !slices.Equal(r.rules, o.rules) {
		for _, s := range linkSteps(r.rules, o.rules, o.nodes) {
			r.addAction(before, o.at, s.function+" "+s.links, s.function, append(yamlMap{{"links", s.links}}, s.arguments...))
		}
		r.rules = o.rules
	}
	for _, node := range o.nodes {
		if r.changing[node] > 0 {
			continue
		}
		skew, responds := o.skewMS[node]
		if killed := r.undo[node] == "restart"; killed && responds {
			r.addNodeStep(before, o.at, nodeRequest{Do: "restart", Node: node})
		} else if !killed && slices.Contains(o.stopped, node) {
			r.addNodeStep(before, o.at, nodeRequest{Do: "kill", Node: node})
		}
		if responds && skew != r.skewMS[node] {
			r.addNodeStep(before, o.at, nodeRequest{Do: "skew", Node: node, SkewMS: skew})
		}
	}
	if len(r.steps) == steps {
		return false
	}
	r.ended = earliest // the faults may be that old, so the next step gives them as much time
	return true
}

// linkStep is a call of an experiment's function for links.
type linkStep struct {
	function, links string
	arguments       yamlMap // further ones
}

// linkSteps returns the steps that replace one set of rules by another. New faults come first, so that no message
// passes between two partitions. Only heal removes a fault, and it removes all faults of a link.
func linkSteps(was, now []link.Rule, nodes []string) []linkStep {
	var add, heal, restore stepGroups
	for _, from := range nodes {
		for _, to := range nodes {
			old, wanted := faultsOfLink(was, from, to), faultsOfLink(now, from, to)
			target := &add
			if slices.ContainsFunc(sortedKeys(old), func(function string) bool { return wanted[function] == nil }) {
				heal.add("heal", nil, from, to)
				old, target = nil, &restore
			}
			for _, function := range sortedKeys(wanted) {
				if old[function] == nil || !slices.Equal(old[function], wanted[function]) {
					target.add(function, wanted[function], from, to)
				}
			}
		}
	}
	return slices.Concat(add.steps(), heal.steps(), restore.steps())
}

// faultsOfLink returns the functions that cause the faults of a link, with their arguments.
func faultsOfLink(rules []link.Rule, from, to string) map[string]yamlMap {
	var table link.Rules
	_ = table.Set(rules) // a node has accepted them
	v, _ := table.Check(from, to, 0)
	faults := map[string]yamlMap{}
	if v.Action != link.Pass {
		faults["cut"] = yamlMap{}
	}
	if v.Delay > 0 || v.Jitter > 0 {
		faults["delay"] = yamlMap{{"by", v.Delay.String()}, {"jitter", v.Jitter.String()}}
	}
	if v.Loss > 0 {
		faults["drop"] = yamlMap{{"percent", float32(100 * v.Loss)}}
	}
	if v.Bandwidth > 0 {
		faults["narrow"] = yamlMap{{"rate", v.Bandwidth}}
	}
	return faults
}

// stepGroups collects the links that get the same call.
type stepGroups []stepGroup

type stepGroup struct {
	linkStep
	receivers map[string][]string // by sender
}

func (gs *stepGroups) add(function string, arguments yamlMap, from, to string) {
	i := slices.IndexFunc(*gs, func(g stepGroup) bool { return g.function == function && slices.Equal(g.arguments, arguments) })
	if i < 0 {
		i, *gs = len(*gs), append(*gs, stepGroup{linkStep{function: function, arguments: arguments}, map[string][]string{}})
	}
	receivers := (*gs)[i].receivers
	receivers[from] = append(receivers[from], to)
}

// steps returns a step for each call and each set of senders that have the same receivers.
func (gs *stepGroups) steps() (steps []linkStep) {
	for _, g := range *gs {
		senders := map[string][]string{}
		for _, from := range sortedKeys(g.receivers) {
			to := strings.Join(g.receivers[from], ",")
			senders[to] = append(senders[to], from)
		}
		for _, to := range sortedKeys(senders) {
			g.links = strings.Join(senders[to], ",") + "->" + to
			steps = append(steps, g.linkStep)
		}
	}
	return steps
}
