package sessions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// This file moves dependencies into the catalog's floor, and resolves the marks that stand for them.

const (
	// spillWait is how long a request waits for the catalog if it can do without.
	spillWait = 250 * time.Millisecond
	// spillPause is how long such requests do without after a write to the floor has failed.
	spillPause = time.Second
	// floorWait limits a write to the floor.
	floorWait = 2 * time.Second
	// replicationWait is how long a spill waits for ap writes to reach a second member.
	replicationWait = 30 * time.Millisecond
	// maxRefusals is how often a write may find no room in its group. The pauses add up to half a second.
	maxRefusals = 9
	// mergeRecords is the number of new records from which on the catalog's leader merges them.
	mergeRecords = 64
	// tidyPeriod is the interval at which a node tidies up while the floor is in use.
	tidyPeriod = 250 * time.Millisecond
)

var errNoFloor = &store.Error{Code: store.Unavailable, Msg: "the catalog has no leader, or the upgrade is not finished"}

// Floor returns the entry of a group that a mark stands for. It returns WritesLost if the group's keyspace has lost
// writes since the receipt beside the mark.
func (s *Service) Floor(ctx context.Context, mark token.Deps, group store.GroupID) (store.Entry, error) {
	floor, err := s.awaitMark(ctx, mark)
	if err == nil && floor.Deps.LostSince(mark, group.Keyspace) {
		err = &store.Error{
			Code: store.WritesLost, Try: "a new session",
			Msg: fmt.Sprintf("the keyspace has lost writes that the session may have seen (%s)", s.describe(group)),
		}
	}
	if err != nil || !floor.Needs(mark) {
		return nil, err
	}
	return floor.Deps.Of(group), nil
}

// beyondFloor returns the part of d that the floor does not cover, and the floor's mark if it covers anything.
func beyondFloor(d token.Deps, floor *catalog.Floor) (rest, mark token.Deps) {
	if d.Within(floor.Deps).Empty() {
		return d, token.Deps{}
	}
	return d.Beyond(floor.Deps), floor.Mark()
}

// withMark returns d with the floor's mark in place of what the floor covers.
func withMark(d token.Deps, floor *catalog.Floor) token.Deps {
	rest, mark := beyondFloor(d, floor)
	return rest.Join(mark)
}

// Shorten returns the dependencies of an answer without those in the floor. Otherwise a session would
// learn again what it has just dropped. It gives a mark to no session that can do without.
func (s *Service) Shorten(deps store.Deps, marked bool) store.Deps {
	floor := s.floors.stable.Load()
	if floor.Deps.Empty() {
		return deps
	}
	d, err := token.DecodeDeps(deps)
	if err != nil || !marked && d.Mark().Empty() && !d.Size().Exceeds(token.Large) {
		return deps
	}
	return withMark(d, floor).Encode()
}

// Fit returns the dependencies that a write carries in place of the proved ones. If they crowd the group, tidy
// makes room later. refusals is how often the replica has had no room for the write; only then does Fit wait.
//
// Invariant: the result, together with the floor at the result's mark, covers every dependency in proved,
// except those that are settled or belong to a deleted keyspace. No reader has to wait for these.
func (s *Service) Fit(ctx context.Context, group store.GroupID, proved token.Deps, refusals int) (token.Deps, error) {
	if !proved.Mark().Empty() {
		proved = withMark(proved, s.floors.stable.Load())
	}
	if refusals > 0 {
		return s.fitAfterRefusal(ctx, group, proved, refusals)
	}
	r, ok := s.cfg.Replicas.Find(group)
	if !ok || group == store.CatalogGroup || !crowds(r.Deps(), proved) {
		return proved, nil
	}
	s.noteCrowded()
	return withMark(proved, s.floors.stable.Load()), nil
}

// noteCrowded wakes the loops that make room in groups.
func (s *Service) noteCrowded() {
	wake.Notify(s.crowded)
	wake.Notify(s.untidy)
}

// fitAfterRefusal is Fit for a write that the replica has refused. It first spills only the write's dependencies,
// because a mark nearly always fits. After further refusals it pauses, and also spills those of the group.
// It returns an error if the write is not to be tried again.
func (s *Service) fitAfterRefusal(ctx context.Context, group store.GroupID, proved token.Deps, refusals int) (token.Deps, error) {
	if s.noteCrowded(); refusals == 1 {
		spilled, mark, err := s.spill(ctx, proved.Without(store.CatalogGroup), floorWait)
		if ctx.Err() != nil {
			return proved, noRoom(group, err)
		}
		return proved.Beyond(spilled).Join(mark), nil
	}
	r, ok := s.cfg.Replicas.Find(group)
	pause := (time.Millisecond << refusals) / 2
	if !ok || sleep.For(ctx, pause) != nil {
		return proved, noRoom(group, nil)
	}
	carried, err := s.makeRoom(ctx, r, proved)
	if refusals >= maxRefusals || ctx.Err() != nil {
		return carried, noRoom(group, err)
	}
	return carried, nil // the group may have room in spite of err
}

