package sessions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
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

var errNoFloor = &store.Error{Code: store.Unavailable, Msg: "the catalog has no leader"}

// Floor returns the entry of a group that the mark in seen stands for. It returns WritesLost if the group's keyspace
// has lost writes since the receipt in seen.
func (s *Service) Floor(ctx context.Context, seen token.Deps, group store.GroupID) (store.Entry, error) {
	floor, err := s.awaitMark(ctx, seen.Mark)
	if err == nil && floor.Deps.LostSince(seen, group.Keyspace) {
		err = &store.Error{
			Code: store.WritesLost, Try: "a new session",
			Msg: fmt.Sprintf("the keyspace has lost writes that the session may have seen (%s)", s.describe(group)),
		}
	}
	if err != nil || !floor.Needs(seen.Mark) {
		return nil, err
	}
	return floor.Deps.Entries.Of(group), nil
}

// inFloor returns the part of d that the floor covers and, unless that is empty, the floor's mark.
func inFloor(d token.Entries, floor *catalog.Floor) (covered token.Entries, mark token.Mark) {
	if covered = d.Within(floor.Deps.Entries); !covered.Empty() {
		mark = floor.Mark()
	}
	return covered, mark
}

// withMark returns d with the stable mark in place of what that stands for.
func (s *Service) withMark(d token.Deps) token.Deps {
	return d.Replace(inFloor(d.Entries, s.floors.stable.Load()))
}

// isCrowded reports whether the entries leave a group or a session little space.
func isCrowded(d token.Entries) bool { return d.Size().Bytes > token.Large }

// Shorten reduces the dependencies of a response, so that they do not refill a shortened session. It drops settled entries.
// If the session (marked) or d already has a mark, or if d is still large, it also replaces the entries in the floor by a mark.
func (s *Service) Shorten(d token.Deps, marked bool) token.Deps {
	if at := s.cfg.Catalog.Floor().Position(); s.CheckMark(d.Mark) != nil { // a session must not inherit a rejected mark
		d.Mark = token.Mark{Epoch: at.Epoch, Revision: min(d.Mark.Revision, at.Revision)}
	}
	_, settled := s.deps.progress()
	d.Entries = d.Entries.Beyond(settled)
	if marked || !d.Mark.Empty() || isCrowded(d.Entries) {
		return s.withMark(d)
	}
	return d
}

// Fit returns the dependencies that a write carries in place of the proved ones. If they crowd the group, tidy
// makes room later. refusals is how often the replica has had no room for the write; only then does Fit wait.
//
// Invariant: the result, together with the floor at the result's mark, covers every dependency in proved,
// except those that are settled or belong to a deleted keyspace. No reader has to wait for these.
func (s *Service) Fit(ctx context.Context, group store.GroupID, proved token.Deps, refusals int) (token.Deps, error) {
	if !proved.Mark.Empty() {
		proved = s.withMark(proved)
	}
	if refusals > 0 {
		return s.fitAfterRefusal(ctx, group, proved, refusals)
	}
	r, ok := s.cfg.Replicas.Find(group)
	if !ok || group == contract.CatalogGroup || !isCrowded(r.Deps().Entries.Join(proved.Entries)) ||
		proved.Entries.Beyond(r.Deps().Entries).Empty() {
		return proved, nil
	}
	s.noteCrowded()
	return s.withMark(proved), nil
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
		spilled, mark, err := s.spill(ctx, proved.Entries, floorWait)
		if ctx.Err() != nil {
			return proved, noRoom(group, err)
		}
		return proved.Replace(spilled, mark), nil
	}
	r, ok := s.cfg.Replicas.Find(group)
	pause := (time.Millisecond << refusals) / 2
	if !ok || sleep.For(ctx, pause) != nil {
		return proved, noRoom(group, nil)
	}
	_, settled := s.deps.progress()
	carried, err := replaceByMark(ctx, r, proved, settled, s.floors.stable.Load(), func(d token.Entries) (token.Entries, token.Mark, error) {
		return s.spill(ctx, d, floorWait)
	})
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

// replaceByMark drops the dependencies of a replica and of a write that are settled, are in the floor, or that
// spill moves there. It adds a mark in their place, and returns the dependencies that the write carries.
//
// The invariant of Fit holds for the write, and likewise for the dependencies of the replica, also after an error.
// It never drops a mark, so the dependencies that an earlier mark has replaced stay covered.
func replaceByMark(
	ctx context.Context, r replicas.Replica, proved token.Deps, settled token.Entries, floor *catalog.Floor,
	spill func(token.Entries) (spilled token.Entries, mark token.Mark, err error),
) (carried token.Deps, err error) {
	all := r.Deps().Entries.Join(proved.Entries)
	unsettled := all.Beyond(settled)
	covered, floorMark := inFloor(unsettled, floor)
	notInFloor := unsettled.Beyond(covered)
	spilled, spillMark, spillErr := spill(notInFloor)

	kept := notInFloor.Beyond(spilled)
	dropped := all.Beyond(kept)
	mark := floorMark.Join(spillMark) // the later of the two

	var replaceErr error
	if droppedByReplica := r.Deps().Entries.Within(dropped); !droppedByReplica.Empty() {
		replaceErr = r.Replace(ctx, token.Deps{Entries: droppedByReplica}, token.Deps{Mark: mark})
	}
	return proved.Replace(dropped, mark), cmp.Or(spillErr, replaceErr)
}

