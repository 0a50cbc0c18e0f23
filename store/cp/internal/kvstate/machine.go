// Package kvstate is the replicated state of a cp group: keys, transactions, leases, write
// sessions, the history of changes and the dependencies on other groups.
//
// A [Machine] applies the commands of committed log entries to rows in the engine. After each batch
// it publishes an immutable [View], from which all reads are served. The package proposes nothing
// and does not know who leads, so equal entries give equal states on every replica. Only the
// deadlines in [Expiry] and the flags of type [Flag] belong to one replica.
package kvstate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// Config opens the state of one replica.
type Config struct {
	Node   string
	Group  store.GroupID
	Engine *engine.Engine
	Recent *recent.Budget // limits the index of keys; optional
	Tap    tap.Port       // is told when entries were applied; optional

	FirstRevision uint64 // of a state to which nothing was applied
}

// Machine is the replicated state machine. The log calls Apply and Restore from one
// goroutine. They must be deterministic: they use no clock, no random numbers and no order of maps.
// Any goroutine may use the views, between Start and Close.
type Machine struct {
	gateChanged wake.Broadcast
	cfg         Config
	state       *state
	expiry      *Expiry
	views       atomic.Pointer[View] // the latest state, for readers
	queues      queueIndex

	writing chan struct{} // held while the state or the view changes; a mutex would block virtual time
	broken  bool          // a change has failed, so state may be ahead of the rows; guarded by writing
	indexed atomic.Bool   // the index has all keys
	cut     atomic.Uint64 // entries below this index are applied and have left the log
	sweep   chan struct{} // has room for one; filled when the log or the history was cut, or the state replaced

	readers sync.WaitGroup // calls that have entered, so that the engine is not closed before they end
	mu      sync.Mutex     // orders Enter and Close
	closed  bool
}

var _ raftgroup.StateMachine = (*Machine)(nil)

// Open loads the state of a group from the engine.
func Open(cfg Config) (*Machine, error) {
	s, err := loadState(cfg.Engine, cfg.Group)
	if err != nil {
		return nil, err
	}
	if err := s.startAt(cfg.FirstRevision); err != nil {
		return nil, err
	}
	s.index.memory.Budget = cfg.Recent
	return &Machine{cfg: cfg, state: s, expiry: newExpiry(s), writing: make(chan struct{}, 1), sweep: make(chan struct{}, 1)}, nil
}

// Start publishes the first view. Until then there is none, and the machine needs no Close.
func (m *Machine) Start() { m.publish(m.state.view()) }

// Close removes the last view, and waits until every call that has entered has left. Nothing may be
// applied during or after the call.
func (m *Machine) Close() {
	if old := m.views.Swap(nil); old != nil {
		close(old.Next)
		old.Close()
	}
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.readers.Wait() // no call waits for a newer view any more: at most they finish reading a page
	m.state.index.memory.Free()
}

// Apply applies entries and publishes the new state. They share one engine batch, unless one of them
// NeedsOwnEntry or their work exceeds EntryBudget. The result of a proposed entry is a []*logpb.Answer,
// unless it is Unawaited. Entries that are in the state already are skipped.
func (m *Machine) Apply(entries []raftgroup.Entry) (results []any, err error) {
	results = make([]any, len(entries))
	err = m.change(func() error {
		for done := 0; done < len(entries); {
			n, err := m.apply(entries[done:], results[done:])
			if err != nil {
				return err
			}
			done += n
		}
		return nil
	})
	return results, err
}

