package raftgroup

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// TrailingSlack is the smallest difference between Compaction.Trailing and Compaction.Threshold. Two
// entries are in flight at a time; the rest is for configuration changes and no-ops.
const TrailingSlack = 16

const (
	// The log keeps one part in retainedShare of the group's size on disk. A member that lags by more
	// is sent a snapshot.
	retainedShare = 8
	// cutSteps is how often the log is cut while it grows by the size that it keeps.
	cutSteps = 4
	// catchUpFactor is how many times its usual size the log may keep for a member that catches up after
	// a snapshot. A large log is then half of its group, and a new snapshot would be no larger.
	catchUpFactor = 4
	// reviewEvery is how often a large log is compared with its group, which may shrink without writes.
	reviewEvery = 5 * time.Second
)

// retention determines how many bytes the log keeps. Raft counts only entries, and one entry can have
// a megabyte.
type retention struct {
	least     uint64 // Compaction.Bytes
	groupSize func() uint64
	net       *raftnet.Transport // set before Raft starts

	sizes logSizes
	step  atomic.Uint64 // bytes of applied entries after which the next snapshot is taken
	due   chan struct{} // has room for one; filled when Group.compact may have work
}

func newRetention(cfg Config) *retention {
	return &retention{least: cfg.Compaction.Bytes, groupSize: func() uint64 { return cfg.Engine.GroupSize(cfg.Group) }, due: make(chan struct{}, 1)}
}

// bytes returns how much the log should keep now.
func (r *retention) bytes() uint64 { return max(r.least, r.groupSize()/retainedShare) }

// review wakes Group.compact.
func (r *retention) review() { wake.Notify(r.due) }

// spare lowers the end of a cut, so that the log keeps what members need after a snapshot.
func (r *retention) spare(hi uint64) uint64 {
	if r.net == nil {
		return hi
	}
	return min(hi, r.net.Needed(r.sizes.cutToKeep(catchUpFactor*r.bytes()))-1)
}

// compact takes snapshots and cuts the log by its size, until ctx ends.
func (g *Group) compact(ctx context.Context) {
	r := g.log.retention
	for {
		err := errors.Join(g.replaceCopies(), g.cutLog(ctx))
		due := r.due
		var again <-chan time.Time // an idle group with a small log never wakes up
		if err != nil && !g.inst.ending() {
			g.cfg.Events.Logger.Warn("the log cannot be cut yet", "group", g.cfg.Group.String(), "error", err)
			due, again = nil, time.After(reviewEvery)
		} else if r.sizes.total() > r.least+r.least/cutSteps {
			again = time.After(reviewEvery)
		}
		select {
		case <-due:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// cutLog takes a marker if one is due, and removes what the log need not keep.
func (g *Group) cutLog(ctx context.Context) error {
	r := g.log.retention
	keep := r.bytes()
	step := keep / cutSteps
	if mutant.CutBeforeDurable {
		step = 0
	}
	r.step.Store(step)
	if applied, _ := g.cfg.Machine.Applied(); g.log.snapshotDue(applied) {
		if err := g.Snapshot(ctx); err != nil {
			return err
		}
	}
	hi := min(r.sizes.cutToKeep(keep), g.log.snaps.Newest())
	if r.sizes.between(0, hi) < step/2 {
		return nil // each cut costs a sync
	}
	return g.log.cutHead(hi)
}

func (s *storage) snapshotDue(applied uint64) bool {
	return s.retention.sizes.between(s.snaps.Newest(), applied) > s.retention.step.Load()
}

// noteApplied must be called when the entries up to index were applied.
func (s *storage) noteApplied(index uint64) {
	if s.snapshotDue(index) {
		s.retention.review()
	}
}

// cutHead removes the entries up to hi, which a snapshot must contain.
func (s *storage) cutHead(hi uint64) error {
	first, err := s.FirstIndex()
	if err != nil || first == 0 || hi < first {
		return s.checked(err)
	}
	return s.DeleteRange(first, hi)
}

// logSizes knows how much data the entries in the log have, and the terms of the commands.
type logSizes struct {
	mu    sync.Mutex
	base  uint64   // the index before the first entry
	sums  []uint64 // sums[i] - sums[0] is the size of the entries up to base+i
	terms []uint64 // terms[i] is the term of entry base+i+1, or 0 if that is no command
}

// stored records entries that were appended.
func (l *logSizes) stored(logs []*raft.Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, log := range logs {
		if len(l.sums) == 0 || log.Index != l.base+uint64(len(l.sums)) { // the log was empty
			l.base, l.sums, l.terms = log.Index-1, []uint64{0}, nil
		}
		l.sums = append(l.sums, l.sums[len(l.sums)-1]+uint64(len(log.Data)))
		var term uint64
		if log.Type == raft.LogCommand {
			term = log.Term
		}
		l.terms = append(l.terms, term)
	}
}

// removed records that the entries from lo to hi were removed, at the beginning or at the end.
func (l *logSizes) removed(lo, hi uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.sums) == 0:
	case lo <= l.base+1:
		n := l.offset(hi)
		l.base, l.sums, l.terms = l.base+n, l.sums[n:], l.terms[n:]
	default:
		n := l.offset(lo - 1)
		l.sums, l.terms = l.sums[:n+1], l.terms[:n]
	}
}

// commandTerm returns the term of an entry. It returns false unless the entry is a command in the log.
func (l *logSizes) commandTerm(index uint64) (term uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.base || index-l.base > uint64(len(l.terms)) {
		return 0, false
	}
	term = l.terms[index-l.base-1]
	return term, term != 0
}

// offset returns the place in sums that is closest to an index. The caller holds mu.
func (l *logSizes) offset(index uint64) uint64 {
	return min(max(index, l.base)-l.base, uint64(len(l.sums)-1))
}

// between returns the size of the entries after lo, up to hi.
func (l *logSizes) between(lo, hi uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.sums) == 0 || hi < lo {
		return 0
	}
	return l.sums[l.offset(hi)] - l.sums[l.offset(lo)]
}

func (l *logSizes) total() uint64 { return l.between(0, math.MaxUint64) }

// cutToKeep returns the greatest index up to which the log can be cut and still has size bytes. If it
// has fewer, that is the index before its first entry.
func (l *logSizes) cutToKeep(size uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.sums)
	if n == 0 || l.sums[n-1]-l.sums[0] <= size {
		return l.base
	}
	above, _ := slices.BinarySearch(l.sums, l.sums[n-1]-size+1)
	return l.base + uint64(above-1)
}