// noRoom returns the error for a write whose dependencies do not fit into its group. cause may be nil.
func noRoom(group store.GroupID, cause error) error {
	e := &store.Error{
		Code: store.SessionUnreachable,
		Msg:  fmt.Sprintf("group %v has no capacity for the session's dependencies, and they cannot be moved to the catalog", group),
		Try:  "again when a majority of the nodes is reachable, or a new session",
	}
	if cause != nil {
		e.Msg += ": " + store.AsError(cause).Msg
	}
	return e
}

// crowds reports whether a write adds something to the noted dependencies that leaves little room.
func crowds(noted, proved token.Deps) bool {
	return noted.Join(proved).Size().Exceeds(token.Large) && !proved.Without(store.CatalogGroup).Beyond(noted).Empty()
}

// makeRoom calls replaceByMark with what this node knows.
func (s *Service) makeRoom(ctx context.Context, r replicas.Replica, proved token.Deps) (token.Deps, error) {
	_, settled := s.deps.progress()
	return replaceByMark(ctx, r, proved, settled, s.floors.stable.Load(), func(d token.Deps) (spilled, mark token.Deps, err error) {
		return s.spill(ctx, d, floorWait)
	})
}

// replaceByMark drops the dependencies of a replica and of a write that are settled, are in the floor, or that
// spill moves there. It adds a mark in their place, and returns the dependencies that the write carries.
//
// The invariant of Fit holds for the write, and likewise for the dependencies of the replica, also after an error.
// It never drops a mark, so the dependencies that an earlier mark has replaced stay covered.
func replaceByMark(
	ctx context.Context, r replicas.Replica, proved, settled token.Deps, floor *catalog.Floor,
	spill func(token.Deps) (spilled, mark token.Deps, err error),
) (carried token.Deps, err error) {
	all := r.Deps().Join(proved).Without(store.CatalogGroup)
	unsettled := all.Beyond(settled)
	notInFloor, floorMark := beyondFloor(unsettled, floor)
	spilled, spillMark, spillErr := spill(notInFloor)

	kept := notInFloor.Beyond(spilled)
	dropped := all.Beyond(kept)
	mark := floorMark.Join(spillMark) // the later of the two

	var replaceErr error
	if droppedByReplica := r.Deps().Within(dropped); !droppedByReplica.Empty() {
		replaceErr = r.Replace(ctx, droppedByReplica, mark)
	}
	return proved.Beyond(dropped).Join(mark), cmp.Or(spillErr, replaceErr)
}

// spill moves as much of d into the floor as it can. It returns that part, with the entries of deleted
// keyspaces, and a stable mark that stands for it. They are valid even if there is an error. wait limits the
// wait for the catalog's majority.
func (s *Service) spill(ctx context.Context, d token.Deps, wait time.Duration) (spilled, mark token.Deps, err error) {
	spilled, mark, err = s.addToFloor(ctx, d, wait)
	if err := s.awaitStable(ctx, mark); err != nil {
		return token.Deps{}, token.Deps{}, err
	}
	return spilled, mark, err
}

