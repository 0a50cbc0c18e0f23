package cp

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// The lease clock lets a TTL continue after a restart. Each log entry says how much time has passed at
// its leader since that leader's entry before, and the state adds these times up. They never overlap,
// because the entries of a term are proposed before those of the next. Time without a leader does not
// count. So the clock may be slow but is never fast, and no lease ends early.
//
// The clock only affects when a leader proposes the end of a lease. It need not be equal on all
// replicas, and it stands still on those of releases that do not know it.

// stopwatch measures the time between the entries that a leader proposes in one term.
type stopwatch struct {
	term uint64
	last time.Time
}

// measure adds the time since the last call to an entry that is proposed in the given term. The caller
// has just read the term.
func (w *stopwatch) measure(entry *logpb.Batch, term uint64) {
	now := time.Now()
	if term != w.term {
		w.term, w.last = term, now
		return
	}
	elapsed := now.Sub(w.last).Truncate(time.Millisecond)
	if elapsed > 0 {
		w.last = w.last.Add(elapsed)
		entry.ElapsedMs, entry.Term = elapsed.Milliseconds(), term
	}
}

// advanceLeaseClock adds the time of an entry. An entry that entered the log in a later term than it was
// measured in may cover the time of another leader.
func (s *state) advanceLeaseClock(batch *logpb.Batch, log *raft.Log) {
	if ms := batch.GetElapsedMs(); batch.GetTerm() == log.Term && ms > 0 && ms < maxLeaderMS-s.meta.LeaseClockMs {
		s.meta.LeaseClockMs += ms
	}
}

// checkLeaseClock begins all TTLs again if the state was changed without the lease clock: by an earlier
// release, or by a restore.
func (s *state) checkLeaseClock() {
	if s.meta.LeaseClockIndex != s.meta.AppliedIndex {
		s.meta.LeaseFloorMs, s.meta.LeaseClockIndex = s.meta.LeaseClockMs, s.meta.AppliedIndex
	}
}

// timeLeft returns the TTL of a lease, less the time that the lease clock has counted since its renewal.
func (s *state) timeLeft(l *logpb.Lease) time.Duration {
	// The clock counts whole milliseconds, so the first one may have begun before the renewal.
	elapsed := max(0, s.meta.LeaseClockMs-max(l.RenewedMs, s.meta.LeaseFloorMs)-1)
	if mutant.RestartTTLs {
		elapsed = 0
	}
	return time.Duration(l.TtlMs-elapsed) * time.Millisecond
}

// These limit the time between two entries of a leader whose group has leases.
const (
	minLeaseTick = 250 * time.Millisecond
	maxLeaseTick = time.Minute
)

// tickLeaseClock proposes empty entries while the group has leases and no other entries, until ctx ends.
// The time since the last entry is lost when the leader stops. So the pause is at most a quarter of the
// time for which it has led, and half of the time until the next lease is due.
func (r *Replica) tickLeaseClock(ctx context.Context, _ *raft.Raft) {
	for began := time.Now(); ; {
		v := r.machine.views.Load()
		if v == nil {
			return
		}
		if v.leases == 0 {
			select {
			case <-r.machine.leases.granted:
				continue
			case <-ctx.Done():
				return
			}
		}
		if sleep.For(ctx, min(max(min(time.Since(began)/4, r.machine.leases.untilNext()/2), minLeaseTick), maxLeaseTick)) != nil {
			return
		}
		if now := r.machine.views.Load(); now != nil && now.index == v.index {
			r.tick(ctx)
		}
	}
}

// tick proposes an entry that only carries the time, and reports whether it was applied.
func (r *Replica) tick(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	return succeeds(ctx, r.enqueue(&logpb.Command{Op: logpb.Command_OP_OPEN_TERM}))
}
