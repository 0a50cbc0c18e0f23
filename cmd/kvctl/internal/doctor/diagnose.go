package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
)

// The severities of a finding.
const (
	Fault   = "fault"
	Warning = "warning"
)

// The kinds of findings. Most findings have none.
const (
	LostGroup          = "lost_group"          // no node that answers has the data of the group
	UnfinishedRecovery = "unfinished_recovery" // the group was lost, and keyspace recover has not finished
)

// Diagnosis is what is wrong with a cluster. Encoded as JSON it is what kvctl doctor prints.
type Diagnosis struct {
	Name     string    `json:"name"`
	Nodes    int       `json:"nodes"`
	Groups   int       `json:"groups"`
	Healthy  bool      `json:"healthy"` // there is no fault
	Findings []Finding `json:"findings"`
	Unseen   []string  `json:"unseen"` // nodes whose metrics could not be read
	// Unchecked describes the checks that could not be made at nodes that answered.
	Unchecked []string `json:"unchecked,omitempty"`

	groupsUnknown bool // no node has told the keyspaces
}

// Finding is one thing that is wrong.
type Finding struct {
	Severity string `json:"severity"`
	Node     string `json:"node,omitempty"`
	Keyspace string `json:"keyspace,omitempty"`
	Group    string `json:"group,omitempty"`
	Kind     string `json:"kind,omitempty"`
	// Shard is the number of Group in its keyspace, as --group takes it. Findings that have a Kind have it.
	Shard *uint32 `json:"shard,omitempty"`
	What  string  `json:"what"`
	Try   string  `json:"try"`
	// Advice holds the steps that Try names. They are alternatives, and the preferred one comes first.
	Advice []advice.Step `json:"advice"`
	// CausedBy names the failed nodes that explain the finding. Each has its own finding.
	CausedBy []string `json:"caused_by,omitempty"`

	// general continues a list of subjects, if several groups or nodes can have the same finding: " are down".
	general string
	group   clusterstate.GroupName
	// remedy removes the finding, unless it is an effect. fallback is for the case that the remedy, or the removal of
	// the causes, is not possible. Together they become Try and Advice.
	remedy, fallback advice.Advice

	stage stage
	needs []need   // that the finding shows to be unmet
	cause *cause   // nil if it can explain nothing
	roots []*cause // that explain it, and that nothing explains
}

// with returns f with a remedy.
func (f Finding) with(remedy advice.Advice) Finding {
	f.remedy = remedy
	return f
}

// about returns f as a finding of a group, whose name it puts before What.
func (f Finding) about(g clusterstate.GroupName) Finding {
	f.Keyspace, f.Group, f.group = g.Keyspace, g.ID, g
	if g.ID == contract.CatalogGroup.String() {
		f.Keyspace = contract.CatalogName
	}
	f.What, f.general = g.String()+": "+f.What, ": "+cmp.Or(f.general, f.What)
	return f
}

// advise sets Try and Advice. A remedy without steps is a guess at the cause, so an effect names its causes instead.
func (f *Finding) advise() {
	a := f.remedy
	if len(f.roots) > 0 && len(a.Steps) == 0 {
		a = advice.Text("follow the advice about " + format.List(f.rootNames()))
	}
	switch {
	case a.Text == "":
		a = f.fallback
	case f.fallback.Text != "":
		a = advice.Format("%v; %v", a, f.fallback)
	}
	f.Try, f.Advice = a.Text, append([]advice.Step{}, a.Steps...) // an array in JSON, even if it is empty
}

// Count returns the number of findings of a severity.
func (d Diagnosis) Count(severity string) (n int) {
	for _, f := range d.Findings {
		if f.Severity == severity {
			n++
		}
	}
	return n
}

// FarBehind is how many writes a member that answers may lack without a finding.
const FarBehind = 1000

// Further limits beyond which there is a finding.
const (
	longUnheard = 10 * time.Second
	longStalled = 10 * time.Second
	stuckDisk   = 5 * time.Second
)

