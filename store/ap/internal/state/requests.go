package state

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// maxAnswers limits the remembered requests of all sessions. Beyond it, the session that was idle
// longest is dropped. That is safe: a retry that is not found is never executed, and its caller
// gets Unknown.
const maxAnswers = 1 << 16

// Result is the result of a write. It is remembered for requests with a session and a number.
type Result struct {
	Dot   causal.Dot
	Found bool
	Value []byte // the new total after an increment
}

// answer is one remembered request.
type answer struct {
	number uint64
	row    bool // stored in a row of its own, because the log entry does not have all of it
	Result
}

// requests remembers the requests that this replica has executed, so that a retry gets the earlier
// answer and is not executed again. Only the replica that accepted a write can do that, so clients
// retry a request only there.
type requests struct {
	sessions map[uint64]*session
	idle     *list.List // of *session, longest idle first
	count    int        // number of answers
	recalled bool       // the log was searched for requests of earlier lives
}

type session struct {
	id      uint64
	lowest  uint64   // requests with smaller numbers are never executed again
	answers []answer // in number order
	place   *list.Element
}

func newRequests() *requests {
	return &requests{sessions: map[uint64]*session{}, idle: list.New()}
}

// find returns the earlier result of the request, if it was executed here. It returns an error if
// the request must not be executed now.
func (q *requests) find(r store.Request) (Result, bool, error) {
	s := q.sessions[r.Session]
	if s != nil {
		if i, ok := s.search(r.Number); ok {
			return s.answers[i].Result, true, nil
		}
		if r.Number < s.lowest {
			return Result{}, false, &store.Error{
				Code: store.SessionExpired,
				Msg:  "the request is older than the oldest its session still has open",
			}
		}
	}
	if r.Retry {
		return Result{}, false, &store.Error{
			Code: store.Unknown,
			Msg:  "an earlier attempt may have been executed, and this replica does not know it",
			Try:  "read the key to see",
		}
	}
	return Result{}, false, nil
}

// record remembers the result of r. row says whether the result has a row of its own. forget is
// called for each dropped request that has a row.
func (q *requests) record(r store.Request, e Result, row bool, forget func(session, number uint64)) {
	s := q.restore(r.Session, answer{r.Number, row, e})
	q.idle.MoveToBack(s.place)
	s.lowest = max(s.lowest, r.Lowest)
	below, _ := s.search(s.lowest)
	q.drop(s, below, forget)
	for q.count > maxAnswers {
		oldest := q.idle.Front().Value.(*session)
		if oldest == s {
			q.drop(s, 1, forget)
			continue
		}
		q.drop(oldest, len(oldest.answers), forget)
	}
}

// restore adds a request, unless it is known already. It drops no other request.
func (q *requests) restore(id uint64, a answer) *session {
	s := q.sessions[id]
	if s == nil {
		s = &session{id: id}
		s.place = q.idle.PushBack(s)
		q.sessions[id] = s
	}
	if at, known := s.search(a.number); !known {
		s.answers = slices.Insert(s.answers, at, a)
		q.count++
	}
	return s
}

// drop removes the n lowest requests of s, and s itself when it has none left.
func (q *requests) drop(s *session, n int, forget func(session, number uint64)) {
	for _, a := range s.answers[:n] {
		if a.row {
			forget(s.id, a.number)
		}
	}
	s.answers = s.answers[n:]
	q.count -= n
	if len(s.answers) == 0 {
		q.idle.Remove(s.place)
		delete(q.sessions, s.id)
	}
}

func (s *session) search(number uint64) (int, bool) {
	if n := len(s.answers); n == 0 || s.answers[n-1].number < number { // as for most new requests
		return n, false
	}
	return slices.BinarySearchFunc(s.answers, number, func(a answer, n uint64) int { return cmp.Compare(a.number, n) })
}

// loadRequests reads the rows of executed requests.
func (s *state) loadRequests() error {
	var failed error
	for key, value := range s.rows(rowRequest, &failed) {
		var row logpb.Executed
		if err := proto.Unmarshal(value, &row); err != nil || len(key) != 17 {
			return codec.Corrupt("an executed request", errors.Join(err, fmt.Errorf("its key is %x", key)))
		}
		session, number := binary.BigEndian.Uint64(key[1:]), binary.BigEndian.Uint64(key[9:])
		s.requests.restore(session, answer{number, true, Result{
			Dot:   causal.Dot{Actor: causal.Actor(row.Dot.GetActor()), N: row.Dot.GetNumber()},
			Found: row.Found,
			Value: row.Value,
		}})
	}
	return failed
}

// recall restores the requests that earlier lives of this replica executed, from the end of the
// log. It runs once, at the first retry, because few lives receive one.
func (s *state) recall() error {
	if s.requests.recalled {
		return nil
	}
	s.requests.recalled = true
	view := s.space.View()
	defer view.Close()
	first := max(s.base.position, s.position-min(s.position, maxAnswers)) + 1
	var failed error
	for position, entry := range peekLog(view, first, &failed) {
		if d, err := codec.DotOf(entry.Raw); err != nil || !slices.Contains(s.lives, d.Actor) {
			continue // written by another member, or a merge entry
		}
		e, err := DecodeEntryAt(position, entry.Raw)
		if err != nil {
			return err
		}
		if e.Request.Named() {
			s.requests.restore(e.Request.Session, answer{number: e.Request.Number, Result: Result{Dot: e.Dot, Found: len(e.Supersedes) > 0}})
		}
	}
	return failed
}

// record remembers the result of an executed request. The log entry of the write contains most
// results. For the others, record writes a row.
func (s *state) record(e *codec.Entry, did Result) error {
	row := did.Value != nil || did.Found != (len(e.Supersedes) > 0)
	if row {
		value, err := proto.Marshal(&logpb.Executed{Dot: codec.ProtoDot(did.Dot), Found: did.Found, Value: did.Value})
		if err != nil {
			return fmt.Errorf("encode an executed request: %w", err)
		}
		s.batch.Set(numbered(rowRequest, e.Request.Session, e.Request.Number), value)
	}
	s.requests.record(e.Request, did, row, func(session, number uint64) {
		s.batch.Delete(numbered(rowRequest, session, number))
	})
	return nil
}
