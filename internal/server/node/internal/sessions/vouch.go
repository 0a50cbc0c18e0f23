package sessions

import (
	"context"
	"slices"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A session inherits the dependencies of every group that it uses, even if the writes are beyond a partition. They
// were proved before the group recorded them, so the node that has passed them on can vouch for them.

// Vouch returns this node's evidence of writes in some groups. It ignores cached proofs, which nodes would otherwise
// renew for each other forever.
func (s *Service) Vouch(groups []store.GroupID) rpc.Evidence {
	if mutant.ProveInheritedDependencies {
		return rpc.Evidence{}
	}
	set := make(map[store.GroupID]bool, len(groups))
	for _, group := range groups {
		set[group] = true
	}
	wanted := func(group store.GroupID) bool { return set[group] }
	recorded := []token.Deps{s.newestFloor().Deps.Select(wanted)}
	for _, r := range s.cfg.Replicas.All() {
		recorded = append(recorded, r.Deps().Select(wanted))
	}
	_, settled := s.deps.progress()
	return rpc.Evidence{Recorded: token.JoinAll(recorded), Settled: settled.Select(wanted)}
}

// proveLocally proves the components of d that this node holds or has recorded. It also proves the current state of
// its replicas of these groups, which shows whether a group was restored.
func (s *Service) proveLocally(d token.Deps) {
	proved := []token.Deps{s.Vouch(slices.Collect(d.Groups())).Recorded}
	for group, entry := range d.All() {
		r, ok := s.cfg.Replicas.Find(group)
		if !ok {
			continue
		}
		if h, serves := r.Holding(entry); serves {
			asked, _ := token.DepsOf(group, entry) // all three were encoded by this node
			lacks, _ := token.DepsOf(group, h.Lacks)
			current, _ := token.DepsOf(group, h.Current)
			proved = append(proved, asked.Beyond(lacks), current)
		}
	}
	s.deps.prove(token.JoinAll(proved))
}

// askPeersToVouch asks all other nodes for evidence in the background. Concurrent writes share the calls.
func (s *Service) askPeersToVouch(d token.Deps) {
	if !s.cfg.Catalog.Version().Allows(clusterversion.Holdings) {
		return
	}
	for _, node := range s.otherNodes() {
		s.peer(node).vouches.add(d, func(token.Deps, error) {})
	}
}

// askToVouch asks a node about the groups in which d is still unproved, and remembers its evidence. The question names
// no entries: d is the join of several sessions, in which a forged entry would hide the real ones.
func (s *Service) askToVouch(ctx context.Context, node string, d token.Deps) error {
	ctx, cancel := context.WithTimeout(ctx, s.peer(node).patience())
	defer cancel()
	groups := slices.Collect(s.deps.unproved(d).Groups())
	if len(groups) == 0 {
		return nil
	}
	held, e, err := s.cfg.Pool.Vouch(ctx, node, groups)
	s.noteHeld(held)
	s.deps.addEvidence(e.Recorded, e.Settled)
	return err
}

// otherNodes returns the nodes of the cluster, without this one.
func (s *Service) otherNodes() []string {
	return slices.DeleteFunc(catalog.NodeNames(s.cfg.Catalog.Topology()), func(node string) bool { return node == s.cfg.Node })
}

// isDeleted reports whether this node knows, without asking the catalog's majority, that a group does not exist.
func (s *Service) isDeleted(group store.GroupID) bool {
	knew := s.deps.knows(group.Keyspace) // before the look at what there is now
	k, exists := s.cfg.Catalog.Topology().KeyspaceByID(group.Keyspace)
	return exists && group.Shard >= k.Groups || !exists && knew
}
