package setback

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Inspector is a cluster that can read the disks of nodes that are down.
type Inspector interface {
	// Revisions returns the highest revision of each cp group on the named nodes.
	Revisions(nodes ...string) (map[store.GroupID]uint64, error)
	// KeyspaceIDs returns the IDs by name, from the most recent copy of the catalog on the named nodes.
	KeyspaceIDs(nodes ...string) (map[string]uint64, error)
}

// BeginRecovery is called before cluster recover, when all nodes are down. End must be called before one of the
// survivors starts.
func (r *Recorder) BeginRecovery(_ context.Context, survivors []string) (*Setback, error) {
	disks, ok := r.cluster.(Inspector)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Msg: "the disks of this kind of cluster cannot be read"}
	}
	before, err := revisionsByNode(disks, survivors)
	if err != nil {
		return nil, err
	}
	since := r.rec.Seq()
	return &Setback{func(context.Context) {
		after, err := revisionsByNode(disks, survivors)
		ids, unread := disks.KeyspaceIDs(survivors...)
		for _, name := range r.keyspaces {
			restore := history.Restore{Keyspace: name, Since: since, Copied: since, Partial: true}
			if errors.Join(err, unread) == nil && r.isInUse(name, ids[name]) {
				if restore.Groups = forced(ids[name], before, after); len(restore.Groups) == 0 {
					continue
				}
			}
			r.rec.Restore(restore)
		}
	}}, nil
}

// isInUse reports whether a recovered catalog has the keyspace that the clients have used. id is 0 if it has none
// with the name. A catalog that is forced may lack a deletion or a creation.
func (r *Recorder) isInUse(name string, id uint64) bool {
	_, deleting := r.deleting.Load(name)
	return id == 0 && deleting || id > 0 && id >= r.rec.NewID(name)
}

// nodeRevisions has the revisions of the groups on each of several nodes.
type nodeRevisions []map[store.GroupID]uint64

func revisionsByNode(disks Inspector, nodes []string) (all nodeRevisions, err error) {
	for _, node := range nodes {
		revisions, err := disks.Revisions(node)
		if err != nil {
			return nil, err
		}
		all = append(all, revisions)
	}
	return all, nil
}

// forced returns the groups of a keyspace that a recovery has forced. Only forcing raises the revision of a replica
// whose node is down.
func forced(keyspace uint64, before, after nodeRevisions) (groups []history.RestoredGroup) {
	for node, revisions := range after {
		for id, next := range revisions {
			if kept := before[node][id]; id.Keyspace == keyspace && id != contract.CatalogGroup && next > kept {
				groups = append(groups, history.RestoredGroup{Shard: id.Shard, Kept: kept, Next: next})
			}
		}
	}
	slices.SortFunc(groups, func(a, b history.RestoredGroup) int { return cmp.Compare(a.Shard, b.Shard) })
	return groups
}
