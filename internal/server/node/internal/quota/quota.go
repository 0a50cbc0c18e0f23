// Package quota compares the sizes of keyspaces with their quotas.
//
// The size of a keyspace is the sum over its groups. A node reads the sizes of its own replicas directly, and long-polls
// other nodes for the remaining groups. No write waits for another node, so a quota can be exceeded.
package quota

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

const (
	tick, pollPause = time.Second / 4, time.Second * 3 / 4 // so a node is polled at most once a second
	// groupsPerCheck is how many groups a check reads on average. A keyspace with more is not measured for each write.
	groupsPerCheck = 16
)

// Config configures a Checker.
type Config struct {
	Node     string
	Topology func() shard.Topology
	Changed  func() <-chan struct{} // returns a channel that is closed at the next change of the topology
	// Size returns the size of this node's replica of a group, or false if it has no complete one.
	Size  func(store.GroupID) (uint64, bool)
	Admin func(node string) (kvpb.AdminClient, error)
}

// Checker enforces the quotas at one node. It is safe for concurrent use.
type Checker struct {
	cfg      Config
	polling  sync.Map // has the nodes with a poll in progress
	statuses sync.Map // has the last response of each node, or nil after an error

	mu       sync.Mutex
	reported map[store.GroupID]uint64 // the last sizes from other nodes
	skips    map[uint64]uint32        // by keyspace: the checks that may pass before it is measured again
}

// New returns a Checker, which knows only this node's replicas until Run is called.
func New(cfg Config) *Checker {
	return &Checker{cfg: cfg, reported: make(map[store.GroupID]uint64), skips: make(map[uint64]uint32)}
}

// Check returns QuotaExceeded if a keyspace has reached its quota, which must not be 0.
func (c *Checker) Check(k shard.Keyspace) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.skips[k.ID] > 0 {
		c.skips[k.ID]--
		return nil
	}
	var total uint64
	for s := range k.Groups {
		id := store.GroupID{Keyspace: k.ID, Shard: s}
		size, local := c.cfg.Size(id)
		if !local {
			size = c.reported[id]
		}
		total += size
	}
	if total < k.Quota {
		c.skips[k.ID] = (k.Groups - 1) / groupsPerCheck
		return nil
	}
	return advice.RaiseQuota(k.Name, total).On(&store.Error{
		Code: store.QuotaExceeded, Reason: store.KeyspaceFull,
		Msg: fmt.Sprintf("keyspace %s holds %s; its quota is %s", k.Name, format.RoundSize(total), format.RoundSize(k.Quota)),
	})
}

// Run polls other nodes while some keyspace has a quota. It returns nil when ctx ends.
func (c *Checker) Run(ctx context.Context) error {
	for {
		changed := c.cfg.Changed()
		var again <-chan time.Time
		limited := slices.DeleteFunc(slices.Clone(c.cfg.Topology().Keyspaces), func(k shard.Keyspace) bool { return k.Quota == 0 })
		if c.poll(ctx, limited); len(limited) > 0 {
			changed, again = nil, time.After(tick)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return nil
		}
	}
}

// poll updates the sizes of the groups that only other nodes have. A group whose members do not respond keeps its
// last size.
func (c *Checker) poll(ctx context.Context, keyspaces []shard.Keyspace) {
	groups, nodes := c.remoteGroups(keyspaces)
	newest := make(map[string]*kvpb.ReplicaStatus) // a replica that lags may lack deletes
	for _, node := range nodes {
		last, _ := c.statuses.Load(node)
		status, _ := last.(*kvpb.StatusResponse)
		if _, busy := c.polling.LoadOrStore(node, nil); !busy {
			go c.ask(ctx, node, status)
		}
		for _, r := range status.GetReplicas() {
			if r.GetReady() && r.GetRevision() >= newest[r.GetGroup()].GetRevision() {
				newest[r.GetGroup()] = r
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.skips)
	maps.DeleteFunc(c.reported, func(id store.GroupID, _ uint64) bool { return !groups[id] })
	for id := range groups {
		if r := newest[id.String()]; r != nil {
			c.reported[id] = r.GetSizeBytes()
		}
	}
}

// ask stores the status of a node as soon as its sizes differ from the known ones.
func (c *Checker) ask(ctx context.Context, node string, known *kvpb.StatusResponse) {
	if admin, err := c.cfg.Admin(node); err == nil {
		status, _ := admin.Status(ctx, &kvpb.StatusRequest{KnownSizes: Digest(known)})
		c.statuses.Store(node, status)
	}
	time.AfterFunc(pollPause, func() { c.polling.Delete(node) })
}

// Digest summarizes the replicas with a quota in a node's status. It is 0 if there are none.
func Digest(s *kvpb.StatusResponse) (sum uint64) {
	for _, r := range s.GetReplicas() {
		sum += min(r.QuotaBytes, 1) * xxhash.Sum64String(fmt.Sprintln(r.Group, r.Ready, r.Revision, r.GetSizeBytes()))
	}
	return sum
}

// remoteGroups returns the groups without a complete replica here, and their other members. It leaves out
// keyspaces that are not placed on this node, because it accepts no writes for them.
func (c *Checker) remoteGroups(keyspaces []shard.Keyspace) (groups map[store.GroupID]bool, nodes []string) {
	groups = make(map[store.GroupID]bool)
	for _, k := range keyspaces {
		if !slices.ContainsFunc(k.Placement, func(members []string) bool { return slices.Contains(members, c.cfg.Node) }) {
			continue
		}
		for s := range k.Groups {
			id := store.GroupID{Keyspace: k.ID, Shard: s}
			if _, local := c.cfg.Size(id); !local {
				groups[id], nodes = true, append(nodes, k.Members(s)...)
			}
		}
	}
	slices.Sort(nodes)
	return groups, slices.DeleteFunc(slices.Compact(nodes), func(node string) bool { return node == c.cfg.Node })
}