// Diagnose returns what is wrong with a cluster. Injected faults come first, and every cause precedes its effects.
func Diagnose(e Examination) Diagnosis {
	d := Diagnosis{Name: e.Name, Nodes: len(e.Nodes), Findings: []Finding{}, Unseen: []string{}, groupsUnknown: !e.KnowsKeyspaces()}
	d.injected(e)
	for i := range e.Nodes {
		d.node(e, i)
	}
	if len(e.Nodes) == 0 {
		d.add(Finding{Severity: Fault, What: "the cluster does not know its nodes yet: the first one is starting", remedy: advice.Text("wait a moment")})
	}
	d.links(e)
	d.versions(e)
	if b := e.Balancing; b.Paused && b.Planned > 0 {
		d.add(Finding{
			Severity: Warning, What: "balancing is paused, and the nodes are " + format.Count(b.Planned, "move") + " from their shares",
		}.with(advice.Kvctl("cluster", "balance", "resume").Advice()))
	}
	for _, k := range e.Keyspaces {
		if backup.IsMigration(k.Name) {
			continue // it serves no client, and is deleted if it fails
		}
		d.Groups += len(k.Groups)
		d.quota(k)
		for _, g := range k.Groups {
			d.group(e, k, g)
		}
	}
	d.explain(e)
	for i := range d.Findings {
		d.Findings[i].advise()
	}
	d.unchecked(e)
	d.Healthy = d.Count(Fault) == 0
	return d
}

func (d *Diagnosis) add(f Finding) {
	f.stage = cmp.Or(f.stage, ofService)
	d.Findings = append(d.Findings, f)
}

// unchecked lists the checks that could not be made. Nothing is known of a silent node, which its finding says.
func (d *Diagnosis) unchecked(e Examination) {
	note := func(what string, nodes []string, why string) {
		if len(nodes) > 0 {
			d.Unchecked = append(d.Unchecked, fmt.Sprintf("%s of %s (%s)", what, format.List(nodes), why))
		}
	}
	const metrics = "the load and other metrics"
	if e.InProcess {
		note(metrics, e.nodesWhere(clusterstate.Node.KnowsGroups), "nodes inside kvctl publish none")
	}
	noAdmin := e.nodesWhere(func(n clusterstate.Node) bool {
		return slices.Contains(d.Unseen, n.ID) && n.Status.GetSelf().GetAdmin() == ""
	})
	note(metrics, noAdmin, "no --admin address")
	note(metrics, without(d.Unseen, noAdmin), "the --admin address could not be read from here")
	note("the links", e.Unprobed, "the probes did not finish")
}

// sayFunc adds a finding of a node.
type sayFunc func(severity, what string, try advice.Advice)

// node adds the findings of one node.
func (d *Diagnosis) node(e Examination, i int) {
	n := e.Nodes[i]
	say := func(severity, what string, try advice.Advice) {
		d.add(Finding{Severity: severity, Node: n.ID, What: what}.with(try))
	}
	switch {
	case isRemoved(n):
		d.add(Finding{
			Severity: Warning, Node: n.ID, What: n.ID + " is not a member of the cluster, but is still listed on this machine",
			stage: ofProcess, cause: failure(n.ID, serviceOf(n.ID)), remedy: advice.RemoveDead(n.ID).Advice(),
		})
		return
	case n.State == clusterstate.Ready:
		d.reports(n)
	case n.State == clusterstate.Starting || n.State == clusterstate.NoQuorum:
		d.add(e.unreadyFinding(n))
	default:
		d.add(e.silentFinding(n))
	}
	d.circuits(e, n)
	if n.Removal != "" {
		d.removal(e, n)
	} else if n.Drained {
		say(Warning, n.ID+" is drained: it leads no group until it is restarted", e.restartAdvice(n.ID))
	}
	d.diskSpace(n)
	d.diskSpeed(n, e.Metrics[i])
	dataInMemory(n, say)
	d.shortages(n.Status.GetBalancing())
	d.stalls(e, n)
	switch {
	case n.Status == nil || e.InProcess:
	case e.Metrics[i] == nil:
		d.Unseen = append(d.Unseen, n.ID)
	default:
		d.corruption(n, e.Metrics[i])
		d.events(e, n.ID, e.Metrics[i])
		d.disconnections(e, n.ID, e.Metrics[i])
		d.restarts(e, n.ID, e.Metrics[i])
		d.staleness(e, n.ID, e.Metrics[i])
	}
}

