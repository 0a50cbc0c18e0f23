// Package clusterstate shows the state of a cluster as its nodes report it: which nodes can
// be reached and are ready, who leads each group, and how far each replica has come.
//
//	s := clusterstate.Ask(ctx, cluster, cluster.Nodes(), time.Second)
//	orders, ok := s.Keyspace("orders")
//	fmt.Println(ok, orders.Leaders())
package clusterstate

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// State is a cluster at one moment. Encoded as JSON it is what kvctl cluster status prints.
type State struct {
	Name      string     `json:"name"` // of the cluster, for the caller to fill in
	Nodes     []Node     `json:"nodes"`
	Keyspaces []Keyspace `json:"keyspaces"` // by name, without the catalog
	// Upgrading is set if a node that answers knows a newer cluster version than it uses.
	Upgrading bool `json:"upgrading,omitempty"`
	// ClusterVersion is the highest cluster version that a node uses. It is 0 if none has answered.
	ClusterVersion clusterversion.Version `json:"cluster_version,omitempty"`
	// Balancing is as the catalog's leader reports it. It is zero if there is nothing to do, or no such report.
	Balancing Balancing `json:"balancing,omitzero"`
}

// Balancing is the progress of spreading the replicas over the nodes.
type Balancing struct {
	Paused   bool   `json:"paused"`
	Running  int    `json:"running"`             // moves in progress, also those of removals and repairs
	Planned  int    `json:"planned"`             // moves that have not begun
	WaitsFor string `json:"waits_for,omitempty"` // why no move may begin now
}

// States of a node.
const (
	Ready       = "ready"
	Starting    = "starting"    // it answers and does not serve yet
	NoQuorum    = "no quorum"   // it was ready, and a cp group of it has no leader now
	Unreachable = "unreachable" // it did not answer; also the role of a replica there

	// States of a node that does not answer. Only a caller that knows the node's process can set
	// them.
	Paused = "paused"
	Down   = "down"
)

// DiskFull is the reason of a node that is down because it could not write.
var DiskFull = problem.Problem{Kind: problem.DiskFull, Text: "its disk is full"}

// LittleDisk is the free share of a disk below which kvctl warns.
const LittleDisk = 0.10

// Node is one node. A caller that knows the node's process may set a more precise State.
type Node struct {
	ID      string `json:"id"`
	State   string `json:"state"`
	PID     int    `json:"pid"`
	GRPC    string `json:"grpc"`
	HTTP    string `json:"http"`
	Gossip  string `json:"gossip"`
	Zone    string `json:"zone"`
	Groups  int    `json:"groups"`            // of which it has a replica
	Drained bool   `json:"drained,omitempty"` // it leads no group until it restarts
	Removal string `json:"removal,omitempty"` // "leaving" or "dead" during its removal, then "removed"; see AddPlacement

	// Page and API are URLs, and Redis is HOST:PORT. Only a caller that knows the node's process can set them.
	Page  string `json:"page,omitempty"`
	API   string `json:"api,omitempty"`
	Redis string `json:"redis,omitempty"`

	// Stranger says which other node has its address. It is empty if none has.
	Stranger string `json:"stranger,omitempty"`

	// PortClosed is set if the connection to its address was refused, so its machine responds.
	PortClosed bool `json:"-"`

	// Refusal is the error with which its process has ended, if another start would end in the same way.
	Refusal string `json:"refusal,omitempty"`
	// Redundancy says whether the other nodes have its data. See AddPlacement.
	Redundancy protocol.Redundancy `json:"-"`

	Reasons []problem.Problem    `json:"-"` // why it is not ready, or warnings of a ready node
	Status  *kvpb.StatusResponse `json:"-"` // nil if it did not answer
}

// KnowsGroups reports whether the node has listed its groups. It has not if it answered only over HTTP.
func (n Node) KnowsGroups() bool { return n.Status.GetVersion() != "" }

// Keyspace is a keyspace of which at least one node that answers has a replica, or which has a lost group.
type Keyspace struct {
	ID     uint64  `json:"-"`
	Name   string  `json:"name"`
	Mode   string  `json:"mode"`
	Groups []Group `json:"groups"` // by shard

	Replicas int    `json:"-"` // that each group should have; 0 without AddPlacement
	Quota    uint64 `json:"-"` // in bytes, as the node with the newest catalog knows it; 0 if there is none

	catalog uint64 // the revision that Quota is from
	shards  uint32 // the number of its groups, including those that no node reports; 0 without AddPlacement
}

// Group is one group of a keyspace.
type Group struct {
	ID     string `json:"id"` // a store.GroupID as text
	Shard  uint32 `json:"-"`
	Leader string `json:"leader"` // of those that say they lead, the one with the latest term
	Term   uint64 `json:"term"`   // the latest that a replica knows
	// Replicas are those of all members, also of members that did not answer, by node.
	Replicas []Replica `json:"replicas"`
	// Lost is set if no node that answers has the group's data, or if its recovery is not finished.
	Lost bool `json:"lost,omitempty"`

	Recovering bool     `json:"-"` // it is lost because its recovery is not finished
	Placed     []string `json:"-"` // the members in the catalog, without those that leave
	NonVoters  []string `json:"-"` // of Members
	LeaderTerm uint64   `json:"-"` // the term in which Leader leads
	Members    []string `json:"-"` // as the leader knows them, or the most recent replica if there is no leader

	applied uint64            // of the replica that Members is from
	behind  map[string]uint64 // by node, as the other members count it
}

