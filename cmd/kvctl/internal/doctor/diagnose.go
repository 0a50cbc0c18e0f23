package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/hint"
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

	failure bool   // it says that Node has failed, which may cause other findings
	general string // What without its subject, if several groups or nodes can have the same finding
}

// with returns f with the text and the steps of an advice.
func (f Finding) with(a advice.Advice) Finding {
	f.Try, f.Advice = a.Text, a.Steps
	return f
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
	longStalled = 10 * time.Second
	stuckDisk   = 5 * time.Second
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
	slices.SortStableFunc(d.Findings, func(a, b Finding) int { return cmp.Compare(a.Severity, b.Severity) })
	d.Healthy = d.Count(Fault) == 0
	return d
}

func (d *Diagnosis) add(f Finding) {
	f.Advice = append([]advice.Step{}, f.Advice...) // an array in JSON, also if it is empty
	d.Findings = append(d.Findings, f)
}

// sayFunc adds a finding of a node.
type sayFunc func(severity, what string, try advice.Advice)

// node adds the findings of one node.
func (d *Diagnosis) node(e Examination, i int) {
	n := e.Nodes[i]
	say := func(severity, what string, try advice.Advice) {
		d.add(Finding{Severity: severity, Node: n.ID, What: what}.with(try))
	}
	if n.Removal == shard.Removed.String() {
		say(Warning, n.ID+" is not a member of the cluster, but is still listed on this machine", advice.RemoveDead(n.ID).Advice())
		return
	}
	if n.State == clusterstate.Ready {
		for _, detail := range n.Reasons {
			say(Warning, n.ID+" reports: "+detail, advice.Text("kvctl cluster status"))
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
	heal := advice.Kvctl("net", "heal").Advice()
	if f := e.Faults[i]; len(f.GetRules()) > 0 {
		say(Warning, fmt.Sprintf("links of %s are blocked or delayed by injected faults: %s in force", n.ID, format.Count(len(f.GetRules()), "rule")), heal)
	}
	if f := e.Faults[i]; f.GetSkewNs() != 0 {
		say(Warning, fmt.Sprintf("the clock of %s is set wrong by %v on purpose", n.ID, time.Duration(f.GetSkewNs())), heal)
	}
	diskSpace(n, e.Metrics[i], say)
	dataInMemory(n, say)
	d.shortages(n.Status.GetBalancing())
	stalled := d.stalls(e, n, e.Metrics[i])
	switch {
	case n.Status == nil || e.InProcess:
	case e.Metrics[i] == nil:
		d.Unseen = append(d.Unseen, n.ID)
	default:
		figures(n, e.Metrics[i], say)
		d.leaderLosses(e, n.ID, e.Metrics[i])
		d.restarts(e, n.ID, e.Metrics[i])
		d.staleness(e, n.ID, e.Metrics[i], stalled)
	}
}

// quorumAdvice is the first advice for a node that reaches no majority.
var quorumAdvice = advice.BringBack().As("bring the other nodes back, or heal the network partition; it then resumes serving automatically")

// recoverAdvice is the last resort of groups without a majority.
var recoverAdvice = advice.Format("if they are permanently lost, keep their directories, and %v, which loses the writes that only they have",
	advice.RecoverCluster().IfGone())

// failureFinding returns the finding of a node that is not ready.
func failureFinding(e Examination, n clusterstate.Node) Finding {
	f := Finding{Severity: Fault, Node: n.ID, failure: true}
	var try advice.Advice
	switch restart := e.restartAdvice(n.ID); {
	case n.State == clusterstate.NoQuorum:
		f.What = n.ID + " has lost its quorum: " + firstReasons(n.Reasons)
		try = quorumAdvice
		if silent := e.silent(); 2*len(silent) >= len(e.Nodes) || e.lacksCatalogMajority(n) {
			try = advice.Format("%v; %v", try, recoverAdvice)
			f.CausedBy, f.general = silent, "the quorum is lost"
		}
	case n.State == clusterstate.Starting:
		reasons, _ := splitAdvice(n.Reasons)
		f.What, try = n.ID+" responds but does not serve: "+firstReasons(reasons), e.startingAdvice(n)
	case n.State == clusterstate.Paused:
		f.What = n.ID + " is paused: its process is suspended, and has not exited"
		try = advice.Kvctl("node", "resume", n.ID).Advice()
	case n.State == clusterstate.Unreachable:
		f.What = n.ID + " does not respond"
		check := advice.BringBack(n.ID).As("check that its machine is up and that " + cmp.Or(n.GRPC, "its address") + " can be reached from here")
		try = advice.Format("%v; %v", check, n.Redundancy.AdviceIfGone(n.ID))
	case slices.Contains(n.Reasons, clusterstate.DiskFull):
		f.What = n.ID + " is down: " + clusterstate.DiskFull
		try = advice.Room(n.ID).Before(advice.BringBack(n.ID)).As("free space there, then " + restart.Text + "; nothing that it acknowledged is lost")
	case n.Refusal != "":
		f.What = n.ID + " refuses to run: " + n.Refusal
		replace := advice.Format("replace it: %v", advice.RemoveDead(n.ID).Before(advice.AddNode()))
		try = advice.Format("%v; a restart helps only after the cause is repaired: %v", n.Redundancy.Advice(n.ID, replace), restart)
	default:
		f.What = n.ID + " is down"
		try = advice.Format("%v; %v", restart, n.Redundancy.AdviceIfGone(n.ID))
	}
	if n.Stranger != "" {
		f.What += ": " + n.Stranger
		try = advice.Format("stop the other node, then %v", try)
	}
	return f.with(try)
}

// startingAdvice returns the advice for a node that answers, but does not serve.
func (e Examination) startingAdvice(n clusterstate.Node) advice.Advice {
	_, attached := splitAdvice(n.Reasons)
	switch failures := n.Status.GetFailures(); {
	case len(failures) > 0:
		failure := protocol.FromError(failures[0])
		return advice.Advice{Text: failure.Try, Steps: advice.Of(failure)}
	case attached != "":
		return advice.Text(attached)
	case slices.ContainsFunc(n.Reasons, func(r string) bool { return strings.Contains(r, "disk is full") }):
		// A node that waits for space says so only in this text. Its answer has no field for it.
		return advice.Room(n.ID).As("free space there; nothing that it acknowledged is lost")
	case e.lacksCatalogMajority(n):
		return advice.Format("%v; %v", quorumAdvice, recoverAdvice)
	case cannotCommit(n):
		return advice.Text("repair the link or disk that another finding names")
	case e.hasBrokenLink(n.ID):
		return advice.Text("repair its broken links, which another finding names")
	}
	return advice.Text("wait a moment; the log has more: kvctl cluster logs " + n.ID)
}

// restartAdvice returns how the user can start a node again.
func (e Examination) restartAdvice(node string) advice.Advice {
	if e.OwnProcesses || e.InProcess {
		return advice.Restart(node)
	}
	return advice.BringBack(node).As("kvnode on its machine, with the --id and --data it had")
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
		Try:  "kvctl net show, and the other findings about " + names + "; it retries automatically",
	}
	if causes := e.failed(open); len(causes) == len(open) {
		f.CausedBy = causes
	}
	d.add(f)
}

// splitAdvice returns the reasons of a node without the advice that some of them end with, and the first advice.
func splitAdvice(reasons []string) (plain []string, first string) {
	for _, r := range reasons {
		reason, try := hint.Detach(r)
		plain, first = append(plain, reason), cmp.Or(first, try)
	}
	return plain, first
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
func figures(of clusterstate.Node, m Metrics, say sayFunc) {
	node := of.ID
	if took := m.syncs(); took > slowSync {
		say(Warning, fmt.Sprintf("the disk of %s takes %s for a sync on average, and every write waits for one", node, format.Duration(took)), advice.Text("a faster disk, or one that nothing else writes to"))
	}
	if n := m.Sum("kv_node_scrub_unreadable_rows_total"); n > 0 {
		say(Fault, fmt.Sprintf("the disk of %s has lost data that was written: a scrub found %s", node, format.Count(int(n), "unreadable row")),
			of.Redundancy.Advice(node, advice.Format("replace the node: %v", advice.Remove(node).Before(advice.AddNode()))))
	}
	if n := m.Sum("kv_node_panics_total"); n > 0 {
		say(Fault, fmt.Sprintf("%s failed with a panic in %s, which is a bug", format.Count(int(n), "request"), node), advice.Format("kvctl cluster logs %s: it has the stack", node))
	}
	byRate := m.Where("kv_node_shed_total", func(x *dto.Metric) bool { return Label(x, "limit") == "rate" })
	if n := m.Sum("kv_node_shed_total") - byRate; n > 0 {
		say(Warning, fmt.Sprintf("%s rejected %s as overloaded since it started", node, format.Count(int(n), "request")), advice.Text("fewer requests at a time, or more groups and nodes"))
	}
	if byRate > 0 {
		say(Warning, fmt.Sprintf("%s rejected %s from hosts that sent more than --client-rate allows", node, format.Count(int(byRate), "request")), advice.Text("fewer requests from one host, or a higher --client-rate"))
	}
	if n := m.Sum("kv_node_write_stalls_total"); n > 0 {
		say(Warning, fmt.Sprintf("the storage of %s stopped writes %s until it had caught up", node, format.Times(int(n))), advice.Text("a faster disk, or fewer writes"))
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
			Try:  "check its disk, CPU and network: heartbeats arrive too late",
		})
	}
}