// apply applies the first n entries, sets their results, and publishes the state. n is at least 1.
func (m *Machine) apply(entries []raftgroup.Entry, results []any) (n int, err error) {
	s := m.state
	tx, since, term := s.begin(), s.meta.Revision, s.meta.AppliedTerm
	var changes []Change
	imported := false
	for ; n < len(entries) && !tx.isFull(); n++ {
		entry := entries[n]
		if entry.Index <= s.meta.AppliedIndex {
			continue
		}
		batch, err := decode(entry)
		if err != nil {
			return 0, err
		}
		if entry.Proposed && s.meta.LeaseTerm != 0 && s.meta.LeaseTerm != entry.Term {
			tx.restartLeases(entry.Term)
		}
		if c := batch.GetCommands(); len(c) == 1 && NeedsOwnEntry(c[0]) {
			// The command works on the rows themselves, so the earlier entries are committed first.
			changes = append(changes, tx.changes...)
			if err := m.commit(tx); err != nil {
				return 0, err
			}
			epoch := s.meta.Epoch
			imported = imported || c[0].Op == logpb.Command_OP_IMPORT
			answer, own, err := m.applyAlone(entry, batch)
			if err != nil {
				return 0, err
			}
			if changes = append(changes, own...); s.meta.Epoch != epoch {
				m.expiry.reset(s)
				wake.Notify(m.sweep)
				since, changes = s.meta.Revision, nil
			}
			results[n], tx = []*logpb.Answer{answer}, s.begin()
			tx.work = EntryBudget // publish now, because changes would grow with each such entry
			continue
		}
		s.advance(entry)
		s.advanceLeaseClock(batch, entry)
		if err := tx.findValues(entry, batch); err != nil {
			return 0, err
		}
		answers := tx.apply(batch, entry.Unawaited)
		if tx.err != nil {
			return 0, tx.err
		}
		tx.work += uint64(len(entry.Data))
		if !entry.Unawaited {
			results[n] = answers
		}
	}
	if err := m.commit(tx); err != nil {
		return 0, err
	}
	if s.meta.AppliedTerm != term {
		m.expiry.shorten(s)
	}
	if m.Current() != nil {
		v := s.view()
		v.Since, v.Recent, v.imported = since, append(changes, tx.changes...), imported
		m.publish(v)
	}
	return n, nil
}

// applyAlone applies and commits an entry whose only command NeedsOwnEntry.
func (m *Machine) applyAlone(entry raftgroup.Entry, batch *logpb.Batch) (*logpb.Answer, []Change, error) {
	s := m.state
	s.advance(entry)
	if piece := batch.Commands[0].Restore; piece != nil {
		s.disk.begin()
		defer s.disk.end()
		answer, err := s.stage(piece)
		return answer, nil, err
	}
	s.advanceLeaseClock(batch, entry)
	tx := s.begin()
	tx.single = true
	answers := tx.apply(batch, entry.Unawaited)
	if tx.err != nil {
		return nil, nil, tx.err
	}
	return answers[0], tx.changes, m.commit(tx)
}

// errBroken is returned by Machine.change once an earlier change has failed.
var errBroken = errors.New("cp: an earlier change of the state has failed")

// change calls do, which may change the state, while no other change runs. After an error the state in
// memory may not match the rows, so no further change is made.
func (m *Machine) change(do func() error) error {
	m.writing <- struct{}{}
	defer func() { <-m.writing }()
	if m.broken {
		return errBroken
	}
	err := do()
	m.broken = err != nil
	m.indexed.Store(m.state.index.hasAll())
	return err
}

func (m *Machine) commit(tx *tx) error {
	err := tx.commit()
	if tx.trim > 0 {
		wake.Notify(m.sweep)
	}
	if len(tx.leases) > 0 || len(m.state.leases) > 0 {
		m.expiry.update(m.state, tx.leases)
	}
	return err
}

// decode returns the commands of an entry, or nil if there are none. Their values refer to the entry,
// so they must be copied before they are kept or leave the replica.
func decode(entry raftgroup.Entry) (*logpb.Batch, error) {
	if !entry.Proposed {
		return nil, nil
	}
	batch := new(logpb.Batch)
	if err := logcodec.ParseBatch(entry.Data, batch); err != nil {
		return nil, fmt.Errorf("cp: log entry %d cannot be decoded: %w", entry.Index, err)
	}
	if batch.Version != formatVersion {
		return nil, fmt.Errorf("cp: log entry %d has format %d, this release knows %d", entry.Index, batch.Version, formatVersion)
	}
	return batch, nil
}

