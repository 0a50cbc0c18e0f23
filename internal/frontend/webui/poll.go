package webui

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// state is the state of the cluster as its nodes report it.
type state struct {
	Name      string            `json:"name"`
	From      string            `json:"from,omitempty"`
	Cannot    map[string]string `json:"cannot"`
	Nodes     []nodeState       `json:"nodes"`
	Rules     []rule            `json:"rules"`
	Net       string            `json:"net"`   // the rules, as link.DescribeRules returns them
	Links     string            `json:"links"` // the rules, as describeLinks returns them
	Keyspaces []keyspaceState   `json:"keyspaces"`
	Actors    map[string]string `json:"actors,omitempty"` // see inside.Actors

	at time.Time // when the poll began
}

type nodeState struct {
	ID      string   `json:"id"`
	State   string   `json:"state"` // ready, waiting (for Reasons) or unreachable
	Reasons []string `json:"reasons,omitempty"`
	SkewMS  float64  `json:"skew_ms,omitempty"`
}

func (n nodeState) unreachable() bool { return n.State == clusterstate.Unreachable }

type rule struct {
	From    string  `json:"from"`
	To      string  `json:"to"`
	Action  string  `json:"action"`
	DelayMS float64 `json:"delay_ms,omitempty"`
	Loss    float64 `json:"loss,omitempty"`
}

type keyspaceState struct {
	ID        uint64       `json:"id"`
	Name      string       `json:"name"`
	Mode      string       `json:"mode"`
	Groups    []groupState `json:"groups"`
	Differ    int          `json:"differ"`    // ap: keys that reachable replicas hold differently
	Conflicts int          `json:"conflicts"` // ap: keys with several values
	// Partly is true if Differ and Conflicts may be too low, because not all keys or not all
	// replicas were compared.
	Partly bool `json:"partly,omitempty"`
}

type groupState struct {
	ID     string `json:"id"`
	Shard  uint32 `json:"shard"`
	Leader string `json:"leader,omitempty"`
	Term   uint64 `json:"term,omitempty"`
	// Serving lists the replicas that can serve every level of the mode. On cp these are the ready
	// replicas that follow the leader of the latest term, on ap all ready replicas.
	Serving  []string       `json:"serving"`
	Members  []string       `json:"members"` // also those that do not respond, which Replicas omits
	Replicas []replicaState `json:"replicas"`
}

