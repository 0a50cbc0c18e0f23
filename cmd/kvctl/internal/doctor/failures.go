package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// recoverAdvice is the last resort of groups without a majority.
var recoverAdvice = advice.Format("if the nodes that do not respond are permanently lost, keep their directories, and %v, "+
	"which loses the writes that only they have; with one node left, kvctl node recover does the same", advice.RecoverCluster().IfGone())

// failure returns the cause that is the failure of a node.
func failure(node string, breaks ...part) *cause {
	return &cause{name: node, failed: node, breaks: breaks}
}

// silentFinding returns the finding of a node that did not answer.
func (e Examination) silentFinding(n clusterstate.Node) Finding {
	f := Finding{
		Severity: Fault, Node: n.ID,
		stage: ofProcess, cause: failure(n.ID, machineOf(n.ID)), fallback: n.Redundancy.AdviceIfGone(n.ID),
	}
	switch address := cmp.Or(n.GRPC, "its address"); {
	case n.State == clusterstate.Paused:
		f.What, f.general = n.ID+" is paused: its process is suspended, and has not exited", " are paused"
		f.remedy = advice.Kvctl(append([]string{"node", "resume"}, e.nodesWhere(isPaused)...)...).Advice()
		f.stage, f.fallback = ofPause, advice.Advice{}
	case n.PortClosed:
		f.What = fmt.Sprintf("%s does not respond: the connection to %s is refused, so its machine responds, but the node does not listen there", n.ID, address)
		f.remedy = advice.Format("%v; its log says why it exited", e.startAdvice(n.ID))
	case n.State == clusterstate.Unreachable && n.PID != 0:
		f.What = n.ID + " does not respond, although its process is running"
		f.remedy = advice.Format("%s; then %v", e.logOf(n.ID), e.restartAdvice(n.ID))
	case n.State == clusterstate.Unreachable:
		f.What = n.ID + " does not respond"
		f.remedy = advice.BringBack(n.ID).As("check that its machine is up and that " + address + " can be reached from here")
	case slices.Contains(n.Reasons, clusterstate.DiskFull):
		f.What = n.ID + " is down: " + clusterstate.DiskFull.Text
		f.remedy = advice.Room(n.ID).Before(advice.BringBack(n.ID)).
			As("free space there, then " + e.startAdvice(n.ID).Text + "; nothing that it acknowledged is lost")
		f.fallback = advice.Advice{}
	case n.Refusal != "":
		f.What = n.ID + " refuses to run: " + n.Refusal
		f.remedy = n.Redundancy.Advice(n.ID, advice.Format("replace it: %v", advice.RemoveDead(n.ID).Before(advice.AddNode())))
		f.fallback = advice.Format("a restart helps only after the cause is repaired: %v", e.startAdvice(n.ID))
	default:
		// One command starts them all, because it waits until a node is ready, which may need the others.
		f.What, f.general, f.remedy = n.ID+" is down", " are down", e.startAdvice(e.nodesWhere(canStart)...)
		if exit := e.Exits[n.ID]; exit != "" {
			f.What, f.general = f.What+": it exited with an error: "+exit, ""
		}
	}
	if n.Stranger != "" {
		f.What, f.general = n.ID+" does not respond: "+n.Stranger, ""
		f.remedy = advice.Format("stop the other node, then %v", e.startAdvice(n.ID))
	}
	return f
}

func isPaused(n clusterstate.Node) bool { return n.State == clusterstate.Paused }

// canStart reports whether a member is down, and nothing is known that would stop it again.
func canStart(n clusterstate.Node) bool {
	return n.State == clusterstate.Down && len(n.Reasons) == 0 && n.Refusal == "" && n.Stranger == "" && !isRemoved(n)
}

// unreadyFinding returns the finding of a node that answers, but does not serve.
func (e Examination) unreadyFinding(n clusterstate.Node) Finding {
	reasons, attached := splitAdvice(n.Reasons)
	why := firstReasons(e.Condense(reasons))
	f := Finding{Severity: Fault, Node: n.ID, What: n.ID + " responds but does not serve: " + why, cause: failure(n.ID, serviceOf(n.ID))}
	if own, ok := ownAdvice(n, attached); ok && n.State == clusterstate.Starting {
		f.stage, f.remedy = ofProcess, own
		if !n.KnowsGroups() { // its port is not open yet
			f.cause.breaks = append(f.cause.breaks, machineOf(n.ID))
		}
		return f
	}
	f.stage, f.needs, f.general = ofReadiness, e.readinessNeeds(n), " respond but do not serve: "+why
	f.remedy = advice.Text("wait a moment, then " + e.logOf(n.ID))
	silent, lacksMajority := e.silent(), e.lacksCatalogMajority(n)
	if n.State == clusterstate.NoQuorum {
		f.What, f.general = fmt.Sprintf("%s has lost its quorum (%s)", n.ID, why), " have lost their quorum"
		f.remedy = electionAdvice
		lacksMajority = lacksMajority || 2*len(silent) >= len(e.Nodes)
		if leaders, groups := e.missedLeaders(n); len(leaders) > 0 {
			f.What = fmt.Sprintf("%s is not ready: it has no contact with the leader of %s (%s)", n.ID, clusterstate.ListGroups(groups), firstNames(leaders))
			f.general = ""
		}
	}
	if lacksMajority || (n.State == clusterstate.NoQuorum && len(silent) > 0) {
		f.remedy = advice.BringBack().As("bring back the nodes that do not respond, and check the links between the others")
	}
	if lacksMajority {
		f.fallback = recoverAdvice
	}
	return f
}

