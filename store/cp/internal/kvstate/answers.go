package kvstate

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// answersInRow is how many consecutive numbers share a row.
const answersInRow = 16

// answerRow identifies a row of kept answers. The requests that a client has in progress have
// neighbouring numbers, so they change few rows.
type answerRow struct{ session, row uint64 }

func rowOf(session, number uint64) answerRow { return answerRow{session, number / answersInRow} }

func (k answerRow) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, k.session), k.row)
}

func (k answerRow) compare(other answerRow) int {
	return cmp.Or(cmp.Compare(k.session, other.session), cmp.Compare(k.row, other.row))
}

// answerSize has the number of steps in a kept answer, and the bytes of its values.
type answerSize struct{ steps, values int32 }

func sizeOf(a *logpb.Answer) answerSize {
	values := len(a.Value)
	for _, s := range a.Steps {
		values += len(s.Value)
	}
	return answerSize{int32(len(a.Steps)), int32(values)}
}

// rowAnswers has the answers of a row, by their number modulo answersInRow. It may have some that their session has forgotten.
type rowAnswers [answersInRow]*logpb.Answer

// answerCache holds the rows of answers that were used recently. All answers of a single session may take 20 MB, so
// the others are only in the engine. The cache belongs to one replica, and changes no result.
//
// Invariant: a row to which the current transaction has added an answer is in the cache.
type answerCache struct {
	rows map[answerRow]*rowAnswers
	// added is about the bytes of all answers that were added since the cache was last emptied.
	added int
}

// maxCachedAnswers is the value of answerCache.added at which a commit empties the cache.
const maxCachedAnswers = 4 << 20

func (c *answerCache) add(row *rowAnswers, a *logpb.Answer) {
	const overhead = 128 // of an answer, and of each step
	row[a.Number%answersInRow] = a
	size := sizeOf(a)
	c.added += overhead*int(1+size.steps) + int(size.values)
}

// keepsAny reports whether the session keeps an answer in a row.
func (s *session) keepsAny(k answerRow) bool {
	for i := range uint64(answersInRow) {
		if _, kept := s.answers[k.row*answersInRow+i]; kept {
			return true
		}
	}
	return false
}

// cachedRow returns a row of a session from the cache, to which it adds the row if necessary.
func (t *tx) cachedRow(s *session, k answerRow) *rowAnswers {
	c := &t.s.answers
	if row := c.rows[k]; row != nil {
		return row
	}
	if c.rows == nil {
		c.rows = make(map[answerRow]*rowAnswers)
	}
	row := new(rowAnswers)
	c.rows[k] = row
	if !s.keepsAny(k) {
		return row
	}
	var stored logpb.Answers
	b, _, err := t.s.row(keyAnswer, k.bytes())
	t.err = cmp.Or(t.err, err, decodeRow("answer", b, &stored))
	for _, a := range stored.Answers {
		a.Reason = string(storedReason(a))
		c.add(row, a)
	}
	return row
}

// keptAnswer returns an answer that the session keeps.
func (t *tx) keptAnswer(s *session, number uint64) *logpb.Answer {
	a := t.cachedRow(s, rowOf(s.Id, number))[number%answersInRow]
	if a == nil {
		t.err = cmp.Or(t.err, fmt.Errorf("%w: cp answer %d of session %d is missing", engine.ErrCorrupt, number, s.Id))
		return new(logpb.Answer)
	}
	return a
}

// addAnswer makes the session keep an answer.
func (t *tx) addAnswer(s *session, a *logpb.Answer) {
	k := rowOf(s.Id, a.Number)
	t.s.answers.add(t.cachedRow(s, k), a)
	s.answers[a.Number] = sizeOf(a)
	t.answers[k] = true
}

// commitAnswers writes the rows that have changed.
func (t *tx) commitAnswers(b *engine.Batch) {
	c := &t.s.answers
	for _, k := range slices.SortedFunc(maps.Keys(t.answers), answerRow.compare) {
		s := t.s.sessions[k.session]
		if s == nil || !s.keepsAny(k) {
			b.Delete(t.s.key(keyAnswer, k.bytes()))
			delete(c.rows, k)
			continue
		}
		stored := logpb.Answers{Answers: make([]*logpb.Answer, 0, answersInRow)}
		for i, a := range t.cachedRow(s, k) {
			if _, kept := s.answers[k.row*answersInRow+uint64(i)]; kept && a != nil {
				stored.Answers = append(stored.Answers, withoutReason(a))
			}
		}
		t.s.setRow(b, keyAnswer, string(k.bytes()), &stored)
	}
	if c.added >= maxCachedAnswers {
		*c = answerCache{}
	}
}
