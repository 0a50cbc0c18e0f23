package jepsen

import (
	"bytes"
	"errors"
	"io"
	"iter"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// History is a history of Jepsen or of a related tool.
type History struct {
	ops     []operation
	skipped []history.Skipped // the lines that are not checked

	// log is true for a log and for history.txt. They omit :key, :final? and :index.
	log bool
	// casMismatch is true if a failed cas proves that the register had another value. That holds only
	// for logs like those of etcd in the tests of porcupine.
	casMismatch bool
	// openEnd is the last line of a log if its value may be cut off, or 0.
	openEnd int

	order      history.Order
	incomplete bool   // it has no requests, so operations have no beginning
	disorder   string // the sign that the file is not in the order of real time, or ""
}

// operation is a request with its answer, if there is one.
type operation struct {
	id        int64 // its index, or its line
	process   string
	f         string
	key       string  // "" if the history has only one object
	value     element // of the request
	result    element // of the answer
	outcome   store.Outcome
	call, ret int64 // ret is history.Open while the operation may still take effect
	final     bool  // it was made after everything had settled

	line, answerLine int32 // in the file
}

// values yields the value of each request and of each successful answer.
func (h *History) values() iter.Seq[*element] {
	return func(yield func(*element) bool) {
		for i := range h.ops {
			if op := &h.ops[i]; !yield(&op.value) || op.outcome == store.OK && !yield(&op.result) {
				return
			}
		}
	}
}

// Recognizes reports whether a text with this beginning is meant for Read. That holds for every text
// except an empty one and the JSON of package history, because the first operation of a log may come
// after any amount of other text. The first 64 KB are enough.
func Recognizes(beginning string) bool {
	text := []byte(beginning)
	if isJSON(text) {
		return isJepsenJSON(text) || !hasOwnLine(text) && hasLogEvent(text)
	}
	return beginning != "" && (!hasOwnLine(text) || hasLogEvent(text))
}

// hasOwnLine reports whether a line of the text looks like an operation of package history.
func hasOwnLine(text []byte) bool {
	for line := range bytes.Lines(text) {
		if isJSON(line) && bytes.Contains(line, []byte(`"op_id"`)) {
			return true
		}
	}
	return false
}

// Read reads a history in EDN or JSON, or the operations in a log or in history.txt. It accepts the
// encodings of history.Text.
//
// Read returns a *history.LineError for a line that it cannot use, because a partial history could
// lead to a wrong verdict. If the input exceeds a limit, that error has the code store.TooLarge. Read
// returns history.ErrEmpty if there is no operation of a client.
func Read(r io.Reader) (*History, error) {
	text, err := history.LimitedText(r, MaxSize, tooLarge("the history", MaxSize, "bytes"))
	if err != nil {
		return nil, err
	}
	s, j := newSource(text), newJoiner()
	log, err := readEvents(s, j)
	if err != nil {
		return nil, err
	}
	if !s.withinLimits() {
		return nil, s.errorAt(s.line, nil)
	}
	h := j.history()
	h.skipped = j.counter.finish(s.lines())
	switch {
	case len(h.ops) > 0:
	case j.counter.covered == 0:
		return nil, history.ErrEmpty
	default:
		return nil, noOperationsError{}
	}
	if log != nil {
		h.log, h.casMismatch, h.openEnd = true, log.etcdStyle, log.openEnd
		if !log.hasQuotes {
			h.restoreStrings()
		}
	}
	if err := h.splitKeys(); err != nil {
		return nil, err
	}
	if err := h.validateSteps(); err != nil {
		return nil, err
	}
	return h, nil
}

// noOperationsError is history.ErrEmpty for a file that has text.
type noOperationsError struct{}

func (noOperationsError) Error() string {
	return "history: no line is an operation of a client in EDN, in JSON or as Jepsen logs it"
}

func (noOperationsError) Unwrap() error { return history.ErrEmpty }

// readEvents detects the format and passes all events to j. It returns the reader if the input is a log.
func readEvents(s *source, j *joiner) (*logReader, error) {
	first, _ := s.skipAll(blank)
	beginning := s.peek(window)
	if bytes.IndexByte(beginning[:min(len(beginning), 16)], 0) >= 0 {
		return nil, lineError(s.line, "the file is not text in UTF-8 or UTF-16")
	}
	var notMaps error
	// A log may also begin with one of these bytes, so the first form decides.
	if bytes.IndexByte([]byte("{[(#;,"), first) >= 0 {
		_, notMaps = firstEvent(beginning, s.line)
		undecided := errors.Is(notMaps, errEnd) || errors.Is(notMaps, errNoMoreForms)
		if notMaps == nil || errors.Is(notMaps, errTooDeep) || undecided && !hasLogEvent(beginning) {
			return nil, newMapReader(s, isJSON(beginning), &j.counter).read(j.add)
		}
	}
	log := newLogReader(s, &j.counter)
	err := log.read(j.add)
	if log.events == 0 && s.err == nil && notMaps != nil {
		return nil, notMaps
	}
	return log, err
}

// firstEvent returns the event with which a text in EDN or JSON begins.
func firstEvent(text []byte, line int) (*event, error) {
	var first *event
	found := errors.New("found")
	err := newMapReader(sourceOf(text, line), isJSON(text), &lineCounter{}).read(func(e *event) error {
		first = e
		return found
	})
	switch {
	case first != nil:
		return first, nil
	case err == nil:
		return nil, errNoMoreForms
	}
	return nil, err
}