func isRemoved(n clusterstate.Node) bool { return n.Removal == shard.Removed.String() }

// reports adds the warnings of a ready node. Except for that of its clock, they say themselves what to do.
func (d *Diagnosis) reports(n clusterstate.Node) {
	clockSeen := false
	for _, reason := range n.Reasons {
		what, try := reason.Text, reason.Try
		f := Finding{Severity: Warning, Node: n.ID, What: n.ID + " reports: " + what, general: " report: " + what, remedy: advice.Text(try)}
		if reason.Kind == problem.WrongClock {
			if clockSeen { // each of its groups measures a slightly different offset
				continue
			}
			clockSeen = true
			f.stage, f.needs = ofHardware, []need{needAll(clockOf(n.ID))}
			f.general, f.remedy = "", advice.Text("correct the clock of "+n.ID+" (NTP)")
		}
		d.add(f)
	}
}

// circuits adds a finding if a node has open circuits to other nodes.
func (d *Diagnosis) circuits(e Examination, n clusterstate.Node) {
	open := e.listed(n.Status.GetOpenCircuits())
	if len(open) == 0 {
		return
	}
	names := format.List(open)
	f := Finding{
		Severity: Warning, Node: n.ID, general: ": the circuit to " + names + " is open",
		What:   fmt.Sprintf("%s sends no calls to %s for now: the circuit is open, because too many failed", n.ID, names),
		remedy: advice.Text("wait, because it retries automatically; then check the link to " + names),
	}
	for _, peer := range open {
		f.needs = append(f.needs, needContact(n.ID, []string{peer}, 0).served([]string{peer}))
	}
	d.add(f)
}

// staleness adds a finding for each ap group of a node that has not heard from a member for long.
func (d *Diagnosis) staleness(e Examination, node string, m Metrics) {
	for _, x := range m["kv_node_ap_staleness_seconds"].GetMetric() {
		age := seconds(value(x))
		if age <= longUnheard {
			continue
		}
		members := e.group(Label(x, "group")).Members
		f := Finding{
			Severity: Warning, Node: node, needs: []need{needContact(node, members, 0)},
			What:    fmt.Sprintf("%s has not heard from all members for %s, so its data may be that old", node, format.Duration(age)),
			general: fmt.Sprintf("a member was not heard for more than %v, so reads may lack its writes", longUnheard),
			remedy:  advice.Text("check the links between the members"),
		}
		if silent := e.silentOf(members); len(silent) > 0 {
			f.remedy = advice.BringBack(silent...).Advice()
		}
		d.add(f.about(e.GroupName(Label(x, "keyspace"), Label(x, "group"))))
	}
}

// versions adds a finding if the nodes are of several releases, or if their upgrade is not finished.
func (d *Diagnosis) versions(e Examination) {
	var all []string
	for _, n := range e.Nodes {
		// A node that is down, or waits for disk space, does not tell its release.
		if v := n.Status.GetVersion(); v != "" && !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	if len(all) > 1 {
		slices.Sort(all)
		d.add(Finding{
			Severity: Warning, What: "the nodes run different releases: " + strings.Join(all, ", "),
			remedy: advice.Text("the same release on every node, when the upgrade is over"),
		})
	}
	if e.Upgrading {
		d.add(Finding{
			Severity: Warning,
			What:     fmt.Sprintf("the upgrade is not finished: the cluster has version %d, and nodes know a newer one", e.ClusterVersion),
		}.with(advice.Format("%v, once all nodes run this release and you will not need to downgrade", advice.Upgrade())))
	}
}

// removal adds the finding of a node that is being removed.
func (d *Diagnosis) removal(e Examination, n clusterstate.Node) {
	f := Finding{Severity: Warning, Node: n.ID, What: n.ID + " is being removed", remedy: advice.Text("wait; it needs the other members of its groups")}
	if n.Removal == shard.Leaving.String() {
		f.remedy.Text += fmt.Sprintf("; %v --cancel lets it stay", advice.Remove(n.ID)) // no step, because waiting is preferred
		if e.staying() == 0 {
			f.What += ", and no node stays that could take its replicas"
			f = f.with(advice.Format("%v, or %v", advice.AddNode(), advice.Kvctl("cluster", "remove", "--cancel")))
		}
	}
	d.add(f)
}
