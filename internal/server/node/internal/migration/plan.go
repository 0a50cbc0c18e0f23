package migration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/revision"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// spaceFactor is the disk space of a new replica for each byte of its data, which is also in its log for a while.
const spaceFactor = 2

var errNoCatalog = &store.Error{Code: store.Unavailable, Group: contract.CatalogGroup, Msg: "this node cannot reach the catalog's majority", Try: "kvctl doctor"}

// newJob checks a request and places the new groups.
func (s *Service) newJob(ctx context.Context, r *kvpb.MigrateRequest) (_ *job, err error) {
	if err := contract.CheckName("keyspace", r.GetName()); err != nil {
		return nil, err
	}
	if !s.cfg.Catalog.Sync(ctx) {
		return nil, errNoCatalog
	}
	j := &job{Service: s, topology: s.cfg.Catalog.Topology(), progress: progress{newPhase: make(chan struct{}, 1)}}
	if j.source, err = s.cfg.Catalog.Keyspace(ctx, 0, r.GetName()); err != nil {
		return nil, err
	}
	if backup.IsStaging(r.GetName()) {
		return nil, catalog.ErrStaging
	}
	j.staging = backup.MigrationName(j.source.Name)
	if other, _ := j.topology.Keyspace(j.staging); other.Migration != nil {
		return nil, inProgress(other.Name, other.Migration.Coordinator)
	}
	mode, err := store.ParseMode(cmp.Or(r.GetMode(), j.source.Mode.String()))
	if err != nil {
		return nil, err
	}
	w, err := store.ParseW(r.GetW())
	if err != nil {
		return nil, err
	}
	j.statuses = s.cfg.Peers.Statuses(ctx, catalog.NodeNames(j.topology))
	alive := func(node string) bool { return j.statuses[node] != nil }
	j.target, err = catalog.PlanMigration(j.topology, j.source, mode, cmp.Or(r.GetGroups(), j.source.Groups), w, alive)
	return j, err
}

// plan checks that the source can be migrated now, and estimates the space that this takes.
func (j *job) plan(ctx context.Context) (*kvpb.MigrationPlan, error) {
	limited, cancel := withPatience(ctx, confirmWait)
	defer cancel()
	state, err := j.confirmSource(limited)
	if err != nil {
		return nil, err
	}
	if j.source.Mode == store.CP && j.target.Mode == store.AP {
		// Each ap value also has a dot and a stamp. The node counts with its own permissions, and each page has a timeout.
		const apValueBytes = 30
		keys, err := j.cfg.Client.Keyspace(j.source.Name).Count(protocol.WithoutUser(ctx), store.Query{}, client.In(j.cfg.Client.NewSession()))
		if err != nil {
			return nil, &store.Error{Code: store.Unavailable, Msg: "cannot count the keys to estimate their size on ap", Try: "kvctl doctor", Cause: err}
		}
		state.size += apValueBytes * keys
	}
	j.target.FirstRevision = firstRevision(max(state.revision, j.source.FirstRevision), j.cfg.Catalog.Clock())
	plan := &kvpb.MigrationPlan{From: protocol.ToKeyspace(j.source), To: protocol.ToKeyspace(j.target), SizeBytes: state.size}
	if j.target.Durability == store.Memory {
		return plan, nil
	}
	groups := make(map[string]uint64)
	for _, node := range slices.Concat(j.target.Placement...) {
		groups[node]++
	}
	for _, node := range slices.Sorted(maps.Keys(groups)) {
		space := &kvpb.MigrationSpace{Node: node, NeededBytes: spaceFactor * state.size * groups[node] / uint64(j.target.Groups)}
		if disk := j.statuses[node].GetDisk(); disk != nil {
			space.AvailableBytes = new(disk.GetRoom())
		}
		plan.Space = append(plan.Space, space)
	}
	return plan, nil
}

// firstRevision returns the revision at which the copy begins. If the source is ahead of the clock, it leaves room only
// for the writes during the copy, because a later keyspace of that name would begin at the clock again.
func firstRevision(known uint64, now time.Time) uint64 {
	const headroom = 1_000_000 // one second of the clock
	return min(revision.After(known, now), max(revision.After(0, now), known+headroom))
}

func checkSpace(plan *kvpb.MigrationPlan) error {
	if to := plan.To; plan.From.Mode == store.CP.String() && to.Mode != plan.From.Mode && to.QuotaBytes > 0 && plan.SizeBytes >= to.QuotaBytes {
		msg := fmt.Sprintf("on ap the keyspace would hold about %s; its quota is %s", format.RoundSize(plan.SizeBytes), format.RoundSize(to.QuotaBytes))
		return advice.RaiseQuota(to.Name, plan.SizeBytes).On(&store.Error{Code: store.QuotaExceeded, Reason: store.KeyspaceFull, Msg: msg})
	}
	for _, s := range plan.Space {
		if s.AvailableBytes != nil && s.GetAvailableBytes() < s.NeededBytes {
			return advice.Format("%v", advice.Room(s.Node)).On(&store.Error{
				Code: store.QuotaExceeded, Node: s.Node,
				Msg: fmt.Sprintf("the copy needs %s of disk space, and %s are available", format.RoundSize(s.NeededBytes), format.RoundSize(s.GetAvailableBytes())),
			})
		}
	}
	return nil
}
