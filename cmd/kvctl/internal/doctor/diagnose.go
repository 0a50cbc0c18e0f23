package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/hint"
)

// The severities of a finding.
const (
	Fault   = "fault"
	Warning = "warning"
)

// Diagnosis is what is wrong with a cluster. Encoded as JSON it is what kvctl doctor prints.
type Diagnosis struct {
	Name     string    `json:"name"`
	Nodes    int       `json:"nodes"`
	Groups   int       `json:"groups"`
	Healthy  bool      `json:"healthy"` // there is no fault
	Findings []Finding `json:"findings"`
	Unseen   []string  `json:"unseen"` // nodes whose metrics could not be read
}

// Finding is one thing that is wrong.
type Finding struct {
	Severity string `json:"severity"`
	Node     string `json:"node,omitempty"`
	Keyspace string `json:"keyspace,omitempty"`
	Group    string `json:"group,omitempty"`
	What     string `json:"what"`
	Try      string `json:"try"`
	// CausedBy names the failed nodes that explain the finding. Each has its own finding.
	CausedBy []string `json:"caused_by,omitempty"`

	failure bool   // it says that Node has failed, which may cause other findings
	general string // What without its subject, if several groups or nodes can have the same finding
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
	slowSync    = 50 * time.Millisecond // on average: every write waits for one
	longUnheard = 10 * time.Second
	manyLosses  = 10 // of leaders, in an hour
)

// Diagnose returns what is wrong with a cluster, faults first.
func Diagnose(e Examination) Diagnosis {
	d := Diagnosis{Name: e.Name, Nodes: len(e.Nodes), Findings: []Finding{}, Unseen: []string{}}
	for i := range e.Nodes {
		d.node(e, i)
	}
	if len(e.Nodes) == 0 {
		d.add(Finding{Severity: Fault, What: "the cluster does not know its nodes yet: the first one is starting", Try: "wait a moment"})
	}
	d.links(e)
	d.versions(e)
	if b := e.Balancing; b.Paused && b.Planned > 0 {
		d.add(Finding{
			Severity: Warning, Try: "kvctl cluster balance resume",
			What: "balancing is paused, and the nodes are " + format.Count(b.Planned, "move") + " from their shares",
		})
	}
	for _, k := range e.Keyspaces {
		d.Groups += len(k.Groups)
		for _, g := range k.Groups {
			d.group(e, k, g)
		}
	}
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return cmp.Compare(a.Severity, b.Severity) })
	d.Healthy = d.Count(Fault) == 0
	return d
}

func (d *Diagnosis) add(f Finding) { d.Findings = append(d.Findings, f) }

// node adds the findings of one node.
func (d *Diagnosis) node(e Examination, i int) {
	n := e.Nodes[i]
	say := func(severity, what, try string) { d.add(Finding{Severity: severity, Node: n.ID, What: what, Try: try}) }
	if n.Removal == shard.Removed.String() {
		say(Warning, n.ID+" is no member of the cluster, but is still listed on this machine", "kvctl cluster remove "+n.ID+" --dead")
		return
	}
	if n.State == clusterstate.Ready {
		for _, detail := range n.Reasons {
			say(Warning, n.ID+" reports: "+detail, "kvctl cluster status")
		}
	} else {
		d.add(failureFinding(e, n))
	}
	d.circuits(e, n)
	if n.Removal != "" {
		d.removal(e, n)
	} else if n.Drained {
		say(Warning, n.ID+" is drained: it leads no group until it is restarted", e.restartAdvice(n.ID))
	}
	if f := e.Faults[i]; len(f.GetRules()) > 0 {
		say(Warning, fmt.Sprintf("links of %s are cut or slowed on purpose: %s in force", n.ID, format.Count(len(f.GetRules()), "rule")), "kvctl net heal")
	}
	if f := e.Faults[i]; f.GetSkewNs() != 0 {
		say(Warning, fmt.Sprintf("the clock of %s is set wrong by %v on purpose", n.ID, time.Duration(f.GetSkewNs())), "kvctl net heal")
	}
	diskSpace(n, e.Metrics[i], say)
	d.shortages(n.Status.GetBalancing())
	switch {
	case n.Status == nil || e.InProcess:
	case e.Metrics[i] == nil:
		d.Unseen = append(d.Unseen, n.ID)
	default:
		figures(n, e.Metrics[i], say)
		d.leaderLosses(e, n.ID, e.Metrics[i])
		d.staleness(e, n.ID, e.Metrics[i])
	}
}

// recoverAdvice is the last resort of groups without a majority.
const recoverAdvice = "if they are gone for good, keep their directories, and kvctl cluster recover, which loses the writes that only they have"

