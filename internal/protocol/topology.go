package protocol

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// ToNode returns a member of the cluster.
func ToNode(n shard.Node) *kvpb.Node {
	return &kvpb.Node{Name: n.Name, Addr: n.Addr, Gossip: n.Gossip, Admin: n.Admin, Zone: n.Zone, Disk: n.Disk}
}

// FromNode returns a member of the cluster, or an error if its name is not valid.
func FromNode(n *kvpb.Node) (shard.Node, error) {
	if err := contract.CheckName("node", n.GetName()); err != nil {
		return shard.Node{}, err
	}
	return shard.Node{
		Name: n.GetName(), Addr: n.GetAddr(), Gossip: n.GetGossip(),
		Admin: n.GetAdmin(), Zone: n.GetZone(), Disk: n.GetDisk(),
	}, nil
}

// ToKeyspace returns a keyspace with its placement, as clients should see it.
func ToKeyspace(k shard.Keyspace) *kvpb.Keyspace {
	out := &kvpb.Keyspace{
		Id:         k.ID,
		Name:       k.Name,
		Mode:       orDefault(k.Mode),
		Groups:     k.Groups,
		Conflict:   orDefault(k.Policy),
		W:          orDefault(k.W),
		Durability: orDefault(k.Durability),
		LeaderZone: k.LeaderZone,
		QuotaBytes: k.Quota,
		ReadOnly:   k.ReadOnly,
		OriginId:   k.OriginID, FormerIds: k.FormerIDs, Copied: k.Copied, WasCp: k.WasCP,
	}
	for s := range uint32(len(k.Placement)) {
		out.Placement = append(out.Placement, &kvpb.Group{Shard: s, Members: k.Listed(s)})
	}
	return out
}

// FromKeyspace returns a keyspace with its placement, which must have the members of every group,
// in the order of the shards.
func FromKeyspace(k *kvpb.Keyspace) (shard.Keyspace, error) {
	mode, err := store.ParseMode(k.GetMode())
	if err != nil {
		return shard.Keyspace{}, err
	}
	out := shard.Keyspace{ID: k.GetId(), Name: k.GetName(), Mode: mode, Groups: k.GetGroups(), LeaderZone: k.GetLeaderZone(), Quota: k.GetQuotaBytes()}
	out.ReadOnly, out.OriginID, out.FormerIDs, out.Copied, out.WasCP = k.GetReadOnly(), k.GetOriginId(), k.GetFormerIds(), k.GetCopied(), k.GetWasCp()
	if mode == store.AP {
		if err := fromAP(k, &out); err != nil {
			return shard.Keyspace{}, err
		}
	}
	if len(k.GetPlacement()) != int(k.GetGroups()) {
		return shard.Keyspace{}, invalid("keyspace %q has %d groups, placed are %d", k.GetName(), k.GetGroups(), len(k.GetPlacement()))
	}
	for i, g := range k.GetPlacement() {
		if int(g.GetShard()) != i {
			return shard.Keyspace{}, invalid("keyspace %q has shard %d where %d belongs", k.GetName(), g.GetShard(), i)
		}
		out.Placement = append(out.Placement, g.GetMembers())
	}
	return out, nil
}

func fromAP(k *kvpb.Keyspace, out *shard.Keyspace) (err error) {
	if out.Policy, err = store.ParsePolicy(k.GetConflict()); err != nil {
		return err
	}
	if out.W, err = store.ParseW(k.GetW()); err != nil {
		return err
	}
	out.Durability, err = store.ParseDurability(k.GetDurability())
	return err
}

// ToTopology returns what a node knows of the cluster.
func ToTopology(t shard.Topology) *kvpb.TopologyResponse {
	out := toTopologyHeader(t)
	for _, n := range t.Nodes {
		out.Nodes = append(out.Nodes, ToNode(n))
	}
	for _, k := range t.Keyspaces {
		keyspace := ToKeyspace(k)
		for _, g := range keyspace.Placement {
			g.Leader = t.Leaders[store.GroupID{Keyspace: k.ID, Shard: g.Shard}]
		}
		out.Keyspaces = append(out.Keyspaces, keyspace)
	}
	return out
}

