package storetest

import (
	"context"
	"encoding/binary"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// modelNode is the name of the model's only node.
const modelNode = "model"

// model is a group with one replica that keeps its data in a map. It is the simplest implementation
// of the contract.
//
// Each write gets the next number. On cp the number is the revision. On ap it is the dot, of the
// only actor, and a context is a list of dots.
type model struct {
	mode   store.Mode
	policy store.Policy

	mu       sync.Mutex
	state    *state
	sessions map[uint64]*session // cp: by ID; ap: by the number that the client chose
	history  []contract.Change   // the changes of each write, from number 1 on
	views    map[uint64]view     // for the next pages of scans, by number
	lastView uint64              // number of the last view
	changed  wake.Broadcast      // at every write
}

// state is the content of the group after one write. It is immutable: each write creates a new
// state. So the next page of a scan can use an old state, and a rejected transaction changes
// nothing.
type state struct {
	number uint64            // of the last write
	keys   map[string][]cell // the lists are never empty
	leases map[uint64]lease  // cp, by ID
	deps   token.Deps        // of its writes, on other groups

	made, nextLease uint64 // IDs of the last lease that the write has made, or 0, and of its next one
}

// cell is one value of a key. A cp key has exactly one.
type cell struct {
	number                  uint64
	field                   string // of a set or a map
	value                   []byte
	created, version, lease uint64    // cp
	expires                 time.Time // ap: zero without a TTL
}

// next returns a copy of the state for the next write.
func (s *state) next() *state {
	return &state{number: s.number + 1, nextLease: s.number + 1, keys: maps.Clone(s.keys), leases: maps.Clone(s.leases), deps: s.deps}
}

// addDeps adds the dependencies of a command to those of the group.
func (s *state) addDeps(c store.Command) {
	seen, _ := token.DecodeDeps(c.Deps) // Write has checked it
	s.deps = s.deps.Join(seen)
}

type session struct {
	lowest  uint64
	answers map[uint64]answer
}

type answer struct {
	result store.Result
	err    error
}

// NewModel returns the only replica of a new group, in memory. It serves calls at once. Run expires
// leases and values even if there are no calls.
func NewModel(mode store.Mode, policy store.Policy) contract.Replica {
	return &model{
		mode:     mode,
		policy:   policy,
		state:    &state{keys: map[string][]cell{}, leases: map[uint64]lease{}},
		sessions: map[uint64]*session{},
		views:    map[uint64]view{},
	}
}

func (m *model) Run(ctx context.Context) error {
	for {
		m.lock()
		changed := m.changed.Next()
		var due <-chan time.Time
		if next := m.state.nextExpiry(); !next.IsZero() {
			due = time.After(time.Until(next))
		}
		m.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due:
		}
	}
}

func (m *model) Status() contract.Status {
	m.lock()
	defer m.mu.Unlock()
	s := contract.Status{Mode: m.mode, Node: modelNode, Role: m.role(), Revision: m.state.number, Members: []string{modelNode}, Ready: true}
	if m.mode == store.CP {
		s.Leader, s.Term, s.Applied = modelNode, 1, m.state.number
	} else {
		s.Vector = dotName(m.state.number)
	}
	return s
}

func (m *model) role() string {
	if m.mode == store.CP {
		return "leader"
	}
	return "replica"
}

// proof returns the proof of an answer at a level. A single replica is never stale, and is its own
// majority.
func (m *model) proof(level store.Level) store.Proof {
	p := store.Proof{Node: modelNode, Role: m.role(), Asked: level, Served: level, Fresh: true}
	if m.mode == store.CP {
		p.Term = 1
	}
	if level == store.Quorum && m.mode == store.CP {
		p.Served = store.Strong
	}
	return p
}

func (m *model) Write(ctx context.Context, c store.Command) (store.Result, error) {
	if err := contract.CheckCommand(c); err != nil {
		return store.Result{}, err
	}
	if c.Field != "" && (m.mode == store.CP || !m.policy.Fields()) {
		return store.Result{}, refusal(store.Unsupported, "there are no members and fields", "a key of its own")
	}
	counts := c.Op == store.Increment && m.policy == store.Counter && c.If.Kind == store.Always && c.TTL == 0 && !c.KeepTTL
	if m.mode == store.AP && onlyCP(c) && !counts {
		return store.Result{}, refusal(store.Unsupported, "an ap keyspace has no "+c.Op.String()+" with that", "a cp keyspace")
	}
	if err := m.lockAfter(ctx, c.After); err != nil {
		return store.Result{}, err
	}
	defer m.mu.Unlock()
	seen, err := token.DecodeDeps(c.Deps)
	if err == nil {
		err = m.state.deps.Join(seen).CheckLimits(true)
	}
	if err != nil {
		return store.Result{}, err
	}
	if !c.Request.Named() || c.OnlyReads() {
		return m.apply(c)
	}
	return m.applyOnce(c)
}