type replicaState struct {
	Node     string `json:"node"`
	Role     string `json:"role"`
	Ready    bool   `json:"ready"`
	Leader   string `json:"leader,omitempty"` // according to this replica
	Term     uint64 `json:"term,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	Vector   string `json:"vector,omitempty"`
	Detail   string `json:"detail,omitempty"`
}

// previousPoll holds what poll needs from earlier polls to find changes.
type previousPoll struct {
	state     *state
	compared  map[uint64]comparison // results for ap keyspaces, by ID
	placement string                // as placementOf returns it
}

func newPreviousPoll() previousPoll {
	return previousPoll{compared: make(map[uint64]comparison)}
}

// poll asks every node for its status, publishes the state of the cluster, and logs what has
// changed since the last poll.
func (p *Page) poll(ctx context.Context) {
	nodes, at := p.cfg.Cluster.Nodes(), time.Now()
	now, faults := p.queryNodes(ctx, nodes)
	if ctx.Err() != nil {
		return
	}
	p.recordFaults(at, nodes, faults)
	now.LearnActors(&p.actors)
	s := &state{
		Name: p.cfg.Name, From: p.cfg.From, Cannot: p.cfg.Cannot, Rules: []rule{},
		Keyspaces: keyspacesOf(now, &p.actors), Actors: p.actors.Names(), at: at,
	}
	for i, n := range now.Nodes {
		s.Nodes = append(s.Nodes, nodeOf(n, faults[i]))
	}
	rules, known := p.rulesOf(nodes, faults)
	for _, r := range rules {
		s.Rules = append(s.Rules, rule{r.From, r.To, r.Action.String(), r.Delay.Seconds() * 1000, r.Loss})
	}
	s.Net, s.Links = link.DescribeRules(rules, nodes), describeLinks(rules, nodes, p.cfg.From)
	if was := p.previous.state; !known && was != nil { // without an answer the rules count as unchanged
		s.Rules, s.Net, s.Links = was.Rules, was.Net, was.Links
	}
	for i := range s.Keyspaces {
		p.compare(ctx, &s.Keyspaces[i])
	}
	s.addSilent(p.previous.state)
	if placement := placementOf(s); placement != p.previous.placement {
		p.topology.Store(nil) // fetch it again on the next use
		p.previous.placement = placement
	}
	p.reportChanges(s)
	p.previous.state = s
	p.lastState.Store(s)
	p.broker.setTopic("state", s)
}

// queryNodes asks all nodes in parallel for their status and faults. The faults of a node that does
// not answer are nil.
func (p *Page) queryNodes(ctx context.Context, nodes []string) (clusterstate.State, []*kvpb.FaultsResponse) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	statuses := make([]*kvpb.StatusResponse, len(nodes))
	faults := make([]*kvpb.FaultsResponse, len(nodes))
	clusterstate.Each(nodes, func(i int, node string) {
		if statuses[i], _ = clusterstate.Status(ctx, p.cfg.Cluster, node, statusTimeout); statuses[i] != nil {
			faults[i], _ = clusterstate.Faults(ctx, p.cfg.Cluster, node, statusTimeout)
		}
	})
	return clusterstate.New(nodes, statuses), faults
}

func nodeOf(n clusterstate.Node, f *kvpb.FaultsResponse) nodeState {
	out := nodeState{ID: n.ID, State: n.State, Reasons: openCircuits(n.Status), SkewMS: float64(f.GetSkewNs()) / 1e6}
	if n.State != clusterstate.Ready && n.State != clusterstate.Unreachable {
		out.State, out.Reasons = "waiting", append(plainReasons(protocol.ProblemsOf(n.Status)), out.Reasons...)
	}
	return out
}

// openCircuits returns, as a reason for display, the nodes to which this node currently sends no
// calls.
func openCircuits(s *kvpb.StatusResponse) []string {
	if open := s.GetOpenCircuits(); len(open) > 0 {
		return []string{"it sends no requests to " + strings.Join(open, ", ") + " for now (circuit open)"}
	}
	return nil
}

// rulesOf returns the link rules of the node that serves the page or, if there is none, of the
// first node that answered. known is false if there was no answer.
func (p *Page) rulesOf(nodes []string, faults []*kvpb.FaultsResponse) (rules []link.Rule, known bool) {
	for i, f := range faults {
		if f != nil && (p.cfg.From == "" || p.cfg.From == nodes[i]) {
			rules, _ = clusterstate.Rules(f) // ignores rules that a later release added
			return rules, true
		}
	}
	return nil, false
}

// keyspacesOf returns the keyspaces for display, cp first. It leaves out staging keyspaces, and replicas
// on nodes that do not answer.
func keyspacesOf(s clusterstate.State, actors *inside.Actors) []keyspaceState {
	keyspaces := []keyspaceState{}
	for _, k := range s.Keyspaces {
		if backup.IsStaging(k.Name) {
			continue
		}
		out := keyspaceState{ID: k.ID, Name: k.Name, Mode: k.Mode}
		for _, g := range k.Groups {
			out.Groups = append(out.Groups, groupOf(k.Mode, g, actors))
		}
		keyspaces = append(keyspaces, out)
	}
	slices.SortStableFunc(keyspaces, func(a, b keyspaceState) int { return cmp.Compare(b.Mode, a.Mode) })
	return keyspaces
}

func groupOf(mode string, g clusterstate.Group, actors *inside.Actors) groupState {
	out := groupState{ID: g.ID, Shard: g.Shard, Leader: g.Leader, Term: g.LeaderTerm, Serving: []string{}}
	for _, r := range g.Replicas {
		out.Members = append(out.Members, r.Node)
		if r.Role == clusterstate.Unreachable {
			continue
		}
		out.Replicas = append(out.Replicas, replicaState{
			Node: r.Node, Role: r.Role, Ready: r.Ready, Leader: r.Leader, Term: r.Term, Revision: r.Revision,
			Vector: actors.Expand(g.ID, r.Vector), Detail: r.Detail,
		})
		if r.Ready && (mode == store.AP.String() || g.Leader != "" && r.Leader == g.Leader && r.Term == g.LeaderTerm) {
			out.Serving = append(out.Serving, r.Node)
		}
	}
	return out
}

// addSilent adds the keyspaces of the state was whose replicas are all on nodes that no longer
// answer. No replica is known to serve them. It does nothing if was is nil.
func (s *state) addSilent(was *state) {
	if was == nil {
		return
	}
	answers := func(r replicaState) bool {
		return slices.ContainsFunc(s.Nodes, func(n nodeState) bool { return n.ID == r.Node && !n.unreachable() })
	}
	for i, k := range was.Keyspaces {
		if slices.ContainsFunc(s.Keyspaces, func(o keyspaceState) bool { return o.ID == k.ID }) ||
			slices.ContainsFunc(k.Groups, func(g groupState) bool { return slices.ContainsFunc(g.Replicas, answers) }) {
			continue
		}
		k.Groups = slices.Clone(k.Groups)
		for j := range k.Groups {
			k.Groups[j].Leader, k.Groups[j].Serving = "", []string{}
		}
		s.Keyspaces = slices.Insert(s.Keyspaces, min(i, len(s.Keyspaces)), k)
	}
}

// placementOf returns a string that lists all replicas and their nodes.
func placementOf(s *state) string {
	var all strings.Builder
	for _, k := range s.Keyspaces {
		for _, g := range k.Groups {
			for _, r := range g.Replicas {
				all.WriteString(g.ID + "@" + r.Node + " ")
			}
		}
	}
	return all.String()
}

// comparison counts the differences between the replicas of an ap keyspace at the given version
// vectors.
type comparison struct {
	vectors           string
	differ, conflicts int
	partly            bool
}

// compareKeys is the maximum number of keys that are compared in each group.
const compareKeys = 500

// compare sets Differ, the number of keys that the replicas hold differently, and Conflicts, the
// number of keys with several values. It reads the replicas again only if a version vector has
// changed or the last comparison was incomplete.
func (p *Page) compare(ctx context.Context, k *keyspaceState) {
	if k.Mode != store.AP.String() {
		return
	}
	var vectors strings.Builder
	for _, g := range k.Groups {
		for _, r := range g.Replicas {
			vectors.WriteString(r.Node + "=" + r.Vector + ";")
		}
	}
	c, known := p.previous.compared[k.ID]
	if !known || c.vectors != vectors.String() {
		c = comparison{vectors: vectors.String()}
		whole := true
		for _, g := range k.Groups {
			whole = p.compareGroup(ctx, k.ID, g, &c) && whole
		}
		if whole {
			p.previous.compared[k.ID] = c
		}
		c.partly = c.partly || !whole
	}
	k.Differ, k.Conflicts, k.Partly = c.differ, c.conflicts, c.partly
}

// compareGroup adds the differences within one group to c. It returns false if a ready replica did
// not answer.
func (p *Page) compareGroup(ctx context.Context, keyspace uint64, g groupState, c *comparison) (whole bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	held := make(map[string]map[string]string) // key → node → dots
	conflicts := make(map[string]bool)
	asked := 0
	whole = true
	for _, r := range g.Replicas {
		if !r.Ready {
			continue
		}
		dump, err := clusterstate.Call(ctx, p.cfg.Cluster, r.Node, statusTimeout, kvpb.AdminClient.Dump,
			&kvpb.DumpRequest{KeyspaceId: keyspace, Shard: g.Shard, Limit: compareKeys})
		if err != nil {
			whole = false
			continue
		}
		asked++
		c.partly = c.partly || dump.GetNext() != ""
		for _, item := range dump.GetItems() {
			if held[item.GetKey()] == nil {
				held[item.GetKey()] = make(map[string]string)
			}
			held[item.GetKey()][r.Node] = dotsOf(item)
			if len(item.GetSiblings()) > 1 {
				conflicts[item.GetKey()] = true
			}
		}
	}
	c.conflicts += len(conflicts)
	for _, by := range held {
		views := make(map[string]bool)
		for _, view := range by {
			views[view] = true
		}
		if len(views) > 1 || len(by) < asked {
			c.differ++
		}
	}
	return whole
}

// dotsOf returns the dots and fields of all siblings of an item, sorted. A dot identifies one
// write, so equal results mean equal contents.
func dotsOf(item *kvpb.Item) string {
	var dots []string
	for _, s := range item.GetSiblings() {
		dots = append(dots, s.GetDot()+"/"+s.GetField())
	}
	slices.Sort(dots)
	return strings.Join(dots, " ")
}