// addToFloor is spill with a mark that may not be stable yet.
func (s *Service) addToFloor(ctx context.Context, d token.Deps, wait time.Duration) (spilled, mark token.Deps, err error) {
	rest, mark := beyondFloor(d, s.cfg.Catalog.Floor())
	spilled = d.Beyond(rest)
	failed := s.spillFailed.Load()
	paused := wait < floorWait && failed != nil && time.Since(*failed) < spillPause
	if paused || !s.cfg.Catalog.Version().Allows(clusterversion.Floor) || !s.cfg.Catalog.HasLeader() {
		return spilled, mark, errNoFloor
	}
	safe, deleted := s.replicated(ctx, rest)
	spilled = spilled.Join(deleted)
	if safe.Empty() {
		return spilled, mark, nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var newer token.Deps
	done := make(chan error, 1)
	s.spills.add(safe, func(mark token.Deps, err error) { newer = mark; done <- err })
	select {
	case err = <-done:
		if err != nil {
			return spilled, mark, err
		}
		return spilled.Join(safe), mark.Join(newer), nil
	case <-ctx.Done():
		return spilled, mark, store.Expired(ctx, "the catalog")
	}
}

// replicated returns the part of d that the death of one node cannot make unreachable, and the part that
// belongs to deleted keyspaces. Every holder of a mark waits for the floor, so nothing else may be in it.
func (s *Service) replicated(ctx context.Context, d token.Deps) (safe, deleted token.Deps) {
	down := s.downNodes()
	isSafe := func(f *finding) bool {
		lacks := func(node string) bool { return !slices.Contains(f.holders, node) && !slices.Contains(down, node) }
		return f.isHeld() && (f.mode == store.CP || len(f.holders) > 1 || !slices.ContainsFunc(f.members, lacks))
	}
	for began, pause := time.Now(), time.Millisecond; ; pause *= 2 {
		v := s.locate(ctx, d, locateWait)
		s.ask(ctx, v, s.slowNodes(), isSafe)
		safe, deleted = safe.Join(v.where(isSafe)), deleted.Join(v.deleted)
		d = v.where(func(f *finding) bool { return f.isHeld() && !isSafe(f) })
		if !d.Size().Exceeds(token.Small) || time.Since(began) >= replicationWait || sleep.For(ctx, pause) != nil {
			return safe, deleted
		}
	}
}

// writeFloor adds d to the floor, and returns the mark.
func (s *Service) writeFloor(ctx context.Context, d token.Deps) (token.Deps, error) {
	limited := deadline.Soft(ctx, floorWait)
	defer limited.Free()
	mark, err := s.cfg.Catalog.Spill(limited, d)
	if err != nil {
		now := time.Now()
		s.spillFailed.Store(&now)
		return mark, err
	}
	s.spillFailed.Store(nil)
	s.announcements.add(token.Deps{}, func(token.Deps, error) {})
	return mark, nil
}

// announce makes the catalog's followers apply the last spill. Without another entry in the log they would
// learn of its commit only with the leader's next idle message, and the mark would not be stable until then.
func (s *Service) announce(ctx context.Context, _ token.Deps) (token.Deps, error) {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	return token.Deps{}, s.cfg.Catalog.Touch(ctx)
}

// compactFloor merges the records that were created between two revisions, without what is settled.
func (s *Service) compactFloor(ctx context.Context, after, upTo uint64, settled token.Deps) {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	if err := s.cfg.Catalog.CompactFloor(ctx, after, upTo, settled); err != nil {
		s.cfg.Logger.Debug("the floor is not compacted yet", "node", s.cfg.Node, "error", err)
	}
}

// tidy runs until ctx ends. It makes room in crowded groups, and merges new records of the floor on the catalog's leader.
func (s *Service) tidy(ctx context.Context) error {
	for {
		// While the floor is in use, peers may crowd an ap replica without any local write.
		if stabilized := s.floors.stabilized.Next(); s.floors.stable.Load().Deps.Empty() {
			select {
			case <-s.untidy:
			case <-stabilized:
			case <-ctx.Done():
			}
		}
		if sleep.For(ctx, tidyPeriod) != nil {
			return nil
		}
		if _, leads := s.cfg.Replicas.Leader(store.CatalogGroup); leads && s.cfg.Catalog.Floor().RecordsAfter(s.settling.Load()) >= mergeRecords {
			s.compactFloor(ctx, s.settling.Load(), math.MaxUint64, token.Deps{})
		}
		s.relieveCrowded(ctx)
	}
}

// relieveCrowded spills the dependencies of all Large groups that this node can write to, with one write to the floor.
// It ignores errors, because the next round tries again.
func (s *Service) relieveCrowded(ctx context.Context) {
	crowded := make(map[store.GroupID]replicas.Replica)
	var all []token.Deps
	for id, r := range s.cfg.Replicas.All() {
		if _, ap := r.(replicas.AP); r.Deps().Size().Exceeds(token.Large) && (ap || r.Status().Role == "leader") {
			crowded[id], all = r, append(all, r.Deps())
		}
	}
	if len(crowded) == 0 {
		return
	}
	_, settled := s.deps.progress()
	spilled, mark, _ := s.spill(ctx, token.JoinAll(all).Without(store.CatalogGroup).Beyond(settled), floorWait)
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	inParallel(ctx, slices.Collect(maps.Keys(crowded)), func(id store.GroupID) {
		_, _ = replaceByMark(ctx, crowded[id], token.Deps{}, settled, s.floors.stable.Load(), func(token.Deps) (token.Deps, token.Deps, error) {
			return spilled, mark, nil
		})
	})
}
