package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const removedLook = 100 * time.Millisecond // Raft does not say when its members change

// RemoveNode removes a node from the cluster and returns when it is out. It checks first that
// nothing is lost by it. Once the removal is recorded it is completed whoever fails: the catalog's
// leader plans it, and the leaders of the groups carry it out. After Unknown the same call waits
// for it again.
func (a *Server) RemoveNode(ctx context.Context, r *kvpb.RemoveNodeRequest) (*kvpb.RemoveNodeResponse, error) {
	if err := store.CheckName("node", r.Node); err != nil {
		return nil, err
	}
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, &store.Error{
			Code: store.Unavailable, Op: "remove", Node: a.cfg.Node, Msg: "the catalog's majority cannot be reached from here; nothing was changed",
			Try: "kvctl cluster status, and bring back what is down",
		}
	}
	t := a.cfg.Catalog.Topology()
	if a.cfg.Catalog.Removed(r.Node) {
		return a.awaitRemoved(ctx, t, r.Node)
	}
	known, ok := t.ByName(r.Node)
	if !ok {
		return nil, &store.Error{
			Code: store.NotFound, Op: "remove", Msg: fmt.Sprintf("the cluster has no node %q", r.Node),
			Try: "one of " + strings.Join(catalog.NodeNames(t), ", "),
		}
	}
	state := shard.Leaving
	if r.Dead {
		state = shard.Dead
	}
	if known.State < state {
		if err := a.mayLeave(ctx, t, r); err != nil {
			return nil, err
		}
		if err := a.cfg.Catalog.SetState(ctx, r.Node, state); err != nil {
			return nil, err
		}
	}
	return a.awaitRemoved(ctx, t, r.Node)
}

// electionWait is how long a removal waits for groups that are electing a leader, for example
// because the node has just died.
const electionWait = 5 * time.Second

func (a *Server) mayLeave(ctx context.Context, t shard.Topology, r *kvpb.RemoveNodeRequest) error {
	for began := time.Now(); ; {
		v := removal{topology: t, node: r.Node, dead: r.Dead, statuses: a.cfg.Peers.Statuses(ctx, catalog.NodeNames(t))}
		err := v.check()
		if !errors.Is(err, errNoLeader) || time.Since(began) > electionWait || sleep.For(ctx, retryPause) != nil {
			return err
		}
	}
}

// awaitRemoved waits until the node is out, and returns the groups that have another member in its
// place. It is out when the catalog's group no longer counts it; before that, one more loss could
// be too many.
func (a *Server) awaitRemoved(ctx context.Context, before shard.Topology, node string) (*kvpb.RemoveNodeResponse, error) {
	look := time.NewTicker(removedLook)
	defer look.Stop()
	for {
		next := a.cfg.Catalog.Next()
		if a.cfg.Catalog.Expelled(node) {
			return &kvpb.RemoveNodeResponse{Moved: replaced(before, a.cfg.Catalog.Topology(), node)}, nil
		}
		select {
		case <-next:
		case <-look.C:
		case <-ctx.Done():
			return nil, &store.Error{
				Code: store.Unknown, Op: "remove", Node: node, Cause: context.Cause(ctx),
				Msg: fmt.Sprintf("the removal of %s was begun and goes on; it still has %d replicas to give away", node, len(replicas.PlacedOn(a.cfg.Catalog.Topology(), node))),
				Try: "kvctl cluster remove " + node + " again, to wait for it",
			}
		}
	}
}

func replaced(before, after shard.Topology, node string) []string {
	var moved []string
	for id, k := range replicas.PlacedOn(before, node) {
		now, ok := after.KeyspaceByID(k.ID)
		if ok && len(now.Target(id.Shard)) >= len(k.Target(id.Shard)) {
			moved = append(moved, id.String())
		}
	}
	slices.SortFunc(moved, replicas.CompareNames)
	return moved
}

// removal is a node that should leave, with the state of the cluster at that time. check returns an
// error if the removal would lose data or a quorum. Two removals at the same time may both pass;
// then the leaders of the groups, which check each step, stop before one too many.
type removal struct {
	topology shard.Topology
	node     string
	dead     bool
	statuses map[string]*kvpb.StatusResponse // of the nodes that answer
}

var errNoLeader = errors.New("it has no leader")

func (v removal) check() error {
	switch answers := v.statuses[v.node] != nil; {
	case answers && v.dead:
		return v.refuse(store.Invalid, v.node+" answers, so it is not dead", "kvctl cluster remove "+v.node)
	case !answers && !v.dead:
		return v.refuse(store.Unavailable, v.node+" does not answer, so it cannot give its replicas away",
			fmt.Sprintf("kvctl node restart %s, or if it never comes back kvctl cluster remove %[1]s --dead", v.node))
	}
	for _, k := range v.topology.Keyspaces {
		for s := range k.Placement {
			if !slices.Contains(k.Members(uint32(s)), v.node) {
				continue
			}
			check := v.checkGroup
			if k.Mode == store.AP {
				check = v.checkCausal
			}
			if err := check(k, uint32(s)); err != nil {
				return err
			}
		}
	}
	return v.checkCatalog()
}