// failureFinding returns the finding of a node that is not ready.
func failureFinding(e Examination, n clusterstate.Node) Finding {
	f := Finding{Severity: Fault, Node: n.ID, failure: true}
	switch {
	case n.State == clusterstate.NoQuorum:
		f.What = n.ID + " has lost its quorum: " + firstReasons(n.Reasons)
		f.Try = "bring the other nodes back, or heal the cut between them; it serves again by itself"
		if silent := e.silent(); 2*len(silent) >= len(e.Nodes) {
			f.Try += "; " + recoverAdvice
			f.CausedBy, f.general = silent, "the quorum is lost"
		}
	case n.State == clusterstate.Starting:
		try := "wait a moment; the log has more: kvctl cluster logs " + n.ID
		if e.hasBrokenLink(n.ID) {
			try = "repair its broken links, which another finding names"
		}
		// A node that waits for space says so only in this text. Its answer has no field for it.
		if slices.ContainsFunc(n.Reasons, func(r string) bool { return strings.Contains(r, "disk is full") }) {
			try = "free space there; nothing that it acknowledged is lost"
		}
		reasons, advice := splitAdvice(n.Reasons)
		f.What = n.ID + " answers but does not serve: " + firstReasons(reasons)
		f.Try = cmp.Or(advice, try)
	case n.State == clusterstate.Paused:
		f.What = n.ID + " is paused: its process was stopped, and has not ended"
		f.Try = "kvctl node resume " + n.ID
	case n.State == clusterstate.Unreachable:
		f.What = n.ID + " does not answer"
		f.Try = "check that its machine is up and that " + cmp.Or(n.GRPC, "its address") +
			" can be reached from here; " + n.Redundancy.AdviceIfGone(n.ID)
	case slices.Contains(n.Reasons, clusterstate.DiskFull):
		f.What = n.ID + " is down: " + clusterstate.DiskFull
		f.Try = "free space there, then " + e.restartAdvice(n.ID) + "; nothing that it acknowledged is lost"
	case n.Refusal != "":
		f.What = n.ID + " refuses to run: " + n.Refusal
		f.Try = n.Redundancy.Advice(n.ID, "replace it: kvctl cluster remove "+n.ID+" --dead, then kvctl cluster add") +
			"; a restart helps only after the cause is repaired: " + e.restartAdvice(n.ID)
	default:
		f.What = n.ID + " is down"
		f.Try = e.restartAdvice(n.ID) + "; " + n.Redundancy.AdviceIfGone(n.ID)
	}
	if n.Stranger != "" {
		f.What += ": " + n.Stranger
		f.Try = "stop the other node, then " + f.Try
	}
	return f
}

// restartAdvice returns how the user can start a node again.
func (e Examination) restartAdvice(node string) string {
	if e.OwnProcesses || e.InProcess {
		return "kvctl node restart " + node
	}
	return "kvnode on its machine, with the --id and --data it had"
}

// circuits adds a finding if a node has open circuits to other nodes.
func (d *Diagnosis) circuits(e Examination, n clusterstate.Node) {
	open := e.listed(n.Status.GetOpenCircuits())
	if len(open) == 0 {
		return
	}
	names := format.List(open)
	f := Finding{
		Severity: Warning, Node: n.ID, general: "the circuit to " + names + " is open",
		What: fmt.Sprintf("%s sends no calls to %s for now: the circuit is open, because too many failed", n.ID, names),
		Try:  "kvctl net show, and the other findings about " + names + "; it tries again by itself",
	}
	if causes := e.failed(open); len(causes) == len(open) {
		f.CausedBy = causes
	}
	d.add(f)
}

// splitAdvice returns the reasons of a node without the advice that some of them end with, and the first advice.
func splitAdvice(reasons []string) (plain []string, advice string) {
	for _, r := range reasons {
		reason, try := hint.Detach(r)
		plain, advice = append(plain, reason), cmp.Or(advice, try)
	}
	return plain, advice
}

// firstReasons joins the first few reasons of a node, which may have one for each of its groups.
func firstReasons(reasons []string) string {
	const most = 3
	if len(reasons) <= most {
		return strings.Join(reasons, "; ")
	}
	return fmt.Sprintf("%s; and %d more", strings.Join(reasons[:most-1], "; "), len(reasons)-most+1)
}