// Replica is the copy of a group on one node.
type Replica struct {
	Node     string `json:"node"`
	Role     string `json:"role"` // Unreachable if the node did not answer
	Ready    bool   `json:"ready"`
	Revision uint64 `json:"revision"`
	Behind   uint64 `json:"behind"`            // ap: writes that another member has and this one has not confirmed
	Emptied  uint64 `json:"emptied,omitempty"` // ap in memory: how often a restart emptied it
	Lost     uint64 `json:"lost,omitempty"`    // ap in memory: writes that it held and that are gone, at least
	Detail   string `json:"detail,omitempty"`

	Applied uint64  `json:"-"` // cp: the last log entry in its state
	Leader  string  `json:"-"` // cp: as this replica knows it
	Term    uint64  `json:"-"` // cp: as this replica knows it
	Vector  string  `json:"-"` // ap
	Size    *uint64 `json:"-"` // bytes of its keys and values; nil if unknown
}

// CheckVersion returns Unsupported if the cluster version is too low for this release. A node that lacks the catalog
// may not have joined yet, so its version says nothing.
func (s State) CheckVersion() error {
	if !slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Status.GetCatalog() > 0 }) {
		return nil
	}
	return protocol.CheckVersion(s.ClusterVersion)
}

// New returns the state that the statuses of the nodes show. A status is nil if the node did
// not answer.
func New(nodes []string, statuses []*kvpb.StatusResponse) State {
	s := State{Nodes: []Node{}, Keyspaces: []Keyspace{}}
	for i, name := range nodes {
		s.Nodes = append(s.Nodes, newNode(name, statuses[i]))
		if statuses[i] != nil {
			v := protocol.StepOf(statuses[i]).Version()
			s.ClusterVersion = max(s.ClusterVersion, v)
			s.Upgrading = s.Upgrading || v < clusterversion.Version(statuses[i].GetNewestVersion())
		}
		if b := statuses[i].GetBalancing(); b != nil {
			s.Balancing = Balancing{b.GetPaused(), int(b.GetRunning()), int(b.GetPlanned()), b.GetWaitsFor()}
		}
		for _, r := range statuses[i].GetReplicas() {
			if r.GetKeyspace() != contract.CatalogName {
				s.add(name, statuses[i].GetCatalog(), r)
			}
		}
	}
	s.complete()
	return s
}

