package kvstate

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// MaxSessions is the number of write sessions that a group can hold.
const MaxSessions = 64 << 10

const (
	maxKept       = 1024           // answers that the group keeps for a session
	maxKeptValue  = 4 << 10        // bytes of values in a kept answer
	maxKeptSteps  = 16 << 10       // steps in the answers of a session, beyond which no long one is kept
	maxShortSteps = 128            // steps of an answer that is always kept; stored log entries were applied with this number
	sessionIdle   = 60 * 60 * 1000 // milliseconds of leader-proposed time before a session may be evicted
)

// session is the write session of a client, with the answers to requests that it may repeat
// (Ongaro, "Consensus: Bridging Theory and Practice", 6.3).
type session struct {
	*logpb.Session
	// answers has the size of each kept answer, by request number. The answers are in rows: see answerCache.
	answers map[uint64]answerSize
}

func (t *tx) commitSessions(b *engine.Batch) {
	for id := range t.sessions {
		if s := t.s.sessions[id]; s == nil {
			b.Delete(t.s.key(keySession, numberKey(id)))
		} else {
			t.s.setRow(b, keySession, string(numberKey(id)), s.Session)
		}
	}
}

// openSession adds a session, whose ID is its revision. If there are too many, it evicts the one
// that was idle longest, but only after sessionIdle. All releases must agree on that, so it is the
// leader who makes room earlier: see SessionsToEvict.
func (t *tx) openSession(owner string) *logpb.Answer {
	if len(t.s.sessions) >= MaxSessions {
		oldest := t.longestIdle()
		if t.s.meta.LeaderMs-oldest.LastMs < sessionIdle {
			return &logpb.Answer{Code: string(store.Overloaded), Msg: fmt.Sprintf("the group has %d sessions, none idle for an hour", MaxSessions)}
		}
		t.evict(oldest)
	}
	id := t.nextRevision()
	t.s.sessions[id] = &session{Session: &logpb.Session{Id: id, LastMs: t.s.meta.LeaderMs, Owner: owner}, answers: make(map[uint64]answerSize)}
	t.sessions[id] = true
	t.s.owners.Store(id, owner)
	t.s.meta.Sessions = uint64(len(t.s.sessions))
	return &logpb.Answer{Revision: id}
}

// closeSession removes a session. Later requests in it are refused, as after an eviction.
func (t *tx) closeSession(id uint64) *logpb.Answer {
	if s := t.s.sessions[id]; s != nil {
		t.evict(s)
		t.s.meta.Sessions = uint64(len(t.s.sessions))
	}
	return &logpb.Answer{Revision: t.s.meta.Revision}
}

func (t *tx) evict(s *session) {
	for number := range s.answers {
		t.answers[rowOf(s.Id, number)] = true
	}
	delete(t.s.sessions, s.Id)
	t.s.owners.Delete(s.Id)
	t.sessions[s.Id] = true
}

func (t *tx) longestIdle() *session {
	var oldest *session
	for _, s := range t.s.sessions {
		if oldest == nil || compareIdle(s.Session, oldest.Session) < 0 {
			oldest = s
		}
	}
	return oldest
}

// compareIdle orders sessions, the longest idle first.
func compareIdle(a, b *logpb.Session) int {
	return cmp.Or(cmp.Compare(a.LastMs, b.LastMs), cmp.Compare(a.Id, b.Id))
}

// sessionOf returns the session that must keep the answer to a command, or nil if the command has
// no number. For a command that must not be applied it returns the answer instead: a repeated one
// gets the same answer again. A number that the client has finished with is refused, so that a
// delayed request is never applied after later ones.
func (t *tx) sessionOf(c *logpb.Command) (*session, *logpb.Answer) {
	s := t.s.sessions[c.Session]
	switch {
	case c.Number == 0 || s == nil && mutant.M34:
		return nil, nil
	case s == nil:
		return nil, &logpb.Answer{Code: string(store.SessionExpired), Msg: fmt.Sprintf("the group has no session %d", c.Session)}
	case c.Number < s.Lowest:
		return nil, &logpb.Answer{Code: string(store.SessionExpired), Msg: fmt.Sprintf("request %d is below %d, the lowest the session has open", c.Number, s.Lowest)}
	}
	if _, kept := s.answers[c.Number]; kept && !mutant.M6 {
		return nil, t.repeatedAnswer(c, t.keptAnswer(s, c.Number))
	}
	t.sessions[s.Id] = true
	s.LastMs = t.s.meta.LeaderMs
	t.forget(s, c.Lowest)
	if len(s.answers) >= maxKept {
		return nil, &logpb.Answer{Code: string(store.Overloaded), Msg: fmt.Sprintf("the group keeps %d answers for the session, from number %d on", maxKept, s.Lowest)}
	}
	return s, nil
}

// keepAnswer stores the answer to a numbered command for repeated requests.
func (t *tx) keepAnswer(s *session, number uint64, answer *logpb.Answer) {
	answer.Number, answer.Epoch = number, t.s.meta.Epoch
	omitted := t.omitted
	if n := len(answer.Steps); n > maxShortSteps && s.keptSteps()+n > maxKeptSteps {
		answer, omitted = withoutSteps(answer, fmt.Sprintf("the results of its %d steps", n)), 0
	}
	t.addAnswer(s, withoutLargeValues(answer, omitted))
}

// keptSteps returns the number of steps in the answers of the session.
func (s *session) keptSteps() (n int) {
	for _, size := range s.answers {
		n += int(size.steps)
	}
	return n
}