// staleness adds a finding for each ap group of a node that has not heard from a member for long. It skips the
// stalled groups, which are stale for another reason.
func (d *Diagnosis) staleness(e Examination, node string, m Metrics, stalled []string) {
	for _, x := range m["kv_node_ap_staleness_seconds"].GetMetric() {
		if age := time.Duration(value(x) * float64(time.Second)); age > longUnheard && !slices.Contains(stalled, Label(x, "group")) {
			members := e.members(Label(x, "group"))
			try := advice.BringBack(e.silentOf(members)...).As("restart the member that does not respond, or heal the link: kvctl net show")
			d.add(Finding{
				Severity: Warning, Node: node, Keyspace: Label(x, "keyspace"), Group: Label(x, "group"),
				What: fmt.Sprintf("%s has not heard from all members of %s group %s for %s, so its data may be that old", node, Label(x, "keyspace"), Label(x, "group"), format.Duration(age)),

				CausedBy: e.failed(members),
				general:  fmt.Sprintf("a member was not heard for more than %v, so reads may lack its writes", longUnheard),
			}.with(try))
		}
	}
}

// versions adds a finding if the nodes are of several releases, or if their upgrade is not finished.
func (d *Diagnosis) versions(e Examination) {
	users := slices.ContainsFunc(e.Nodes, func(n clusterstate.Node) bool { return n.Status.GetUsers() })
	for _, n := range e.Nodes {
		if users && n.Status.GetVersion() != "" && !n.Status.GetRights() {
			d.add(Finding{Severity: Fault, Node: n.ID, What: n.ID + " runs an earlier release, which does not enforce permissions", Try: "kvnode of the release that the other nodes have"})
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
		d.add(Finding{Severity: Warning, What: "the nodes run different releases: " + strings.Join(all, ", "), Try: "the same release on every node, when the upgrade is over"})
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
	f := Finding{Severity: Warning, Node: n.ID, What: n.ID + " is being removed", Try: "wait; it needs the other members of its groups"}
	if n.Removal == shard.Leaving.String() {
		f.Try += fmt.Sprintf("; %v --cancel lets it stay", advice.Remove(n.ID)) // no step, because waiting is preferred
		if e.staying() == 0 {
			f.What += ", and no node stays that could take its replicas"
			f = f.with(advice.Format("%v, or %v", advice.AddNode(), advice.Kvctl("cluster", "remove", "--cancel")))
		}
	}
	d.add(f)
}
