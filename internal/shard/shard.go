// Package shard maps keys to groups and groups to nodes. Clients and nodes share it, so both find
// the same group for a key.
//
// The number of groups is fixed for each keyspace ID, and the group of a key depends
// only on its bytes. Keys with the same {tag} are in one group, because only the text in braces is
// hashed: one transaction or scan can include "{u42}/cart" and "{u42}/name".
package shard

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/store"
)

// Node is a member of the cluster.
type Node struct {
	Name   string
	Addr   string // host:port of its API and peers
	Gossip string // host:port of memberlist
	Admin  string // host:port of its HTTP door, if it has one
	Zone   string
	Disk   uint64 // drawn at random when its data directory was made
	State  State  // known to nodes only
}

// In reports whether the node is in a zone. No node is in the zone "".
func (n Node) In(zone string) bool { return zone != "" && n.Zone == zone }

// MaxGroups is the most groups that a keyspace can have.
const MaxGroups = 256

// Keyspace describes a keyspace and where its groups are.
type Keyspace struct {
	ID         uint64
	Name       string
	Mode       store.Mode
	Groups     uint32
	Policy     store.Policy     // ap
	W          store.W          // ap
	Durability store.Durability // ap
	LeaderZone string           // cp: the zone that its leaders prefer, or ""
	Quota      uint64           // the size in bytes from which it rejects new data, or 0
	ReadOnly   bool             // it rejects the writes of clients
	OriginID   uint64           // its ID before the first migration, or 0
	FormerIDs  []uint64         // before its latest migrations
	Copied     [][]byte         // by shard: the entry of the keys that the last migration has copied
	WasCP      bool             // before any of its migrations
	Placement  [][]string       // names of the nodes of each group, by shard
	Replicas   int              // members that each group shall have; known to nodes only
	Moves      []Move           // by shard; nil or shorter: nothing moves there; known to nodes only

	FirstRevision uint64     // cp: of each group while it is empty; ap: above its former cp revisions; known to nodes only
	FromBackup    bool       // it is or was filled by the restore of a backup; known to nodes only
	Paused        bool       // calls wait for the decision of a migration; known to nodes only
	Migration     *Migration // set in the staging keyspace of a migration; known to nodes only
}

// Migration describes the replacement of a keyspace by a copy with other groups or another mode (ADR 0027).
type Migration struct {
	SourceID     uint64
	Coordinator  string // the node that runs it
	SourcePaused bool
}

// Origin returns the ID that identifies the keyspace across migrations.
func (k *Keyspace) Origin() uint64 { return cmp.Or(k.OriginID, k.ID) }

// MigratedFrom reports whether k has the data of an earlier keyspace with the same name and the given ID.
func (k *Keyspace) MigratedFrom(id uint64) bool { return k.Origin() <= id && id < k.ID }

// Shard returns the number of the group that holds the key: the XXH64 (seed 0) of the key's tag, or
// of the whole key without one, modulo the number of groups. The tag is the text between the first
// '{' and the next '}', unless that is empty.
//
// This is a format on disk: with another hash, stored keys would not be found.
func (k *Keyspace) Shard(key string) uint32 {
	if k.Groups <= 1 {
		return 0
	}
	return uint32(xxhash.Sum64String(tag(key)) % uint64(k.Groups))
}

func tag(key string) string {
	_, rest, ok := strings.Cut(key, "{")
	if !ok {
		return key
	}
	inner, _, ok := strings.Cut(rest, "}")
	if !ok || inner == "" {
		return key
	}
	return inner
}

// Tagged reports whether the prefix contains a whole {tag}, so that all keys with it are in one group.
func Tagged(prefix string) bool { return tag(prefix) != prefix }

// Shards returns the numbers of the groups that may hold keys with the prefix. It returns at least one.
func (k *Keyspace) Shards(prefix string) []uint32 {
	if Tagged(prefix) {
		return []uint32{k.Shard(prefix)}
	}
	all := make([]uint32, max(1, k.Groups))
	for i := range all {
		all[i] = uint32(i)
	}
	return all
}

// Group returns the id of the group that holds the key.
func (k *Keyspace) Group(key string) store.GroupID {
	return store.GroupID{Keyspace: k.ID, Shard: k.Shard(key)}
}

// Members returns the names of the nodes that hold the shard.
func (k *Keyspace) Members(shard uint32) []string {
	if uint64(shard) >= uint64(len(k.Placement)) {
		return nil
	}
	return k.Placement[shard]
}

var replicaSetSeed = maphash.MakeSeed()

// ReplicaSet returns a number that is equal for groups with the same members. It is valid only within one process.
func (k *Keyspace) ReplicaSet(shard uint32) (set uint64) {
	for _, node := range k.Members(shard) {
		set += maphash.String(replicaSetSeed, node)
	}
	return set
}

// Topology is what one node knows of the cluster. It is immutable.
type Topology struct {
	Cluster   string // 32 hex digits
	Epoch     uint64 // see Incarnation
	Revision  uint64 // of the catalog; a larger one is newer
	Node      string // whose view it is
	Version   clusterversion.Version
	Nodes     []Node
	Keyspaces []Keyspace
	Leaders   map[store.GroupID]string // cp, as far as Node knows
	Space     Space                    // set only by the caller of Balance or Repair
}

// ByName returns the node with the name.
func (t Topology) ByName(node string) (Node, bool) {
	return find(t.Nodes, func(n *Node) bool { return n.Name == node })
}

// Zones returns the zones of the nodes, in order.
func (t Topology) Zones() (zones []string) {
	for _, n := range t.Nodes {
		if n.Zone != "" {
			zones = append(zones, n.Zone)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// Keyspace returns the keyspace that currently has the name.
func (t Topology) Keyspace(name string) (Keyspace, bool) {
	return find(t.Keyspaces, func(k *Keyspace) bool { return k.Name == name })
}

// KeyspaceByID returns the keyspace with the ID.
func (t Topology) KeyspaceByID(id uint64) (Keyspace, bool) {
	return find(t.Keyspaces, func(k *Keyspace) bool { return k.ID == id })
}

// find returns the first element that matches. Unlike slices.IndexFunc, it does not copy the others.
func find[T any](list []T, match func(*T) bool) (T, bool) {
	for i := range list {
		if match(&list[i]) {
			return list[i], true
		}
	}
	var none T
	return none, false
}
