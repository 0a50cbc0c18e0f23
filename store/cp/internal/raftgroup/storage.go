package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// storage is the log as Raft sees it. It ends the replica at the first write that fails or hangs.
// Raft would only step down and try the same file again, but after a failed fsync the content of
// the file is unknown. storage also records new entries and configurations.
//
// A leader persists an entry while its followers do (Ongaro, "Consensus: Bridging Theory and
// Practice", 10.2.1): StoreLogs returns before the entry is on disk, and Raft then sends it. But
// Raft also counts the leader's copy from then on. Therefore an entry that Raft has committed
// counts as committed only once the leader's own disk has it:
//
//   - awaitPersisted keeps the state machine from applying it before, so no write is answered, and
//     no read shows it;
//   - Persisted keeps the leader from telling followers of the commit, so they do not apply it
//     either.
//
// So nobody has seen the entries that a crash of the leader removes from its log. After a crash or
// a change of leader, the old leader acknowledges its copies to the new one only after it has
// stored the new term, which follows them in the same log on disk.
type storage struct {
	raftlog.Log
	async raftlog.Async // the same log, or nil if it persists entries before it returns
	file  io.Closer
	snaps *raftlog.Snapshots
	confs configurations // members, as the log names them

	retention *retention

	inst    *instance
	dog     *watchdog
	machine StateMachine
	cut     func(below uint64) // Config.Cut
	tap     tap.Port

	last        atomic.Uint64            // index of the newest entry that was stored since the member began
	grown       wake.Broadcast           // entries were stored
	transfers   atomic.Int32             // of leadership, in progress: see Grown
	placeholder atomic.Pointer[raft.Log] // begins entries that are not stored: see inbox.rewind
	vote        atomic.Pointer[vote]     // for Group.VotedFor, which must not wait for the disk
}

// StoreLogs stores entries. They are on disk when it returns, unless this replica leads.
func (s *storage) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 && logs[0] == s.placeholder.Load() {
		return nil
	}
	defer s.dog.watch("a write to the raft log")()
	store := s.Log.StoreLogs
	if s.async != nil && s.mayPersistLater(logs) {
		store = s.async.StoreLogsAsync
	}
	err := s.checked(store(logs))
	if err == nil {
		s.noteStored(logs)
	}
	if n := len(logs); n > 0 {
		s.last.Store(logs[n-1].Index)
		s.grown.All()
		s.inst.progress.Note()
	}
	s.reportChange()
	return err
}

// reportChange tells the tap that the log of a running member has changed.
func (s *storage) reportChange() {
	if s.tap.Active() && s.inst.raft.Load() != nil {
		s.tap.Applied()
	}
}

// noteStored records the configurations and the sizes of entries that are in the log.
func (s *storage) noteStored(logs []*raft.Log) {
	s.confs.stored(logs)
	s.retention.sizes.stored(logs)
}

// mayPersistLater reports whether this replica leads and the entries are commands. A follower
// acknowledges entries as soon as they are stored. And Raft allows the next change of members once
// the last one is committed, so it must not count a copy of it that a crash removes.
//
// Only Raft's main goroutine stores entries, and only this goroutine changes who leads.
func (s *storage) mayPersistLater(logs []*raft.Log) bool {
	return s.inst.leads() && !slices.ContainsFunc(logs, func(log *raft.Log) bool { return log.Type != raft.LogCommand })
}

// Grown implements raftnet.Log. During a transfer of leadership it returns the greatest index, so that the
// transport holds no empty append back. Raft may wait for such an append, and accepts no entries meanwhile.
func (s *storage) Grown() (next <-chan struct{}, last uint64) {
	next = s.grown.Next()
	if s.transfers.Load() > 0 {
		return next, math.MaxUint64
	}
	return next, s.last.Load()
}

// awaitPersisted waits until the entries up to index are on this replica's disk. It returns false
// if there is never anything to wait for.
func (s *storage) awaitPersisted(index uint64) (bool, error) {
	if s.async == nil || mutant.M44 {
		return false, nil
	}
	return true, s.async.AwaitPersisted(index)
}

