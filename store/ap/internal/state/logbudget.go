package state

import "sync/atomic"

// LogBudget limits the logs of several replicas together. Each may use an equal share, and also the space that the
// others leave. It returns that space at its next cut, so the logs can exceed the budget for up to viewAge.
// LogBudget is safe for concurrent use.
type LogBudget struct {
	Bytes int64 // must not change

	logs, used atomic.Int64
}

// minCutBytes is the least distance between the cuts of a log with a small share.
const minCutBytes = 4 << 10

// logAccount is the part of a LogBudget that one replica uses.
type logAccount struct {
	budget *LogBudget // nil if only Config.LogBytes limits the log
	used   int64
	atTick uint64 // journal.bytes at the applier's last tick
}

// open joins a budget, which may be nil.
func (l *logAccount) open(b *LogBudget) {
	if l.budget = b; b != nil {
		b.logs.Add(1)
	}
}

func (l *logAccount) close() {
	if l.budget != nil {
		l.budget.used.Add(-l.used)
		l.budget.logs.Add(-1)
	}
}

// charge records the length of the log.
func (l *logAccount) charge(j *journal) {
	if length := int64(j.bytes - j.base.bytes); l.budget != nil {
		l.budget.used.Add(length - l.used)
		l.used = length
	}
}

// bounds returns the arguments of state.trim and the distance between cuts, for a log of at most logBytes. At a
// tick, a log within a budget keeps only a part of its share, or else the entries since the previous tick, which
// watches may still need.
func (l *logAccount) bounds(j *journal, logBytes uint64, tick bool) (keep, limit, cutEvery uint64) {
	keep, limit, cutEvery = logBytes/keepPart, logBytes, logBytes/cutsPerLog
	b := l.budget
	if b == nil {
		return keep, limit, cutEvery
	}
	share := b.Bytes / b.logs.Load()
	available, part := max(share, b.Bytes-b.used.Load()+l.used), uint64(share/keepPart)
	if tick {
		keep, l.atTick = min(keep, max(part, j.bytes-l.atTick)), j.bytes
	}
	return keep, min(limit, uint64(available)), min(cutEvery, max(part, minCutBytes))
}