// withoutSteps returns the Unknown answer for a transaction that was applied, but whose results are not kept.
func withoutSteps(answer *logpb.Answer, missing string) *logpb.Answer {
	return &logpb.Answer{
		Number: answer.Number, Epoch: answer.Epoch, Code: string(store.Unknown), Revision: answer.Revision,
		Msg: fmt.Sprintf("the transaction was done at revision %d; %s are not kept for a repeated request", answer.Revision, missing),
	}
}

// repeatedAnswer returns the answer to a repeated command. If its condition failed and the value that it
// saw was not kept, the condition is checked again, so that the caller gets a value that the key has. The
// command is not applied even if the condition holds now, because the caller may have the first answer.
func (t *tx) repeatedAnswer(c *logpb.Command, kept *logpb.Answer) *logpb.Answer {
	if kept.Reason != string(valueNotKept) {
		return kept
	}
	if conflict := t.checkCondition(c); conflict != nil {
		return conflict
	}
	return &logpb.Answer{Code: string(store.Unknown), Revision: kept.Revision, Msg: "the condition failed at an earlier attempt: " + kept.Msg}
}

// withoutLargeValues returns the answer for repeated requests. For a failed condition see
// repeatedAnswer. The answer to a transaction is useless without its values, so a repetition gets an
// error that says that the transaction was applied. omitted is the size of the values that answer lacks.
func withoutLargeValues(answer *logpb.Answer, omitted int) *logpb.Answer {
	size := omitted + int(sizeOf(answer).values)
	switch {
	case size <= maxKeptValue:
		return answer
	case len(answer.Steps) > 0:
		return withoutSteps(answer, fmt.Sprintf("the %d bytes it read", size))
	}
	return &logpb.Answer{
		Number: answer.Number, Epoch: answer.Epoch, Code: answer.Code, Revision: answer.Revision, Found: answer.Found,
		Reason: string(valueNotKept), Msg: fmt.Sprintf("%s; its %d bytes are not kept for a repeated request", answer.Msg, size),
	}
}

// forget deletes the answers below lowest, because the client will not repeat these requests.
func (t *tx) forget(s *session, lowest uint64) {
	if lowest <= s.Lowest {
		return
	}
	from := s.Lowest
	s.Lowest = lowest
	drop := func(number uint64) {
		if _, kept := s.answers[number]; kept {
			delete(s.answers, number)
			t.answers[rowOf(s.Id, number)] = true
		}
	}
	if lowest-from <= uint64(len(s.answers)) {
		for ; from < lowest; from++ {
			drop(from)
		}
		return
	}
	for number := range s.answers {
		if number < lowest {
			drop(number)
		}
	}
}

// loadSessions reads the sessions of the current generation.
func (s *state) loadSessions(view *engine.View) error {
	s.sessions = make(map[uint64]*session)
	s.answers = answerCache{}
	s.owners.Clear()
	var failed error
	for _, b := range view.Scan(s.key(keySession, nil), s.key(keySession+1, nil), &failed) {
		row := &session{Session: new(logpb.Session), answers: make(map[uint64]answerSize)}
		if err := decodeRow("session", b, row.Session); err != nil {
			return err
		}
		s.sessions[row.Id] = row
		s.owners.Store(row.Id, row.Owner)
	}
	prefix := len(s.key(keyAnswer, nil))
	for key, b := range view.Scan(s.key(keyAnswer, nil), s.key(keyAnswer+1, nil), &failed) {
		answers := new(logpb.Answers)
		if err := proto.Unmarshal(b, answers); err != nil || len(key) != prefix+16 {
			return fmt.Errorf("%w: cp answer: %w", engine.ErrCorrupt, err)
		}
		if row := s.sessions[binary.BigEndian.Uint64(key[prefix:])]; row != nil {
			for _, a := range answers.Answers {
				row.answers[a.Number] = sizeOf(a)
			}
		}
	}
	return failed
}

const (
	// A caller may keep an idle session, and its next write fails if the session has
	// ended. So sessionLife takes the place of sessionIdle while a group has at most fewSessions.
	sessionLife = 7 * 24 * sessionIdle
	fewSessions = MaxSessions / 16
)

// IdleSessions returns the sessions that were idle for so long that the leader should close them.
func (v *View) IdleSessions() (ids []uint64, err error) {
	limit := int64(sessionIdle)
	if v.Sessions <= fewSessions {
		limit = sessionLife
	}
	all, err := v.sessionRows()
	for _, s := range all {
		if v.LeaderMS-s.LastMs >= limit {
			ids = append(ids, s.Id)
		}
	}
	return ids, err
}

// SessionsToEvict returns up to n sessions that should make room for new ones, the longest idle first. If one owner has
// more than half of all sessions, they are only that owner's, so that its clients cannot displace those of everybody else.
func (v *View) SessionsToEvict(n int) (ids []uint64, err error) {
	all, err := v.sessionRows()
	counts := make(map[string]int)
	for _, s := range all {
		counts[s.Owner]++
	}
	for owner, count := range counts {
		if count > len(all)/2 {
			all = slices.DeleteFunc(all, func(s *logpb.Session) bool { return s.Owner != owner })
			break
		}
	}
	slices.SortFunc(all, compareIdle)
	for _, s := range all[:min(n, len(all))] {
		ids = append(ids, s.Id)
	}
	return ids, err
}

// sessionRows returns all sessions, or none and an error.
func (v *View) sessionRows() (all []*logpb.Session, err error) {
	for _, row := range v.Scan(v.key(keySession, ""), v.key(keySession+1, ""), &err) {
		s := new(logpb.Session)
		if err := decodeRow("session", row, s); err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}

// SessionOwner returns to whom a session belongs, and whether the state has it.
func (m *Machine) SessionOwner(id uint64) (owner string, ok bool) {
	value, ok := m.state.owners.Load(id)
	owner, _ = value.(string)
	return owner, ok
}