// figures calls say with the findings that the metrics of a node show.
func figures(of clusterstate.Node, m Metrics, say func(severity, what, try string)) {
	node := of.ID
	if took := m.syncs(); took > slowSync {
		say(Warning, fmt.Sprintf("the disk of %s takes %s for a sync on average, and every write waits for one", node, format.Duration(took)), "a faster disk, or one that nothing else writes to")
	}
	if n := m.Sum("kv_node_scrub_unreadable_rows_total"); n > 0 {
		say(Fault, fmt.Sprintf("the disk of %s has lost data that was written: a scrub found %s", node, format.Count(int(n), "unreadable row")),
			of.Redundancy.Advice(node, "replace the node: kvctl cluster remove "+node+", then kvctl cluster add"))
	}
	if n := m.Sum("kv_node_panics_total"); n > 0 {
		say(Fault, fmt.Sprintf("%s failed with a panic in %s, which is a bug", format.Count(int(n), "request"), node), "kvctl cluster logs "+node+": it has the stack")
	}
	byRate := m.Where("kv_node_shed_total", func(x *dto.Metric) bool { return Label(x, "limit") == "rate" })
	if n := m.Sum("kv_node_shed_total") - byRate; n > 0 {
		say(Warning, fmt.Sprintf("%s refused %s as overloaded since it started", node, format.Count(int(n), "request")), "fewer requests at a time, or more groups and nodes")
	}
	if byRate > 0 {
		say(Warning, fmt.Sprintf("%s refused %s of hosts that sent more than --client-rate allows", node, format.Count(int(byRate), "request")), "fewer requests from one host, or a higher --client-rate")
	}
	if n := m.Sum("kv_node_write_stalls_total"); n > 0 {
		say(Warning, fmt.Sprintf("the storage of %s stopped writes %s until it had caught up", node, format.Times(int(n))), "a faster disk, or fewer writes")
	}
}

// leaderLosses adds a finding if a node has often lost a leader. A dead node causes one loss for each
// group that it led.
func (d *Diagnosis) leaderLosses(e Examination, node string, m Metrics) {
	up := time.Since(time.Unix(int64(m.Sum("process_start_time_seconds")), 0))
	if n := m.Sum("kv_node_raft_leader_losses_total"); n > manyLosses*max(1, up.Hours()) && m["process_start_time_seconds"] != nil {
		d.add(Finding{
			Severity: Warning, Node: node, CausedBy: e.silent(), general: "contact with a leader was lost many times",
			What: fmt.Sprintf("%s lost contact with a leader %s in %v", node, format.Times(int(n)), up.Round(time.Minute)),
			Try:  "check its disk, its processor and its links: heartbeats arrive too late",
		})
	}
}

// staleness adds a finding for each ap group of a node that has not heard from a member for long.
func (d *Diagnosis) staleness(e Examination, node string, m Metrics) {
	for _, x := range m["kv_node_ap_staleness_seconds"].GetMetric() {
		if age := time.Duration(value(x) * float64(time.Second)); age > longUnheard {
			d.add(Finding{
				Severity: Warning, Node: node, Keyspace: Label(x, "keyspace"), Group: Label(x, "group"),
				What: fmt.Sprintf("%s has not heard from all members of %s group %s for %s, so its data may be that old", node, Label(x, "keyspace"), Label(x, "group"), format.Duration(age)),
				Try:  "restart the member that does not answer, or heal the link: kvctl net show",

				CausedBy: e.failed(e.members(Label(x, "group"))),
				general:  fmt.Sprintf("a member was not heard for more than %v, so reads may lack its writes", longUnheard),
			})
		}
	}
}

// versions adds a finding if the nodes are of several releases, or if their upgrade is not finished.
func (d *Diagnosis) versions(e Examination) {
	users := slices.ContainsFunc(e.Nodes, func(n clusterstate.Node) bool { return n.Status.GetUsers() })
	for _, n := range e.Nodes {
		if users && n.Status.GetVersion() != "" && !n.Status.GetRights() {
			d.add(Finding{Severity: Fault, Node: n.ID, What: n.ID + " is of an earlier release, which does not check the rights of users", Try: "kvnode of the release that the other nodes have"})
		}
	}
	var all []string
	for _, n := range e.Nodes {
		// A node that is down, or waits for disk space, does not tell its release.
		if v := n.Status.GetVersion(); v != "" && !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	if len(all) > 1 {
		slices.Sort(all)
		d.add(Finding{Severity: Warning, What: "the nodes are of different releases: " + strings.Join(all, ", "), Try: "the same release on every node, when the upgrade is over"})
	}
	if e.Upgrading {
		d.add(Finding{
			Severity: Warning,
			What:     fmt.Sprintf("the upgrade is not finished: the cluster has version %d, and nodes know a newer one", e.ClusterVersion),
			Try:      "kvctl cluster upgrade, once all nodes run this release and none has to go back",
		})
	}
}

// removal adds the finding of a node that is being removed.
func (d *Diagnosis) removal(e Examination, n clusterstate.Node) {
	f := Finding{Severity: Warning, Node: n.ID, What: n.ID + " is being removed", Try: "wait; it needs the other members of its groups"}
	if n.Removal == shard.Leaving.String() {
		f.Try += "; kvctl cluster remove " + n.ID + " --cancel lets it stay"
		if e.staying() == 0 {
			f.What += ", and no node stays that could take its replicas"
			f.Try = "kvctl cluster add, or kvctl cluster remove --cancel"
		}
	}
	d.add(f)
}
