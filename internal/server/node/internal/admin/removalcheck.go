package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// tryMajority is the advice for a cp group without a majority.
var tryMajority = advice.Format("%v; if they are permanently lost, keep their directories, and %v", advice.BringBack(), advice.RecoverCluster().IfGone())

// tryAdding is the advice if no node can take a replica.
var tryAdding = advice.Format("%v first", advice.AddNode())

// removal is a node that should leave, with the state of the cluster at that time. Nodes that are being removed
// already count as gone. The catalog records the removal only if no other was recorded meanwhile.
type removal struct {
	topology shard.Topology
	node     string
	dead     bool
	statuses map[string]*kvpb.StatusResponse // of the nodes that answer
}

var errNoLeader = errors.New("it has no leader")

// check returns an error if the removal would lose data or a majority, or could not be completed.
func (v removal) check() error {
	switch answers := v.statuses[v.node] != nil; {
	case answers && v.dead:
		return v.refuse(store.Invalid, v.node+" responds, so it is not dead", advice.Remove(v.node).Advice())
	case !answers && !v.dead:
		return v.refuse(store.Unavailable, v.node+" does not respond, so it cannot hand over its replicas",
			advice.Format("%v; %v", advice.Restart(v.node), protocol.RedundancyOf(v.node, v.topology, v.statuses).AdviceIfGone(v.node)))
	}
	for _, k := range v.topology.Keyspaces {
		for s := range uint32(len(k.Placement)) {
			if !slices.Contains(k.Members(s), v.node) {
				continue
			}
			if err := v.checkGroup(k, s); err != nil {
				return err
			}
		}
	}
	if v.dead {
		return nil // the catalog has a majority, and needs fewer votes without the node
	}
	return v.checkCatalog()
}

func (v removal) refuse(code store.Code, msg string, try advice.Advice) *store.Error {
	return try.On(&store.Error{Code: code, Op: "remove", Node: v.node, Msg: msg + "; nothing was changed"})
}

// checkGroup requires a member with the data, and on cp a leader. That suffices for a dead node, because the group
// works without it. A living node needs members that can take over: on cp a majority, and on ap all that stay.
func (v removal) checkGroup(k shard.Keyspace, s uint32) error {
	id := store.GroupID{Keyspace: k.ID, Shard: s}
	name := fmt.Sprintf("group %v of %s", id, k.Name)
	stay := v.staying(k, s)
	newcomers := min(max(0, k.Replicas-len(stay)), v.replacements(k.Members(s)))
	switch lost := protocol.IsLost(k, s, v.statuses); {
	case lost && mutant.HideLostGroups:
		return v.refuse(store.Invalid, v.node+" has the only replica of "+name, tryAdding)
	case lost:
		return v.refuse(store.Invalid, "no reachable node has the data of "+name,
			advice.Format("%v; if they are permanently lost, keep their directories, and %v",
				advice.BringBack(v.silent(k.Members(s))...).As("bring back one of its members"), advice.RecoverGroups(k.Name)))
	case k.Mode == store.CP && !v.led(id):
		e := v.refuse(store.Unavailable, name+" cannot change its members now", tryMajority)
		e.Cause = errNoLeader
		return e
	case v.dead:
		return nil
	case len(stay)+newcomers == 0:
		return v.refuse(store.Invalid, fmt.Sprintf("%s has the only replica of %s that stays, and no other node can take it", v.node, name),
			advice.Format("%v, or kvctl keyspace delete %s", tryAdding, k.Name))
	case k.Mode == store.AP:
		if away := v.unhealthy(id, stay, stay); len(away) > 0 {
			return v.refuse(store.Unavailable,
				fmt.Sprintf("%s cannot give away what it has of %s while %s is away", v.node, name, strings.Join(away, ", ")),
				advice.BringBack(away...).Advice())
		}
		return nil
	}
	lacking := v.unhealthy(id, stay, k.Move(s).Joining)
	if members := len(stay) + newcomers; members-len(lacking) <= members/2 {
		return v.refuse(store.Unavailable,
			fmt.Sprintf("without %s, %d of %d members of %s would be healthy, which is not a majority", v.node, members-len(lacking), members, name),
			advice.BringBack(lacking...).Advice())
	}
	return nil
}

func (v removal) checkCatalog() error {
	var stay []string
	for _, known := range v.topology.Nodes {
		if v.stays(known.Name) {
			stay = append(stay, known.Name)
		}
	}
	lacking := v.unhealthy(contract.CatalogGroup, stay, nil)
	switch healthy := len(stay) - len(lacking); {
	case len(stay) == 0 && len(v.topology.Nodes) == 1:
		return v.refuse(store.Invalid, v.node+" is the only node", advice.Text("kvctl cluster destroy"))
	case len(stay) == 0:
		return v.refuse(store.Invalid, "all other nodes are being removed", tryAdding)
	case healthy <= len(stay)/2:
		return v.refuse(store.Unavailable,
			fmt.Sprintf("without %s, %d of %d nodes would be healthy, and the catalog needs a majority", v.node, healthy, len(stay)),
			advice.BringBack(lacking...).Advice())
	}
	return nil
}

// stays reports whether a node is in the cluster after this removal, and after those in progress.
func (v removal) stays(name string) bool {
	known, ok := v.topology.ByName(name)
	return ok && known.State == shard.Member && name != v.node
}

// staying returns the members of a group after the removal, without a replacement. If the node was to take
// the place of a member that can stay, that member stays.
func (v removal) staying(k shard.Keyspace, s uint32) []string {
	stay := slices.DeleteFunc(k.Target(s), func(name string) bool { return !v.stays(name) })
	for _, name := range k.Serving(s) {
		if v.stays(name) && len(stay) < k.Replicas && !slices.Contains(stay, name) {
			stay = append(stay, name)
		}
	}
	return stay
}

// unhealthy returns the nodes whose replica of the group is not ready. Joining nodes only need to answer.
func (v removal) unhealthy(id store.GroupID, names, joining []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return peers.ReplicaOf(v.statuses[name], id).GetReady() || slices.Contains(joining, name) && v.statuses[name] != nil
	})
}

// silent returns those of the nodes that do not answer.
func (v removal) silent(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.statuses[name] != nil })
}

func (v removal) led(id store.GroupID) bool {
	for _, s := range v.statuses {
		if peers.ReplicaOf(s, id).GetRole() == "leader" {
			return true
		}
	}
	return false
}

// replacements counts the nodes that could take a replica of a group with these members.
func (v removal) replacements(members []string) (count int) {
	for name := range v.statuses {
		if v.stays(name) && !slices.Contains(members, name) {
			count++
		}
	}
	return count
}
