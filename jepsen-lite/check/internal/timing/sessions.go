package timing

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// This file checks that the two remedies for a refused session work: a new session, and giving up writes. It also
// checks that a watch does not wait for lost writes forever.

// maxGivenUp is how many given-up writes a session must remember.
const maxGivenUp = 64

// session is the state of a session. Its process gives it a new name when it has given up writes.
type session struct {
	first   *history.Op
	givenUp []givenUp
}

type givenUp struct {
	history.GivenUp
	by *history.Op
}

// refusedSession looks for a session that is refused for writes that it cannot depend on.
func refusedSession(r *record.Record) *verdict.Violation {
	sessions, renamed := map[string]*session{}, map[int]*session{}
	unreachable := map[*session]bool{}
	var again *verdict.Violation
	for _, op := range r.Ops {
		if op.Session == "" {
			continue
		}
		s := cmp.Or(sessions[op.Session], renamed[op.Process])
		if s == nil {
			s = &session{first: op}
		}
		sessions[op.Session] = s
		if delete(renamed, op.Process); len(op.GaveUp) > 0 {
			renamed[op.Process] = s
		}
		if v := s.refusedForOldLoss(r, op, unreachable); v != nil {
			return v
		}
		again = cmp.Or(again, s.refusedAgain(r, op))
	}
	return again
}

// refusedForOldLoss returns a violation if op is refused because of its session, and that began long after the
// last fault. A busy machine can cause SessionUnreachable, so that counts only in several sessions, which
// unreachable collects.
func (s *session) refusedForOldLoss(r *record.Record, op *history.Op, unreachable map[*session]bool) *verdict.Violation {
	if op.Code != store.TokenMismatch && op.Code != store.WritesLost && op.Code != store.SessionUnreachable {
		return nil
	}
	// The context of a write may be older than its session.
	if op.Covers != nil || lastFault(r, op.End) < 0 || s.first.Start < r.Deadline(0, reorderTimeAfterLoss, op.End) {
		return nil
	}
	if unreachable[s] = true; op.Code == store.SessionUnreachable && len(unreachable) < blockedCalls {
		return nil
	}
	return verdict.Violationf(slices.Compact([]*history.Op{s.first, op}), "%s of %s at %s was rejected (%s), although its session %s began at %s, more than %v after the last fault",
		op.Kind, record.KeyOf(op), show.Time(op.Start), show.Code(op), show.Text(op.Session), show.Time(s.first.Start), reorderTimeAfterLoss)
}

// refusedAgain notes what the session has given up after op. It returns a violation if the session had given
// up one of these writes before, and no replica can have shown it since.
func (s *session) refusedAgain(r *record.Record, op *history.Op) *verdict.Violation {
	for _, now := range op.GaveUp {
		for _, was := range s.givenUp {
			same := was.Group == now.Group && was.Writer == now.Writer && was.UpTo == now.UpTo
			if same && (was.Lost || whileDown(r, was.by, op)) && !recoveredBetween(r, now.Group, was.by, op) {
				return verdict.Violationf([]*history.Op{was.by, op}, "%s of %s at %s was rejected (%s) for the write %s:%d of group %s, which its session had given up at %s",
					op.Kind, record.KeyOf(op), show.Time(op.Start), show.Code(op), show.Text(now.Writer), now.UpTo, show.Text(now.Group), show.Time(was.by.Start))
			}
		}
	}
	if len(s.givenUp)+len(op.GaveUp) > maxGivenUp {
		s.givenUp = nil
	}
	if len(op.GaveUp) <= maxGivenUp {
		for _, now := range op.GaveUp {
			s.givenUp = append(s.givenUp, givenUp{now, op})
		}
	}
	return nil
}

// stuckWatch looks for an ap watch that keeps failing at one position although all nodes are reachable. It must
// resume, or fail with an error that tells the application to scan again.
func stuckWatch(r *record.Record) *verdict.Violation {
	wait := reorderTime
	if len(r.History.Losses) > 0 { // the actors of a removed node must be closed first
		wait = reorderTimeAfterLoss
	}
	type position struct {
		process      int
		group, since string
	}
	rejected := map[position][]*history.Op{}
	for _, op := range r.Ops {
		if op.Kind != history.Watch || op.Since == "" || op.Start < r.Deadline(0, wait, op.End) {
			continue
		}
		at := position{op.Process, op.Group, op.Since}
		if op.Code != store.SessionUnreachable && !unserved(op) {
			delete(rejected, at)
		} else if rejected[at] = append(rejected[at], op); len(rejected[at]) == blockedCalls {
			return verdict.Violationf(rejected[at], "a watch of %s cannot resume: it failed %d times (%s) from %s on, more than %v after the last fault",
				show.Text(op.Keyspace), blockedCalls, show.Code(op), show.Time(rejected[at][0].Start), wait)
		}
	}
	return nil
}

// whileDown reports whether one node was dead from the beginning of first to the end of last, and all others ran.
func whileDown(r *record.Record, first, last *history.Op) bool {
	return slices.ContainsFunc(r.History.Faults, func(w history.Window) bool {
		return w.Fault == "down" && w.Since < first.Begin && last.End <= w.Until && alone(r, w)
	})
}

// recoveredBetween reports whether an ap group was recovered between the beginning of first and the end of last. A
// recovered group counts the writes of closed actors as applied, so a session can see them, and lose them again.
func recoveredBetween(r *record.Record, group string, first, last *history.Op) bool {
	return slices.ContainsFunc(r.History.Restores, func(restore history.Restore) bool {
		hasShard := slices.ContainsFunc(restore.Groups, func(g history.RestoredGroup) bool { return record.InShard(group, g.Shard) })
		inOtherKeyspace := func(op *history.Op) bool { return op.Group == group && op.Keyspace != restore.Keyspace }
		return restore.Mode == "ap" && restore.Partial && first.Begin < restore.Seq && restore.Since < last.End && hasShard && !r.Any(inOtherKeyspace)
	})
}