// publish makes a view of the state visible to readers.
func (m *Machine) publish(v *View) {
	m.queues.mu.Lock()
	old := m.views.Swap(v)
	m.queues.follow(old, v)
	m.queues.mu.Unlock()
	if old == nil || old.Gate != v.Gate {
		m.gateChanged.All()
	}
	if old != nil {
		close(old.Next)
		old.Close()
		if old.Leases == 0 && v.Leases > 0 {
			wake.Notify(m.expiry.granted)
		}
	}
	m.cfg.Tap.Applied()
}

// Current returns the latest view, or nil before Start and after Close. Its fields may be read, but
// its rows only after Enter and Retain.
func (m *Machine) Current() *View { return m.views.Load() }

// Epoch returns the epoch of the latest view, or 0.
func (m *Machine) Epoch() uint64 {
	if v := m.Current(); v != nil {
		return v.Epoch
	}
	return 0
}

// Wait returns the first view that is good enough, which the caller must close.
func (m *Machine) Wait(ctx context.Context, good func(*View) bool) (*View, error) {
	for {
		v := m.views.Load()
		if v == nil {
			return nil, m.stopping()
		}
		if good(v) {
			if v.Retain() {
				return v, nil
			}
			continue // replaced meanwhile
		}
		select {
		case <-v.Next:
		case <-ctx.Done():
			return nil, contract.Expired(ctx, "the state")
		}
	}
}

// Latest returns the latest view, which the caller must close. It does not wait.
func (m *Machine) Latest() (*View, error) {
	for v := m.Current(); v != nil; v = m.Current() {
		if v.Retain() { // fails if v was replaced meanwhile
			return v, nil
		}
	}
	return nil, m.stopping()
}

// Await waits until a view is good enough, and returns it like Current.
func (m *Machine) Await(ctx context.Context, good func(*View) bool) (*View, error) {
	v, err := m.Wait(ctx, good)
	if err == nil {
		v.Close()
	}
	return v, err
}

// Applied returns the last entry that the state includes.
func (m *Machine) Applied() (index, term uint64) {
	if v := m.Current(); v != nil {
		return v.Index, v.Term
	}
	return m.state.meta.AppliedIndex, m.state.meta.AppliedTerm // nothing is applied concurrently
}

// AwaitApplied waits until reached is true for the last applied entry, and returns its index.
func (m *Machine) AwaitApplied(ctx context.Context, reached func(index, term uint64) bool) (uint64, error) {
	v, err := m.Await(ctx, func(v *View) bool { return reached(v.Index, v.Term) })
	if err != nil {
		return 0, err
	}
	return v.Index, nil
}

// Meta returns the metadata of a machine that was not started. It must not be changed.
func (m *Machine) Meta() *logpb.State { return m.state.meta }

// Expiry returns the deadlines of the state's leases.
func (m *Machine) Expiry() *Expiry { return m.expiry }

func (m *Machine) stopping() error { return raftgroup.Stopping(m.cfg.Group, m.cfg.Node) }

// Flag is a durable fact about one replica. It belongs to no generation of the state, so no snapshot has it.
type Flag string

// These are the flags.
const (
	CaughtUp   Flag = "r" // the replica may serve
	Forcing    Flag = "f" // a forced recovery is not complete
	Superseded Flag = "u" // the group was forced to go on without this replica
)

// Flag reports whether a flag is set.
func (m *Machine) Flag(flag Flag) (bool, error) {
	_, set, err := m.state.space.Get([]byte(flag))
	return set, err
}

// SetFlag sets or clears a flag. The change is on disk when SetFlag returns.
func (m *Machine) SetFlag(flag Flag, set bool) error {
	b := m.state.space.Batch()
	if set {
		b.Set([]byte(flag), nil)
	} else {
		b.Delete([]byte(flag))
	}
	return b.Commit(true)
}

// Enter registers a call that may use the engine, so that Close waits for it. Unless Enter returns
// Unavailable because the machine is closed, the call must end with Leave.
func (m *Machine) Enter() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return m.stopping()
	}
	m.readers.Add(1)
	return nil
}

// Leave ends what Enter has begun.
func (m *Machine) Leave() { m.readers.Done() }