// complete sorts the keyspaces and the groups, and completes the groups.
func (s *State) complete() {
	slices.SortFunc(s.Keyspaces, func(a, b Keyspace) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	for _, k := range s.Keyspaces {
		slices.SortFunc(k.Groups, func(a, b Group) int { return cmp.Compare(a.Shard, b.Shard) })
		for i := range k.Groups {
			k.Groups[i].complete()
		}
	}
}

func newNode(name string, s *kvpb.StatusResponse) Node {
	if s == nil {
		return Node{ID: name, State: Unreachable}
	}
	self := s.GetSelf()
	n := Node{
		ID: name, State: Starting, PID: int(s.GetPid()), GRPC: self.GetAddr(), HTTP: self.GetAdmin(), Gossip: self.GetGossip(),
		Zone: self.GetZone(), Drained: s.GetDraining(), Reasons: protocol.ProblemsOf(s), Status: s,
	}
	switch {
	case s.GetReady():
		n.State = Ready
	case s.GetServed() && slices.ContainsFunc(s.GetReplicas(), leaderless):
		n.State = NoQuorum
	}
	for _, r := range s.GetReplicas() {
		if r.GetKeyspace() != contract.CatalogName {
			n.Groups++
		}
		// The detail of a ready ap replica is about its clock. That of a cp replica is that it has no leader, which its group shows.
		clock := problem.Problem{Kind: problem.WrongClock, Text: r.GetDetail()}
		if clock.Text != "" && r.GetReady() && r.GetMode() == store.AP.String() && !slices.Contains(n.Reasons, clock) {
			n.Reasons = append(n.Reasons, clock)
		}
	}
	return n
}

func leaderless(r *kvpb.ReplicaStatus) bool {
	return r.GetMode() == store.CP.String() && r.GetLeader() == ""
}

// Serves reports whether a replica serves what its mode promises: it is ready and, on cp, has
// a leader.
func Serves(r *kvpb.ReplicaStatus) bool { return r.GetReady() && !leaderless(r) }

// keyspaceOf returns the keyspace with the ID, and adds it if necessary.
func (s *State) keyspaceOf(id uint64, name, mode string) *Keyspace {
	i := slices.IndexFunc(s.Keyspaces, func(k Keyspace) bool { return k.ID == id })
	if i < 0 {
		i = len(s.Keyspaces)
		s.Keyspaces = append(s.Keyspaces, Keyspace{ID: id, Name: name, Mode: mode})
	}
	return &s.Keyspaces[i]
}

// groupOf returns the group of a shard, and adds it if necessary.
func (k *Keyspace) groupOf(shard uint32) *Group {
	i := slices.IndexFunc(k.Groups, func(g Group) bool { return g.Shard == shard })
	if i < 0 {
		i = len(k.Groups)
		id := store.GroupID{Keyspace: k.ID, Shard: shard}
		k.Groups = append(k.Groups, Group{ID: id.String(), Shard: shard, Replicas: []Replica{}, behind: make(map[string]uint64)})
	}
	return &k.Groups[i]
}

// add adds the replica of a node to its group. catalog is the revision of the catalog that the node knows.
func (s *State) add(node string, catalog uint64, r *kvpb.ReplicaStatus) {
	id, err := store.ParseGroupID(r.GetGroup())
	if err != nil {
		return // of a later release
	}
	k := s.keyspaceOf(id.Keyspace, r.GetKeyspace(), r.GetMode())
	if catalog >= k.catalog {
		k.Quota, k.catalog = r.GetQuotaBytes(), catalog
	}
	g := k.groupOf(id.Shard)
	g.Replicas = append(g.Replicas, Replica{
		Node: node, Role: r.GetRole(), Ready: r.GetReady(), Revision: r.GetRevision(), Detail: r.GetDetail(), Size: r.SizeBytes,
		Emptied: r.GetEmptied(), Lost: r.GetLost(), Applied: r.GetApplied(), Leader: r.GetLeader(), Term: r.GetTerm(), Vector: r.GetVector(),
	})
	for member, n := range r.GetBacklog() {
		g.behind[member] = max(g.behind[member], n)
	}
	g.Term = max(g.Term, r.GetTerm())
	leads := r.GetRole() == "leader" && r.GetTerm() >= g.LeaderTerm
	if leads {
		g.Leader, g.LeaderTerm = node, r.GetTerm()
	}
	if leads || g.Leader == "" && r.GetApplied() >= g.applied {
		g.Members, g.NonVoters, g.applied = r.GetMembers(), r.GetNonVoters(), r.GetApplied()
	}
}

// complete adds the members that did not answer, and how far each member is behind.
func (g *Group) complete() {
	for _, name := range g.Members {
		if !slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Node == name }) {
			g.Replicas = append(g.Replicas, Replica{Node: name, Role: Unreachable, Detail: "its node does not respond"})
		}
	}
	for i, r := range g.Replicas {
		g.Replicas[i].Behind = g.behind[r.Node]
	}
	slices.SortFunc(g.Replicas, func(a, b Replica) int { return cmp.Compare(a.Node, b.Node) })
}

// Keyspace returns the keyspace of that name. If one was deleted and another made under its
// name, it returns the new one.
func (s State) Keyspace(name string) (found Keyspace, ok bool) {
	for _, k := range s.Keyspaces {
		if k.Name == name {
			found, ok = k, true
		}
	}
	return found, ok
}

// KnowsKeyspaces reports whether a node that answers has the catalog. Otherwise an empty Keyspaces says nothing.
func (s State) KnowsKeyspaces() bool {
	return len(s.Keyspaces) > 0 || slices.ContainsFunc(s.Nodes, func(n Node) bool {
		return n.State == Ready || n.State == NoQuorum || n.Status.GetCatalog() > 0
	})
}

// MayServe reports whether one of the named nodes did not answer, but may be running and serving other clients.
func (s State) MayServe(names []string) bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool {
		return n.State == Unreachable && !n.PortClosed && slices.Contains(names, n.ID)
	})
}

// Size returns the bytes of the keys and values in the groups that report their size.
func (k Keyspace) Size() (total uint64) {
	for _, g := range k.Groups {
		if size := g.Size(); size != nil {
			total += *size
		}
	}
	return total
}

// Full reports whether the keyspace has reached its quota, and so rejects new data.
func (k Keyspace) Full() bool { return k.Quota > 0 && k.Size() >= k.Quota }

// Leaders returns the nodes that lead a group of the keyspace, each once.
func (k Keyspace) Leaders() (nodes []string) {
	for _, g := range k.Groups {
		if g.Leader != "" && !slices.Contains(nodes, g.Leader) {
			nodes = append(nodes, g.Leader)
		}
	}
	return nodes
}

// Group returns the group of that shard, or the zero Group if no node that answers has it.
func (k Keyspace) Group(shard uint32) Group {
	if i := slices.IndexFunc(k.Groups, func(g Group) bool { return g.Shard == shard }); i >= 0 {
		return k.Groups[i]
	}
	return Group{}
}

// Size returns the bytes of the keys and values in the most recent replica that is ready, or nil if none reports them.
func (g Group) Size() *uint64 {
	var newest Replica
	for _, r := range g.Replicas {
		if r.Ready && r.Size != nil && r.Revision >= newest.Revision {
			newest = r
		}
	}
	return newest.Size
}