// Persisted returns that part of a commit index which is on this replica's disk.
func (s *storage) Persisted(commit uint64) uint64 {
	if s.async == nil || mutant.M44 {
		return commit
	}
	return min(commit, s.async.Persisted())
}

var _ raft.MonotonicLogStore = (*storage)(nil)

// IsMonotonic makes Raft empty the log when it installs a snapshot. Otherwise older entries would
// remain before a gap. They may never have been committed, and this replica could send them to a
// late member once it leads.
func (*storage) IsMonotonic() bool { return true }

// GetLog reads an entry. If that fails, it ends the replica and the calling goroutine of Raft,
// which would end the process, and with it the node's other groups.
func (s *storage) GetLog(index uint64, log *raft.Log) error {
	err := s.Log.GetLog(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	err = s.checked(err)
	if s.inst.starting.Load() {
		runtime.Goexit()
	}
	return err
}

// checked ends the replica if there is an error.
func (s *storage) checked(err error) error {
	if err != nil {
		s.inst.fail(fmt.Errorf("cp: raft log: %w", err))
	}
	return err
}

func (s *storage) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// DeleteRange removes entries. It ends the replica instead if the state has applied one of them and
// no snapshot contains it. At the beginning of the log it keeps what a member needs after a snapshot.
func (s *storage) DeleteRange(lo, hi uint64) error {
	if err := s.checkRemoval(lo, hi); err != nil {
		s.inst.fail(err)
		return err
	}
	defer s.dog.watch("a cut of the raft log")()
	last, err := s.LastIndex()
	if err != nil || last == 0 { // Raft also cuts a log that a snapshot has emptied
		return s.checked(err)
	}
	if hi < last && hi <= s.snaps.Newest() {
		if hi = s.retention.spare(hi); hi < lo {
			return nil
		}
	}
	if err := s.Log.DeleteRange(lo, hi); err != nil {
		return s.checked(err)
	}
	s.retention.sizes.removed(lo, hi)
	if hi >= last { // a snapshot has what is cut at the head
		s.confs.cut(lo)
	}
	s.reportCut(hi)
	s.reportChange()
	return nil
}

// reportCut reports that the entries up to index were removed, unless they are a replaced tail.
func (s *storage) reportCut(index uint64) {
	if applied, _ := s.machine.Applied(); s.cut != nil && index <= applied {
		s.cut(index + 1)
	}
}

func (s *storage) Set(key, val []byte) error {
	defer s.dog.watch("a write of the vote")()
	if err := s.checked(s.Log.Set(key, val)); err != nil {
		return err
	}
	s.loadVote() // Raft calls Set only for the candidate, after it has stored the term of the vote
	s.reportChange()
	return nil
}

// vote is the latest vote of a member.
type vote struct {
	term      uint64
	candidate string
}

// loadVote copies the stored vote to s.vote. A member that has never voted has none.
func (s *storage) loadVote() {
	term, termErr := s.GetUint64([]byte("LastVoteTerm"))
	candidate, err := s.Get([]byte("LastVoteCand"))
	if termErr == nil && err == nil {
		s.vote.Store(&vote{term, string(candidate)})
	}
}

// SetUint64 writes the term, or the term of the vote. Raft panics if it cannot write a new term, so
// its goroutine ends here then, as in GetLog. If a vote cannot be written, it is not given, and
// Raft goes on.
func (s *storage) SetUint64(key []byte, v uint64) error {
	defer s.dog.watch("a write of the term")()
	err := s.checked(s.Log.SetUint64(key, v))
	if err != nil && s.inst.starting.Load() && bytes.Equal(key, raftlog.TermKey) {
		runtime.Goexit()
	}
	return err
}

// hasEntry reports whether the log or a snapshot contains the committed entry with that index and
// term. It returns Corrupt if the state has applied another entry at that index.
func (s *storage) hasEntry(index, term uint64) (bool, error) {
	var entry raft.Log
	err := s.Log.GetLog(index, &entry)
	switch {
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return false, fmt.Errorf("cp: raft log: %w", err)
	case err == nil && entry.Term == term:
		return true, nil
	case index <= s.snaps.Newest(): // read after the log, which is cut after a snapshot is complete
		return true, nil
	}
	return false, s.checkRemoval(index, index)
}

// checkRemoval returns Corrupt if the state has applied one of the entries from lo to hi that no
// snapshot contains. Only entries that were never committed may be replaced. If a leader has others,
// a member has lost entries that it had acknowledged, and the replicas differ.
func (s *storage) checkRemoval(lo, hi uint64) error {
	if !s.inst.starting.Load() || mutant.Name() != "" { // the checkers have to notice planted bugs by themselves
		return nil
	}
	applied, _ := s.machine.Applied()
	if lo, hi = max(lo, s.snaps.Newest()+1), min(hi, applied); lo > hi {
		return nil
	}
	return s.inst.corrupt(fmt.Sprintf("the leader replaces the log entries from %d on, and this replica has applied those up to %d: a member has lost acknowledged entries", lo, applied), nil)
}

// configuration is a configuration with the index of the log entry that made it. Each change names
// the index of the configuration on which it is based, and Raft refuses it if there is a later one.
// Raft's own ConfigurationFuture has no index.
type configuration struct {
	index   uint64
	servers []raft.Server
}

func (n configuration) member(id raft.ServerID) (raft.Server, bool) {
	i := slices.IndexFunc(n.servers, func(s raft.Server) bool { return s.ID == id })
	if i < 0 {
		return raft.Server{}, false
	}
	return n.servers[i], true
}

func (n configuration) names() []string {
	names := make([]string, len(n.servers))
	for i, s := range n.servers {
		names[i] = string(s.ID)
	}
	return names
}

func (n configuration) voters() []string {
	var names []string
	for _, s := range n.servers {
		if s.Suffrage == raft.Voter {
			names = append(names, string(s.ID))
		}
	}
	return names
}

// configurations records the group's configurations when they are stored in the log, which is
// before Raft uses them.
type configurations struct {
	mu    sync.Mutex
	floor configuration   // the configuration of the newest snapshot
	log   []configuration // in the order of their indexes
}

// keptConfigurations is how many configurations are kept from the log. A removed tail can contain
// only uncommitted ones, and these are fewer, because a leader appends one at a time.
const keptConfigurations = 8

func (c *configurations) latest() configuration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.log); n > 0 && c.log[n-1].index > c.floor.index {
		return c.log[n-1]
	}
	return c.floor
}

// at returns the configuration that holds at a committed entry. It returns false if a later snapshot
// or later configurations have replaced it.
func (c *configurations) at(index uint64) (configuration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := c.floor
	for _, n := range c.log {
		if found.index < n.index && n.index <= index {
			found = n
		}
	}
	return found, c.floor.index <= index && (len(c.log) < keptConfigurations || c.log[0].index <= index)
}

// snapshot records the configuration of a completed snapshot.
func (c *configurations) snapshot(meta *raft.SnapshotMeta) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if meta.ConfigurationIndex > c.floor.index {
		c.floor = configuration{index: meta.ConfigurationIndex, servers: meta.Configuration.Servers}
	}
}

// stored records the configurations among new entries.
func (c *configurations) stored(logs []*raft.Log) {
	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			c.append(configuration{index: log.Index, servers: raft.DecodeConfiguration(log.Data).Servers})
		}
	}
}

func (c *configurations) append(n configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = append(c.log, n)
	if len(c.log) > keptConfigurations {
		c.log = slices.Delete(c.log, 0, 1)
	}
}

// cut forgets the configurations in a removed tail of the log, which began at from.
func (c *configurations) cut(from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = slices.DeleteFunc(c.log, func(n configuration) bool { return n.index >= from })
}
