package sessions

import (
	"context"
	"slices"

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
	recorded := []token.Entries{s.newestFloor().Deps.Entries.Select(wanted)}
	for _, r := range s.cfg.Replicas.All() {
		recorded = append(recorded, r.Deps().Entries.Select(wanted))
	}
	_, settled := s.deps.progress()
	return rpc.Evidence{Recorded: token.Deps{Entries: token.JoinAll(recorded)}, Settled: token.Deps{Entries: settled.Select(wanted)}}
}

// askPeersToVouch asks all other nodes for evidence in the background. Concurrent writes share the calls.
func (s *Service) askPeersToVouch(d token.Entries) {
	for _, node := range s.otherNodes() {
		s.peer(node).vouches.add(d, func(token.Entries, error) {})
	}
}

// askToVouch asks a node about the groups in which d is still unproved, and remembers its evidence. The question names
// no entries: d is the join of several sessions, in which a forged entry would hide the real ones.
func (s *Service) askToVouch(ctx context.Context, node string, d token.Entries) error {
	ctx, cancel := context.WithTimeout(ctx, s.peer(node).patience())
	defer cancel()
	groups := slices.Collect(s.deps.unproved(d).Groups())
	if len(groups) == 0 {
		return nil
	}
	held, e, err := s.cfg.Pool.Vouch(ctx, node, groups)
	s.noteHeld(held)
	s.deps.addEvidence(e.Recorded.Entries, e.Settled.Entries)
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