// missedLeaders returns the groups in which a node knows no leader, and the nodes that lead them. It returns nothing if
// the node has lost its quorum: one of these groups has no leader, or the node is separated from its majority.
func (e Examination) missedLeaders(n clusterstate.Node) (leaders []string, groups []clusterstate.GroupName) {
	for _, r := range n.Status.GetReplicas() {
		if r.GetMode() != store.CP.String() || r.GetLeader() != "" {
			continue
		}
		leader, voters := e.leaderOf(r.GetGroup()), votersOf(r)
		reachable := slices.DeleteFunc(slices.Clone(voters), func(voter string) bool { return voter != n.ID && e.separated(n.ID, voter) })
		if leader == "" || 2*len(reachable) <= len(voters) {
			return nil, nil
		}
		leaders, groups = append(leaders, leader), append(groups, e.GroupName(r.GetKeyspace(), r.GetGroup()))
	}
	slices.Sort(leaders)
	return slices.Compact(leaders), groups
}

// electionAdvice is for members that all respond and have no leader, for no known reason.
var electionAdvice = advice.Text("wait a moment, because an election may be in progress; then check the links between the nodes for loss and delay")

// ownAdvice returns the advice of a starting node that knows why it cannot serve. attached is the advice in its reasons.
func ownAdvice(n clusterstate.Node, attached string) (_ advice.Advice, ok bool) {
	switch failures := n.Status.GetFailures(); {
	case len(failures) > 0:
		failure := protocol.FromError(failures[0])
		return advice.Advice{Text: failure.Try, Steps: advice.Of(failure)}, true
	case attached != "":
		return advice.Text(attached), true
	case slices.ContainsFunc(n.Reasons, func(p problem.Problem) bool { return p.Kind == problem.DiskFull }):
		return advice.Room(n.ID).As("free space there; nothing that it acknowledged is lost"), true
	}
	return advice.Advice{}, false
}

// readinessNeeds returns what the cp replicas of a node lack: the leader if another node is one, and otherwise a majority.
func (e Examination) readinessNeeds(n clusterstate.Node) (needs []need) {
	if cannotCommit(n) {
		needs = append(needs, needService([]string{n.ID}))
	}
	for _, r := range n.Status.GetReplicas() {
		if r.GetMode() != store.CP.String() || r.GetLeader() != "" {
			continue
		}
		if leader := e.leaderOf(r.GetGroup()); leader != "" {
			needs = append(needs, needContact(n.ID, []string{leader}, 0))
		} else {
			needs = append(needs, needMajority(n.ID, votersOf(r)))
		}
	}
	return needs
}

func votersOf(r *kvpb.ReplicaStatus) []string { return without(r.GetMembers(), r.GetNonVoters()) }

// without returns the names that are not in others.
func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// startAdvice returns how the user can start nodes that are down.
func (e Examination) startAdvice(nodes ...string) advice.Advice {
	if e.OwnProcesses || e.InProcess {
		return advice.BringBack(nodes...).As("kvctl node start " + strings.Join(nodes, " "))
	}
	return advice.BringBack(nodes...).As("start kvnode on its machine, with the --id and --data it had")
}

// restartAdvice returns how the user can restart a node that runs.
func (e Examination) restartAdvice(node string) advice.Advice {
	if e.OwnProcesses || e.InProcess {
		return advice.Restart(node)
	}
	return advice.BringBack(node).As("restart kvnode on its machine")
}

// logOf returns the advice to read the log of a node.
func (e Examination) logOf(node string) string {
	if e.OwnProcesses {
		return "kvctl cluster logs " + node
	}
	return "read the log of " + node
}

// splitAdvice returns the reasons of a node without the advice that some of them have, and the first advice.
func splitAdvice(reasons []problem.Problem) (plain []problem.Problem, first string) {
	for _, r := range reasons {
		first, r.Try = cmp.Or(first, r.Try), ""
		plain = append(plain, r)
	}
	return plain, first
}

// firstReasons joins the first few reasons of a node.
func firstReasons(reasons []string) string {
	const most = 3
	if len(reasons) <= most {
		return strings.Join(reasons, "; ")
	}
	return fmt.Sprintf("%s; and %d more", strings.Join(reasons[:most-1], "; "), len(reasons)-most+1)
}
