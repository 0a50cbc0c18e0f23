package cp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// janitor does the regular work of the group's leader, by proposing commands: it ends leases, cuts the
// history of changes, aborts restores that were given up, and keeps the lease clock going.
type janitor struct {
	group    *raftgroup.Group
	machine  *kvstate.Machine
	proposer *proposer
	history  uint64 // Compaction.History

	abandoned atomic.Uint64 // ID of a restore that this leader has given up, or 0
	gaveUp    chan struct{} // has room for one; filled when abandoned is set

	extended   sync.Map      // its keys are the leases whose last renewal is only in memory
	unrecorded chan struct{} // has room for one; filled when a lease is added to extended
}

const (
	choreTick    = time.Second      // between checks of a growing history, and between attempts to end a lease
	expireBatch  = 256              // leases or sessions that are ended together
	maxLeaseTick = time.Minute      // at most between two entries of a leader whose group has leases
	recordPause  = time.Second / 20 // between two records of the same lease
)

// chores ends leases that are due, cuts the history and aborts restores, until ctx ends.
func (j *janitor) chores(ctx context.Context) {
	tidy := time.NewTimer(choreTick)
	defer tidy.Stop()
	next := time.NewTimer(0)
	defer next.Stop()
	// These are nil until there is nothing to clean up, so that they cannot postpone tidy.
	var grown, gaveUp <-chan struct{}
	for {
		select {
		case <-grown:
			grown, gaveUp = nil, nil
			tidy.Reset(choreTick)
			continue
		case <-gaveUp:
			grown, gaveUp = nil, nil
			tidy.Reset(choreTick)
			continue
		case <-tidy.C:
			next := j.group.Grown()
			if trimmed, aborted := j.trimHistory(ctx), j.abortRestore(ctx); trimmed && aborted {
				grown, gaveUp = next, j.gaveUp
			} else {
				tidy.Reset(choreTick)
			}
			continue
		case <-next.C:
		case <-j.machine.GateChanged():
		case <-j.machine.Expiry().Earlier():
		case <-ctx.Done():
			return
		}
		if !j.group.TermOpen() {
			next.Reset(choreTick)
			continue
		}
		// The epoch is read before the leases. If a restore comes in between, the TTLs begin again,
		// and a command with the old epoch does nothing.
		epoch := j.machine.Epoch()
		list, wait := j.machine.Expiry().Due(expireBatch)
		if failed := j.expire(ctx, list, epoch); len(failed) > 0 {
			j.machine.Expiry().PutBack(failed)
			wait = choreTick
		}
		next.Reset(wait)
	}
}

// expire proposes the end of the leases in list, and returns those that may not have ended.
func (j *janitor) expire(ctx context.Context, list []kvstate.Deadline, epoch uint64) (failed []kvstate.Deadline) {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.EnqueueTimeout)
	defer cancel()
	done := make([]<-chan outcome, len(list))
	for i, d := range list {
		command := &logpb.Command{Op: logpb.Command_OP_EXPIRE, Lease: d.Lease, Renewals: d.Renewals, Epoch: epoch}
		_ = j.machine.Preload(ctx, command) // the state machine reads the remaining keys, and reports a damaged record
		done[i] = j.proposer.enqueue(command)
	}
	for i, d := range list {
		if !succeeds(ctx, done[i]) {
			failed = append(failed, d)
		}
	}
	return failed
}

// recordExtensions proposes the renewals that were made in memory, until ctx ends. So followers learn the
// remaining time, and the leases stay extendable. No lease expires early if such a command is lost.
func (j *janitor) recordExtensions(ctx context.Context) {
	defer j.extended.Clear()
	for sleep.For(ctx, recordPause) == nil {
		select {
		case <-j.unrecorded:
		case <-ctx.Done():
			return
		}
		count := 0
		for id := range j.extended.Range {
			j.extended.Delete(id)
			done := j.proposer.enqueue(&logpb.Command{Op: logpb.Command_OP_KEEP_ALIVE, Lease: id.(uint64), Extendable: true})
			count++
			if count%expireBatch == 1 && done != nil {
				succeeds(ctx, done) // waits, so that these commands do not fill the queue
			}
		}
	}
}

// succeeds waits for the result of a command, and reports whether it is no error.
func succeeds(ctx context.Context, done <-chan outcome) bool {
	select {
	case out := <-done:
		return out.err == nil && out.answer.GetCode() == ""
	case <-ctx.Done():
		return false
	}
}

// propose proposes a command, and reports whether it was applied.
func (j *janitor) propose(ctx context.Context, c *logpb.Command) bool {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.EnqueueTimeout)
	defer cancel()
	return succeeds(ctx, j.proposer.enqueue(c))
}

// trimHistory cuts the history of changes once it is too large or too old. It returns true if there
// was nothing to cut.
func (j *janitor) trimHistory(ctx context.Context) bool {
	if !j.group.TermOpen() {
		return false
	}
	v, err := j.machine.Latest()
	if err != nil {
		return false
	}
	below, err := v.Excess(j.history)
	v.Close()
	switch {
	case err != nil:
		j.group.Fail(err)
	case below > 0:
		j.propose(ctx, &logpb.Command{Op: logpb.Command_OP_TRIM, ExpectRevision: below})
	}
	return err == nil && below == 0
}

// abandon has a restore aborted whose pieces will not be completed.
func (j *janitor) abandon(id uint64) {
	j.abandoned.Store(id)
	wake.Notify(j.gaveUp)
}

// abortRestore ends a restore that was given up. Until then snapshots have to carry its staged
// rows. If the restore was completed after all, this changes nothing. abortRestore returns true if
// there is no such restore any more.
func (j *janitor) abortRestore(ctx context.Context) bool {
	id := j.abandoned.Load()
	if id == 0 {
		return true
	}
	return j.propose(ctx, &logpb.Command{Op: logpb.Command_OP_RESTORE, Restore: &logpb.Restore{Id: id, Abort: true}}) &&
		j.abandoned.CompareAndSwap(id, 0)
}

// tickLeaseClock proposes empty entries while the group has leases and no other entries, until ctx ends.
// The time since the last entry is lost when the leader stops. So the pause is at most a quarter of the
// time for which it has led, and half of the time until the next lease is due. Followers rely on the
// latter to notice that they lag.
func (j *janitor) tickLeaseClock(ctx context.Context) {
	for began := time.Now(); ; {
		v := j.machine.Current()
		if v == nil {
			return
		}
		if v.Leases == 0 {
			select {
			case <-j.machine.Expiry().Granted():
				continue
			case <-ctx.Done():
				return
			}
		}
		pause := min(time.Since(began)/4, j.machine.Expiry().UntilNext()/2, maxLeaseTick)
		select {
		case <-time.After(max(pause, kvstate.MinLeaseTick)):
		case <-j.machine.Expiry().Granted(): // the new lease may need a shorter pause
			continue
		case <-ctx.Done():
			return
		}
		if now := j.machine.Current(); now != nil && now.Index == v.Index {
			j.tick(ctx)
		}
	}
}

// tick proposes an entry that only carries the time, and reports whether it was applied.
func (j *janitor) tick(ctx context.Context) bool {
	return j.propose(ctx, &logpb.Command{Op: logpb.Command_OP_OPEN_TERM})
}