func (v removal) refuse(code store.Code, msg, try string) error {
	return &store.Error{Code: code, Op: "remove", Node: v.node, Msg: msg + "; nothing was changed", Try: try}
}

// staying returns the members of a group after the removal, without a replacement. If the node was to take
// the place of a member that can stay, that member stays.
func (v removal) staying(k shard.Keyspace, s uint32) []string {
	stay := slices.DeleteFunc(k.Target(s), func(name string) bool { return name == v.node })
	for _, name := range k.Serving(s) {
		known, ok := v.topology.ByName(name)
		if ok && known.State == shard.Member && name != v.node && len(stay) < k.Replicas && !slices.Contains(stay, name) {
			stay = append(stay, name)
		}
	}
	return stay
}

// checkGroup requires a leader and a majority of the members that stay and the one that comes.
func (v removal) checkGroup(k shard.Keyspace, s uint32) error {
	id := store.GroupID{Keyspace: k.ID, Shard: s}
	stay := v.staying(k, s)
	healthy, lacking := v.healthy(id, stay, k.Move(s).Joining)
	if len(stay) < k.Replicas && v.replacement(k.Members(s)) {
		stay, healthy = append(stay, "a new member"), healthy+1
	}
	switch {
	case len(stay) == 0:
		return v.onlyReplica(id, k)
	case !v.led(id):
		return &store.Error{
			Code: store.Unavailable, Op: "remove", Node: v.node, Cause: errNoLeader,
			Msg: fmt.Sprintf("group %v of %s cannot change its members now; nothing was changed", id, k.Name),
			Try: "kvctl cluster status, and bring back what is down",
		}
	case healthy <= len(stay)/2:
		return v.refuse(store.Unavailable,
			fmt.Sprintf("without %s, %d of %d members of group %v of %s would be healthy, which is no majority", v.node, healthy, len(stay), id, k.Name),
			"bring back "+strings.Join(lacking, ", "))
	}
	return nil
}

// checkCausal requires a member with the data that stays. A living node leaves only when all who
// stay have its data, so they must answer.
func (v removal) checkCausal(k shard.Keyspace, s uint32) error {
	id := store.GroupID{Keyspace: k.ID, Shard: s}
	stay := v.staying(k, s)
	answer, away := v.healthy(id, stay, stay)
	holders, lacking := v.healthy(id, stay, nil)
	switch {
	case len(stay) == 0 && (v.dead || !v.replacement(k.Members(s))):
		return v.onlyReplica(id, k)
	case v.dead && holders == 0:
		return v.refuse(store.Unavailable,
			fmt.Sprintf("nobody who answers has what %s has of group %v of %s", v.node, id, k.Name), "bring back one of "+strings.Join(lacking, ", "))
	case !v.dead && answer < len(stay):
		return v.refuse(store.Unavailable,
			fmt.Sprintf("%s cannot give away what it has of group %v of %s while %s is away", v.node, id, k.Name, strings.Join(away, ", ")),
			"bring back "+strings.Join(away, ", "))
	}
	return nil
}

func (v removal) onlyReplica(id store.GroupID, k shard.Keyspace) error {
	return v.refuse(store.Invalid, fmt.Sprintf("%s has the only replica of group %v of %s, and no other node can take it", v.node, id, k.Name),
		"kvctl cluster add first, or kvctl keyspace delete "+k.Name)
}

func (v removal) checkCatalog() error {
	var stay []string
	for _, known := range v.topology.Nodes {
		if known.State < shard.Dead && known.Name != v.node {
			stay = append(stay, known.Name)
		}
	}
	healthy, lacking := v.healthy(store.CatalogGroup, stay, nil)
	switch {
	case len(stay) == 0:
		return v.refuse(store.Invalid, v.node+" is the only node", "kvctl cluster destroy")
	case healthy <= len(stay)/2:
		return v.refuse(store.Unavailable,
			fmt.Sprintf("without %s, %d of %d nodes would be healthy, and the catalog needs a majority", v.node, healthy, len(stay)),
			"bring back "+strings.Join(lacking, ", "))
	}
	return nil
}

// healthy counts the nodes whose replica of the group is ready, and returns the names of the
// others. Joining nodes only need to answer.
func (v removal) healthy(id store.GroupID, names, joining []string) (count int, lacking []string) {
	for _, name := range names {
		if peers.ReplicaOf(v.statuses[name], id).GetReady() || slices.Contains(joining, name) && v.statuses[name] != nil {
			count++
		} else {
			lacking = append(lacking, name)
		}
	}
	return count, lacking
}

func (v removal) led(id store.GroupID) bool {
	for _, s := range v.statuses {
		if peers.ReplicaOf(s, id).GetRole() == "leader" {
			return true
		}
	}
	return false
}

// replacement reports whether there is a node that could take a replica.
func (v removal) replacement(members []string) bool {
	return slices.ContainsFunc(v.topology.Nodes, func(known shard.Node) bool {
		return known.State == shard.Member && known.Name != v.node && v.statuses[known.Name] != nil && !slices.Contains(members, known.Name)
	})
}