// toTopologyHeader returns the fields that every answer has.
func toTopologyHeader(t shard.Topology) *kvpb.TopologyResponse {
	return &kvpb.TopologyResponse{
		Cluster: t.Cluster, Epoch: t.Epoch, Revision: t.Revision, Node: t.Node, ClusterVersion: uint32(t.Version),
	}
}

// TopologyDigest returns a hash of the nodes and keyspaces that a client gets of t. It leaves out the
// leaders, of which each node knows others, and the revision, which rises with every write to the catalog.
func TopologyDigest(t shard.Topology) uint64 {
	var b []byte
	add := func(number uint64, texts ...string) {
		b = binary.AppendUvarint(binary.AppendUvarint(b, number), uint64(len(texts)))
		for _, s := range texts {
			b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
		}
	}
	add(uint64(len(t.Nodes)), t.Cluster)
	for _, n := range t.Nodes {
		add(n.Disk, n.Name, n.Addr, n.Gossip, n.Admin, n.Zone)
	}
	for _, k := range t.Keyspaces {
		add(k.ID, k.Name, orDefault(k.Mode))
		if k.Mode == store.AP { // FromKeyspace ignores these for cp
			add(0, orDefault(k.Policy), orDefault(k.W), orDefault(k.Durability))
		}
		if k.LeaderZone != "" { // clients of 0.9.0 compute the same digest
			add(0, k.LeaderZone)
		}
		if k.Quota != 0 {
			add(k.Quota, "quota")
		}
		if k.ReadOnly {
			add(0, "read-only")
		}
		add(uint64(k.Groups))
		for s, members := range k.Placement {
			if !k.Move(uint32(s)).Settled() {
				members = k.Listed(uint32(s))
			}
			add(uint64(s), members...)
		}
	}
	return xxhash.Sum64(b)
}

// ToTopologyUpdate is like ToTopology, but leaves out the nodes and keyspaces if known is their digest.
func ToTopologyUpdate(t shard.Topology, known uint64) *kvpb.TopologyResponse {
	if known == 0 || known != TopologyDigest(t) {
		return ToTopology(t)
	}
	out := toTopologyHeader(t)
	out.Unchanged = true
	for group, node := range t.Leaders {
		out.Leaders = append(out.Leaders, &kvpb.GroupLeader{KeyspaceId: group.Keyspace, Shard: group.Shard, Node: node})
	}
	return out
}

// FromTopologyUpdate is like FromTopology, for the answer to a request with the digest of known.
func FromTopologyUpdate(r *kvpb.TopologyResponse, known shard.Topology) (shard.Topology, error) {
	t, err := FromTopology(r)
	if err != nil || !r.GetUnchanged() {
		return t, err
	}
	t.Nodes, t.Keyspaces = known.Nodes, known.Keyspaces
	for _, l := range r.GetLeaders() {
		t.Leaders[store.GroupID{Keyspace: l.GetKeyspaceId(), Shard: l.GetShard()}] = l.GetNode()
	}
	return t, nil
}

// FromTopology returns what a node knows of the cluster. It ignores Error, beside which the rest is
// valid.
func FromTopology(r *kvpb.TopologyResponse) (shard.Topology, error) {
	if id, err := hex.DecodeString(r.GetCluster()); err != nil || len(id) != 16 {
		return shard.Topology{}, invalid("the cluster id %.40q is not 32 hex digits", r.GetCluster())
	}
	t := shard.Topology{
		Cluster: r.GetCluster(), Epoch: r.GetEpoch(), Revision: r.GetRevision(), Node: r.GetNode(),
		Version: clusterversion.Version(r.GetClusterVersion()), Leaders: make(map[store.GroupID]string),
	}
	for _, n := range r.GetNodes() {
		node, err := FromNode(n)
		if err != nil {
			return shard.Topology{}, err
		}
		t.Nodes = append(t.Nodes, node)
	}
	for _, k := range r.GetKeyspaces() {
		keyspace, err := FromKeyspace(k)
		if err != nil {
			return shard.Topology{}, err
		}
		t.Keyspaces = append(t.Keyspaces, keyspace)
		for _, g := range k.GetPlacement() {
			if g.GetLeader() != "" {
				t.Leaders[store.GroupID{Keyspace: k.GetId(), Shard: g.GetShard()}] = g.GetLeader()
			}
		}
	}
	return t, nil
}

func invalid(format string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...)}
}