// spill moves as much of d into the floor as it can. It returns that part, with the entries of deleted
// keyspaces, and a stable mark that stands for it. They are valid even if there is an error. wait limits the
// wait for the catalog's majority.
func (s *Service) spill(ctx context.Context, d token.Entries, wait time.Duration) (spilled token.Entries, mark token.Mark, err error) {
	spilled, mark, err = s.addToFloor(ctx, d, wait)
	if err := s.awaitStable(ctx, mark); err != nil {
		return token.Entries{}, token.Mark{}, err
	}
	return spilled, mark, err
}

// addToFloor is spill with a mark that may not be stable yet.
func (s *Service) addToFloor(ctx context.Context, d token.Entries, wait time.Duration) (spilled token.Entries, mark token.Mark, err error) {
	spilled, mark = inFloor(d, s.cfg.Catalog.Floor())
	failed := s.spillFailed.Load()
	paused := wait < floorWait && failed != nil && time.Since(*failed) < spillPause
	if paused || !s.cfg.Catalog.HasLeader() {
		return spilled, mark, errNoFloor
	}
	safe, deleted := s.replicated(ctx, d.Beyond(spilled))
	spilled = spilled.Join(deleted)
	if safe.Empty() {
		return spilled, mark, nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var newer token.Mark
	done := make(chan error, 1)
	s.spills.add(safe, func(mark token.Mark, err error) { newer = mark; done <- err })
	select {
	case err = <-done:
		if err != nil {
			return spilled, mark, err
		}
		return spilled.Join(safe), mark.Join(newer), nil
	case <-ctx.Done():
		return spilled, mark, contract.Expired(ctx, "the catalog")
	}
}

// replicated returns the part of d that the death of one node cannot make unreachable, and the part that
// belongs to deleted keyspaces. Every holder of a mark waits for the floor, so nothing else may be in it.
func (s *Service) replicated(ctx context.Context, d token.Entries) (safe, deleted token.Entries) {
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
		if d.Size().IsSmall() || time.Since(began) >= replicationWait || sleep.For(ctx, pause) != nil {
			return safe, deleted
		}
	}
}

// writeFloor adds d to the floor, and returns the mark.
func (s *Service) writeFloor(ctx context.Context, d token.Entries) (token.Mark, error) {
	limited := deadline.Soft(ctx, floorWait)
	defer limited.Free()
	mark, err := s.cfg.Catalog.Spill(limited, d)
	if err != nil {
		now := time.Now()
		s.spillFailed.Store(&now)
		return mark, err
	}
	s.spillFailed.Store(nil)
	s.announcements.add(token.Entries{}, func(token.Entries, error) {})
	return mark, nil
}

// announce makes the catalog's followers apply the last spill. Without another entry in the log they would
// learn of its commit only with the leader's next idle message, and the mark would not be stable until then.
func (s *Service) announce(ctx context.Context, _ token.Entries) (token.Entries, error) {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	return token.Entries{}, s.cfg.Catalog.Touch(ctx)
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
		// A new floor wakes all nodes at once. Without jitter, dozens of them would spill the same entries.
		if sleep.For(ctx, tidyPeriod) != nil || s.isLarge() && sleep.For(ctx, rand.N(tidyPeriod)) != nil {
			return nil
		}
		if _, leads := s.cfg.Replicas.Leader(contract.CatalogGroup); leads && s.cfg.Catalog.Floor().RecordsAfter(s.settling.Load()) >= mergeRecords {
			s.compactFloor(ctx, s.settling.Load(), math.MaxUint64, token.Deps{})
		}
		s.relieveCrowded(ctx)
	}
}

// relieveCrowded shortens the dependencies of this node's ap replicas and cp leaders. It selects the groups that are
// crowded, or that have a mark and many entries in the floor. They drop the entries that are settled or in the floor. If
// that is not enough, a single catalog write adds the rest to the floor. After an error, the next call tries again.
func (s *Service) relieveCrowded(ctx context.Context) {
	crowded := make(map[store.GroupID]replicas.Replica)
	var all []token.Entries
	_, settled := s.deps.progress()
	for id, r := range s.cfg.Replicas.All() {
		d := r.Deps()
		large := isCrowded(d.Entries)
		stale := !d.Mark.Empty() && !d.Entries.Within(s.floors.stable.Load().Deps.Entries).Size().IsSmall()
		if _, ap := r.(replicas.AP); (large || stale) && (ap || r.Status().Role == "leader") {
			crowded[id] = r
			if rest := d.Entries.Beyond(settled).Beyond(s.cfg.Catalog.Floor().Deps.Entries); isCrowded(rest) {
				all = append(all, rest)
			}
		}
	}
	if len(crowded) == 0 {
		return
	}
	spilled, mark, _ := s.spill(ctx, token.JoinAll(all), floorWait)
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	inParallel(ctx, slices.Collect(maps.Keys(crowded)), func(id store.GroupID) {
		_, _ = replaceByMark(ctx, crowded[id], token.Deps{}, settled, s.floors.stable.Load(), func(token.Entries) (token.Entries, token.Mark, error) {
			return spilled, mark, nil
		})
	})
}
