package top

import (
	"cmp"
	"slices"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Frame is the state of a cluster, with its load since the previous Sight. Encoded as JSON it is
// what kvctl top prints.
type Frame struct {
	Name       string                  `json:"name"`
	At         time.Time               `json:"at"`
	IntervalMS float64                 `json:"interval_ms"` // length of the interval for which rates are given; 0 in the first frame
	Nodes      []nodeLoad              `json:"nodes"`
	Groups     []groupLoad             `json:"groups"`
	Links      []clusterstate.LinkRule `json:"links"` // rules in force, as the nodes have them
	Findings   []doctor.Finding        `json:"findings"`
	Unseen     []string                `json:"unseen"` // nodes whose metrics could not be read

	rules []link.Rule // the same as Links
}

type nodeLoad struct {
	ID      string   `json:"id"`
	State   string   `json:"state"`
	Reasons []string `json:"reasons,omitempty"` // why it is not ready, or warnings of a ready node
	Drained bool     `json:"drained,omitempty"`
	Groups  int      `json:"groups"`
	Leads   int      `json:"leads"` // of those
	Work    *work    `json:"work,omitempty"`

	lag         uint64 // of its replicas, all together
	knowsGroups bool   // otherwise Groups and Leads are not known
}

type groupLoad struct {
	Keyspace     string        `json:"keyspace"`
	Mode         string        `json:"mode"`
	ID           string        `json:"group"`
	Leader       string        `json:"leader,omitempty"`
	Term         uint64        `json:"term,omitempty"`
	Commit       uint64        `json:"commit,omitempty"` // cp: as its leader's metrics say
	ChangesPerS  float64       `json:"changes_per_s"`
	Replicas     []replicaLoad `json:"replicas"`
	revisionSeen uint64
}

type replicaLoad struct {
	Node  string `json:"node"`
	Role  string `json:"role"`
	Ready bool   `json:"ready"`
	// Applied is the last log entry in the replica's state or, on ap, the writes it has.
	Applied uint64 `json:"applied"`
	// Lag is how many entries the state is behind the group's last commit or, on ap, how many
	// writes of others the replica has not confirmed. It is absent if it is not known.
	Lag *uint64 `json:"lag,omitempty"`
	// HeardMS is the time since the replica heard from its leader or, on ap, all members.
	HeardMS *float64 `json:"heard_ms,omitempty"`
	Lags    bool     `json:"lags"` // it is not ready, far behind, or out of contact
}

// contactLimit is how long a follower may be without a message from its leader before it is shown
// as lagging: by then an election has begun.
const contactLimit = time.Second

// Compare returns the frame for now, with rates since before. In the first frame, before is the
// zero Sight.
func Compare(before, now Sight) Frame {
	d := doctor.Diagnose(now.Examination)
	f := Frame{Name: now.Name, At: now.At.UTC().Round(time.Millisecond), Nodes: []nodeLoad{}, Groups: []groupLoad{}, Findings: d.Findings, Unseen: d.Unseen}
	var took time.Duration
	if !before.At.IsZero() {
		took = now.At.Sub(before.At)
		f.IntervalMS = format.Milliseconds(took)
	}
	for _, k := range now.Keyspaces {
		for _, g := range k.Groups {
			f.Groups = append(f.Groups, now.group(k, g))
		}
	}
	f.addChanges(before, took)
	for i, n := range now.Nodes {
		l := nodeLoad{ID: n.ID, State: n.State, Reasons: problem.Sentences(n.Reasons), Drained: n.Drained, Groups: n.Groups, knowsGroups: n.KnowsGroups()}
		if was, m := before.measured(n.ID, n.PID), now.Metrics[i]; was != nil && m != nil && took > 0 {
			l.Work = workSince(was, m, took)
		}
		f.Nodes = append(f.Nodes, l)
	}
	f.sumByNode()
	for _, faults := range now.Faults {
		rules, _ := clusterstate.Rules(faults) // unknown ones are of a later release, and counted in the findings
		for _, r := range rules {
			if !slices.Contains(f.rules, r) {
				f.rules = append(f.rules, r)
			}
		}
	}
	f.Links = clusterstate.LinkRules(f.rules)
	return f
}

// measured returns the metrics of a node, or nil if another process runs it.
func (l Sight) measured(node string, pid int) doctor.Metrics {
	for i, n := range l.Nodes {
		if n.ID == node && n.PID == pid {
			return l.Metrics[i]
		}
	}
	return nil
}

// group returns the load of a group, without its rates.
func (l Sight) group(k clusterstate.Keyspace, g clusterstate.Group) groupLoad {
	out := groupLoad{Keyspace: k.Name, Mode: k.Mode, ID: g.ID, Leader: g.Leader, Term: g.Term, Replicas: []replicaLoad{}}
	out.Commit = uint64(l.metricsOf(g.Leader).Group("kv_node_raft_commit_index", g.ID))
	for _, r := range g.Replicas {
		out.revisionSeen = max(out.revisionSeen, r.Revision)
		out.Replicas = append(out.Replicas, l.replica(k.Mode, g.ID, r))
	}
	last := out.Commit
	for _, r := range out.Replicas {
		last = max(last, r.Applied)
	}
	for i := range out.Replicas {
		r := &out.Replicas[i]
		if k.Mode == store.CP.String() && r.Role != clusterstate.Unreachable {
			r.Lag = new(last - r.Applied)
		}
		r.Lags = r.Role == clusterstate.Unreachable || !r.Ready || r.Lag != nil && *r.Lag > doctor.FarBehind ||
			k.Mode == store.CP.String() && r.HeardMS != nil && *r.HeardMS > format.Milliseconds(contactLimit)
	}
	return out
}

func (l Sight) replica(mode, group string, r clusterstate.Replica) replicaLoad {
	out := replicaLoad{Node: r.Node, Role: r.Role, Ready: r.Ready, Applied: r.Applied}
	m, heard := l.metricsOf(r.Node), "kv_node_raft_last_contact_seconds"
	if mode == store.AP.String() {
		out.Applied, out.Lag, heard = r.Revision, &r.Behind, "kv_node_ap_staleness_seconds"
	} else if applied := m.Group("kv_node_raft_applied_index", group); applied > 0 {
		out.Applied = uint64(applied) // read with the commit index, and so later than the status
	}
	if m.HasGroup(heard, group) {
		out.HeardMS = new(format.Milliseconds(seconds(m.Group(heard, group))))
	}
	return out
}

// metricsOf returns the metrics of a node, or nil.
func (l Sight) metricsOf(node string) doctor.Metrics {
	for i, n := range l.Nodes {
		if n.ID == node {
			return l.Metrics[i]
		}
	}
	return nil
}

// addChanges sets how many changes a second each group had since the sight before.
func (f *Frame) addChanges(before Sight, took time.Duration) {
	if took <= 0 {
		return
	}
	for _, k := range before.Keyspaces {
		for _, was := range k.Groups {
			i := slices.IndexFunc(f.Groups, func(g groupLoad) bool { return g.ID == was.ID })
			if i < 0 {
				continue
			}
			revision := uint64(0)
			for _, r := range was.Replicas {
				revision = max(revision, r.Revision)
			}
			// The revision is lower after a restore, or if the replica with the highest does not answer.
			if seen := f.Groups[i].revisionSeen; revision > 0 && seen > revision {
				f.Groups[i].ChangesPerS = perSecond(float64(seen-revision), took)
			}
		}
	}
}

// sumByNode counts the groups that each node leads, and adds up the lag of its replicas.
func (f *Frame) sumByNode() {
	for i := range f.Nodes {
		n := &f.Nodes[i]
		for _, g := range f.Groups {
			if g.Leader == n.ID {
				n.Leads++
			}
			for _, r := range g.Replicas {
				if r.Node == n.ID && r.Lag != nil {
					n.lag += *r.Lag
				}
			}
		}
	}
}

// Sort sorts nodes and groups by one of Orders. Equal ones stay in the order of their names.
func (f *Frame) Sort(order string) {
	switch order {
	case ByLoad:
		slices.SortStableFunc(f.Nodes, func(a, b nodeLoad) int { return cmp.Compare(b.Work.sum(), a.Work.sum()) })
		slices.SortStableFunc(f.Groups, func(a, b groupLoad) int { return cmp.Compare(b.ChangesPerS, a.ChangesPerS) })
	case ByLag:
		slices.SortStableFunc(f.Nodes, func(a, b nodeLoad) int { return cmp.Compare(b.lag, a.lag) })
		slices.SortStableFunc(f.Groups, func(a, b groupLoad) int { return cmp.Compare(b.lag(), a.lag()) })
	}
}

// lag returns the lag of the replica that is furthest behind.
func (g groupLoad) lag() (most uint64) {
	for _, r := range g.Replicas {
		if r.Lag != nil {
			most = max(most, *r.Lag)
		}
	}
	return most
}