// onlyCP reports whether the command needs a total order of the group's writes.
func onlyCP(c store.Command) bool {
	return c.Op != store.Put && c.Op != store.Delete || c.If.Kind != store.Always || c.Lease != 0 || c.KeepTTL
}

// applyOnce applies a command with a request number. If the request is repeated, it returns the
// first answer.
func (m *model) applyOnce(c store.Command) (store.Result, error) {
	s, open := m.sessions[c.Request.Session]
	if !open {
		if m.mode == store.CP {
			return store.Result{}, refusal(store.SessionExpired, "the group does not know the session", "")
		}
		s = &session{answers: map[uint64]answer{}}
		m.sessions[c.Request.Session] = s
	}
	if known, ok := s.answers[c.Request.Number]; ok && c.Request.Number >= s.lowest {
		return known.result, known.err
	}
	if c.Request.Number < s.lowest {
		return store.Result{}, refusal(store.Unknown, "the request's number is below the lowest open one, its answer is forgotten", "")
	}
	if m.mode == store.AP && c.Request.Retry {
		return store.Result{}, refusal(store.Unknown, "the repeated request is not known here", "")
	}
	s.lowest = max(s.lowest, c.Request.Lowest)
	result, err := m.apply(c)
	s.answers[c.Request.Number] = answer{result, err}
	return result, err
}

// apply applies a command. If that succeeds, the command has created the next state.
func (m *model) apply(c store.Command) (result store.Result, err error) {
	switch {
	case c.Op == store.KeepAlive:
		result, err = m.keepAlive(c.Lease)
	case c.Op == store.CloseSession:
		delete(m.sessions, c.Request.Session)
		result.Revision = m.state.number
	default:
		s := m.state.next()
		switch {
		case m.mode == store.CP:
			result, err = s.write(c)
		case dataType(m.policy):
			result, err = s.writeType(c, m.policy)
		default:
			result, err = s.writeAP(c, m.policy)
		}
		if err == nil {
			s.addDeps(c)
			s.endUnusedLeases()
			m.commit(s, false)
		}
	}
	if err == nil && c.Op == store.OpenSession {
		m.sessions[result.Revision] = &session{lowest: 1, answers: map[uint64]answer{}}
	}
	result.Entry, result.Proof = entry(m.state.number), m.proof(store.LevelDefault)
	result.Deps = m.state.deps.Encode()
	return result, err
}

// commit makes s the current state and wakes all waiting calls.
func (m *model) commit(s *state, expired bool) {
	did := events
	if m.mode == store.AP {
		did = m.eventsAP
	}
	for uint64(len(m.history)) < s.number-1 { // revisions that only name leases
		m.history = append(m.history, contract.Change{})
	}
	m.history = append(m.history, contract.Change{Revision: s.number, Events: did(m.state, s, expired), Entry: entry(s.number), Deps: s.deps.Encode()})
	m.state = s
	m.changed.All()
}

// lock acquires the lock and expires leases and values.
func (m *model) lock() {
	m.mu.Lock()
	m.expire()
	m.expireAP()
}

// lockAfter waits until the writes that e covers are applied, and acquires the lock. It returns an
// error, without the lock, if e is invalid or ctx ends.
func (m *model) lockAfter(ctx context.Context, e store.Entry) error {
	var wanted uint64
	if len(e) > 0 {
		n, size := binary.Uvarint(e)
		if size != len(e) {
			return refusal(store.Invalid, "the session's entry does not read as one", "")
		}
		wanted = n
	}
	m.lock()
	for m.state.number < wanted {
		changed := m.changed.Next()
		m.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return &store.Error{Code: store.SessionUnreachable, Node: modelNode, Msg: "the session has seen writes that are not here", Cause: context.Cause(ctx)}
		}
		m.lock()
	}
	return nil
}

func entry(number uint64) store.Entry { return binary.AppendUvarint(nil, number) }

func dotName(number uint64) string { return modelNode + ":" + strconv.FormatUint(number, 10) }

func refusal(code store.Code, msg, try string) *store.Error {
	return &store.Error{Code: code, Node: modelNode, Msg: msg, Try: try}
}
