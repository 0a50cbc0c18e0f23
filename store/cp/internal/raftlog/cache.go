package raftlog

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"weak"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
)

// recentEntries caches the entries that were stored last. Raft reads each of them again to apply
// it, and for every member that lags a little.
type recentEntries struct {
	entries [64]atomic.Pointer[recentEntry] // an entry's place is its index, modulo the length
}

// recentEntry holds a small entry. A large one it holds only until the next garbage collection,
// because a node may have hundreds of groups, each with recentEntries.
type recentEntry struct {
	index uint64
	small *raft.Log
	large weak.Pointer[raft.Log]
}

// smallEntry is the largest size of a small entry in bytes. The small entries of a group thus use
// at most 1 MiB.
const smallEntry = 16 << 10

// keep adds entries. Only the goroutine that has stored them may call it, as soon as they can be
// read from the store. If a reader added what it finds there, it could bring back an entry that
// another leader has replaced meanwhile.
func (t *recentEntries) keep(logs []*raft.Log) {
	for _, log := range logs {
		kept := new(raft.Log)
		*kept = *log
		e := &recentEntry{index: log.Index}
		if len(log.Data)+len(log.Extensions) <= smallEntry {
			e.small = kept
		} else {
			e.large = weak.Make(kept)
		}
		t.entries[log.Index%uint64(len(t.entries))].Store(e)
	}
}

// drop removes the entries from lo to hi, both included.
func (t *recentEntries) drop(lo, hi uint64) {
	for i := range t.entries {
		if e := t.entries[i].Load(); e != nil && lo <= e.index && e.index <= hi {
			t.entries[i].Store(nil)
		}
	}
}

func (t *recentEntries) get(index uint64, log *raft.Log) bool {
	e := t.entries[index%uint64(len(t.entries))].Load()
	if e == nil || e.index != index {
		return false
	}
	kept := e.small
	if kept == nil {
		if kept = e.large.Value(); kept == nil {
			return false
		}
	}
	*log = *kept
	return true
}

// readAhead caches entries that follow an entry that was read from the store. The log is read from
// end to end at a start, more than once, and for a member that was away. To look up each entry
// separately takes ten times as long as to continue with the next one.
//
// Several members may lag at different places, so there are several runs. A run is dropped when its
// last entry has been read.
type readAhead struct {
	runs    [maxRuns]atomic.Pointer[entryRun]
	evicted atomic.Uint64 // number of runs that were replaced because no place was free
	cuts    atomic.Uint64 // number of removals from the store; what was read before the last one may be outdated
}

// entryRun is a run of consecutive entries. It is immutable.
type entryRun struct {
	cuts    uint64
	first   uint64
	entries []raft.Log
}

const (
	maxRuns           = 4
	maxReadAhead      = 256      // entries
	maxReadAheadBytes = 64 << 10 // after which no further entry is read
)

func (a *readAhead) get(index uint64, log *raft.Log) bool {
	for i := range a.runs {
		s := a.runs[i].Load()
		if s == nil || s.cuts != a.cuts.Load() || index < s.first || index-s.first >= uint64(len(s.entries)) {
			continue
		}
		*log = s.entries[index-s.first]
		if index-s.first == uint64(len(s.entries)-1) {
			a.runs[i].CompareAndSwap(s, nil)
		}
		return true
	}
	return false
}

// keep adds a run whose first entry has been read.
func (a *readAhead) keep(s *entryRun) {
	if len(s.entries) == 1 {
		return
	}
	for i := range a.runs {
		if a.runs[i].CompareAndSwap(nil, s) {
			return
		}
	}
	a.runs[a.evicted.Add(1)%maxRuns].Store(s)
}

// fill reads the entry at index from the store, and caches the ones after it. If one of these
// cannot be read, the error is returned only when that entry is requested.
func (a *readAhead) fill(from *engine.Space, index uint64, log *raft.Log) error {
	s := &entryRun{cuts: a.cuts.Load(), first: index}
	view := from.View()
	defer view.Close()
	var failed, bad error
	size := 0
	for key, value := range view.Scan(binary.BigEndian.AppendUint64(nil, index), nil, &failed) { // ExpandAll would queue behind clients
		at := index + uint64(len(s.entries))
		if value, bad = view.Expand(value); bad != nil || binary.BigEndian.Uint64(key) != at {
			break
		}
		var entry raft.Log
		if bad = decodeLog(at, bytes.Clone(value), &entry); bad != nil {
			break
		}
		s.entries = append(s.entries, entry)
		if size += len(value); len(s.entries) == maxReadAhead || size >= maxReadAheadBytes {
			break
		}
	}
	switch {
	case len(s.entries) > 0:
		*log = s.entries[0]
		a.keep(s)
		return nil
	case failed != nil:
		return failed
	case bad != nil:
		return bad
	}
	return raft.ErrLogNotFound
}

// cut empties the cache. It must be called after entries were removed from the store, and before
// others replace them.
func (a *readAhead) cut() {
	a.cuts.Add(1)
	for i := range a.runs {
		a.runs[i].Store(nil)
	}
}
