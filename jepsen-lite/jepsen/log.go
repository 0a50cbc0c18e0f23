package jepsen

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// logLine is a line of a log or of history.txt that holds an event:
//
//	[prefix] process type function value [error]
//
// Jepsen separates the columns with tabs. Copies of logs often have spaces instead.
type logLine struct {
	prefix, process, kind, f []byte

	valueAt int  // position after the function
	tabs    bool // a tab follows the process
}

// findEvent returns the event in a line. It also returns malformed events, so that they can be refused.
func findEvent(line []byte) (l logLine, ok bool) {
	if bytes.IndexByte(line, ':') < 0 || isComment(line) {
		return logLine{}, false
	}
	depth := 0 // of brackets before the process
	process, end := nextWord(line, 0)
	kind, kindEnd := nextWord(line, end)
	for len(kind) > 0 {
		f, fEnd := nextWord(line, kindEnd)
		if kind[0] == ':' || len(f) > 0 && f[0] == ':' {
			l = logLine{prefix: line[:end-len(process)], process: process, kind: kind, f: f, valueAt: fEnd, tabs: line[end] == '\t'}
			if (depth <= 0 || l.tabs) && l.isEvent() {
				return l, true
			}
		}
		for _, c := range process {
			switch c {
			case '{', '[', '(':
				depth++
			case '}', ']', ')':
				depth--
			}
		}
		process, end, kind, kindEnd = kind, kindEnd, f, fEnd
	}
	return logLine{}, false
}

// isEvent reports whether three consecutive words are meant as the first columns of an event.
func (l *logLine) isEvent() bool {
	// An event begins a line of history.txt, and follows the name of the logger in a log.
	anchored := len(l.prefix) == 0 || bytes.HasSuffix(bytes.TrimRight(l.prefix[max(0, len(l.prefix)-32):], " \t:-"), []byte("jepsen.util"))
	hasFunction := bytes.HasPrefix(l.f, []byte(":"))
	switch {
	case string(l.process) == ":type", string(l.f) == ":f", bytes.ContainsAny(l.process, "{[("):
		return false // a map, as the analysis quotes it
	case isEventType(l.kind):
		return anchored || l.tabs || hasFunction
	case l.tabs && l.kind[0] == ':':
		return anchored || hasFunction
	}
	return anchored && (isInteger(l.process) || l.process[0] == ':' && l.kind[0] == ':' && hasFunction)
}

// nextWord returns the first word at or after position from, and the position after it.
func nextWord(line []byte, from int) (word []byte, end int) {
	for from < len(line) && classOf(line[from]) == blank {
		from++
	}
	for end = from; end < len(line) && classOf(line[end]) != blank; {
		end++
	}
	return line[from:end], end
}

func isComment(line []byte) bool {
	word, _ := nextWord(line, 0)
	return bytes.HasPrefix(word, []byte(";")) || string(word) == "#"
}

// hasLogEvent reports whether a line of the text holds an event.
func hasLogEvent(text []byte) bool {
	for line := range bytes.Lines(text) {
		if _, ok := findEvent(line); ok {
			return true
		}
	}
	return false
}

// etcdPrefix precedes the events in the logs of etcd that the tests of porcupine have.
const etcdPrefix = "INFO  jepsen.util - "

// logReader reads the events in a log or in history.txt.
type logReader struct {
	decoder
	counter *lineCounter
	names   names
	events  int
	runEnd  int // the line at which the run ended or another one began, or 0

	// etcdStyle is true while all events have etcdPrefix and no failed cas names an error.
	etcdStyle bool
	// hasQuotes is true if a value is a string in quotes.
	hasQuotes bool
	// openEnd is the last line if the input ends right after its value, which has no delimiters, or 0.
	openEnd int
}

func newLogReader(s *source, counter *lineCounter) *logReader {
	return &logReader{decoder: decoder{source: s}, counter: counter, names: names{}, etcdStyle: true}
}

// read passes each event to add.
func (r *logReader) read(add func(*event) error) error {
	for e := new(event); len(r.peek(1)) > 0; {
		*e = event{line: r.line, id: int64(r.line), stamp: noStamp}
		r.hold()
		found, err := r.readLine(e)
		if r.release() != nil || err != nil {
			return r.errorAt(e.line, err)
		}
		if found {
			if err := add(e); err != nil {
				return err
			}
		}
		if r.at("\n") {
			r.pos, r.line = r.pos+1, r.line+1
		}
	}
	return nil
}

// readLine consumes a line up to its line break, and reports whether it has stored an event in e.
func (r *logReader) readLine(e *event) (found bool, err error) {
	r.skipLine()
	l, ok := findEvent(r.heldText())
	if !ok {
		return false, r.otherLine(r.heldText())
	}
	r.events++
	if r.runEnd != 0 {
		return false, fmt.Errorf("an operation follows the run that ended at line %d; a file must hold one history", r.runEnd)
	}
	e.process, e.kind, e.f = r.names.intern(l.process), r.names.intern(l.kind), r.names.intern(l.f)
	r.etcdStyle = r.etcdStyle && string(l.prefix) == etcdPrefix
	if hasSecondEvent(r.heldText()[l.valueAt:]) {
		return false, errors.New("the line has more than one operation")
	}
	switch {
	case isNemesis(e.process):
	case !strings.HasPrefix(e.f, ":"):
		return false, errors.New("the operation has no function, such as :read")
	default:
		err = r.valueColumn(e, l.valueAt, l.tabs)
	}
	e.lastLine = r.line
	return true, err
}

// hasSecondEvent reports whether the rest of a line holds another event, because a line break was lost.
func hasSecondEvent(rest []byte) bool {
	if _, after, ok := bytes.Cut(rest, []byte("\r")); ok && hasLogEvent(after) {
		return true
	}
	l, ok := findEvent(rest[min(len(rest), 1):])
	return ok && isEventType(l.kind) && bytes.HasPrefix(l.f, []byte(":")) && (l.tabs || !bytes.Contains(rest[:l.valueAt], []byte(`"`)))
}

// otherLine counts a line without an event, and notes whether it ends the run.
func (r *logReader) otherLine(line []byte) error {
	switch {
	case len(bytes.TrimSpace(line)) == 0:
		return nil
	case isComment(line):
		r.counter.skip(skippedComment, r.line, r.line)
		return nil
	case r.runEnd != 0:
	case r.events > 0 && isRunBoundary(line):
		r.runEnd = r.line
	case isEventMap(line):
		return errors.New("this operation is a map, but the file does not begin as EDN or JSON")
	}
	r.counter.skip(skippedText, r.line, r.line)
	return nil
}

// isRunBoundary reports whether Jepsen logs the line before the first operation of a run or after the last.
func isRunBoundary(line []byte) bool {
	_, message, _ := bytes.Cut(line, []byte("jepsen.core"))
	message = bytes.TrimLeft(message, " \t:-")
	return slices.ContainsFunc([]string{"Running test", "Relative time begins now", "Run complete", "Analyzing"}, func(text string) bool {
		return bytes.HasPrefix(message, []byte(text))
	})
}

// isEventMap reports whether a line begins with an event in EDN or JSON. The events that an analysis
// quotes are nested in other maps.
func isEventMap(line []byte) bool {
	if line[0] != '{' && line[0] != '[' && line[0] != '#' || !bytes.Contains(line, []byte("type")) {
		return false
	}
	e, err := firstEvent(line, 1)
	return err == nil && isEventType(e.kind)
}

// valueColumn reads the value and the error, which follow position at of the held line.
func (r *logReader) valueColumn(e *event, at int, tabs bool) error {
	rest := bytes.TrimSuffix(r.heldText()[at:], []byte("\r"))
	isEmptyString := bytes.HasPrefix(rest, []byte("\t\t")) && e.kind == ":fail" || string(rest) == "\t" && r.pos < len(r.buf)
	column := bytes.TrimLeft(rest, " \t")
	var after []byte
	switch {
	case isEmptyString:
		e.value, after = element{kind: quoted}, rest
	case len(column) == 0:
		return errors.New("the operation has no value")
	case bytes.IndexByte([]byte(`[({#"\`), column[0]) >= 0:
		var err error
		if after, err = r.delimitedValue(e, at+len(rest)-len(column)); err != nil {
			return err
		}
	default:
		e.value, after = bareValue(column, tabs)
		if len(after) == 0 && r.pos == len(r.buf) {
			r.openEnd = e.line
		}
	}
	hasError := len(bytes.TrimSpace(after)) > 0
	if e.kind == ":fail" && e.f == ":cas" && (hasError || !e.value.isVector()) {
		r.etcdStyle = false
	}
	if after = bytes.TrimLeft(after, " "); hasError && after[0] != '\t' && after[0] != ';' && (e.kind == ":invoke" || e.kind == ":ok") {
		return fmt.Errorf("%q follows the value of the operation", excerpt(string(after)))
	}
	return nil
}

// delimitedValue decodes a collection or a string that begins at position at of the held line. It may
// continue on further lines. delimitedValue returns the rest of the last one.
func (r *logReader) delimitedValue(e *event, at int) (after []byte, err error) {
	r.pos, r.out, r.elements = r.held+at, r.out[:0], 0
	if err := r.element(1); err != nil {
		return nil, err
	}
	e.value, e.elements = elementOf(string(r.out)), r.elements
	r.hasQuotes = r.hasQuotes || e.value.kind == quoted
	end := len(r.heldText())
	r.skipLine()
	if _, further, _ := bytes.Cut(r.heldText(), []byte("\n")); hasLogEvent(further) {
		return nil, errors.New("the value does not end before the next operation")
	}
	return r.heldText()[end:], nil
}

// bareValue splits off a value that has no delimiters. Between tabs, several words are a string that
// was printed without quotes.
func bareValue(column []byte, tabs bool) (value element, after []byte) {
	word, end := nextWord(column, 0)
	if tabs {
		word, _, _ = bytes.Cut(column, []byte("\t"))
		end = len(word)
	}
	token := bytes.TrimRight(word, " ")
	if slices.ContainsFunc(token, func(c byte) bool { return classOf(c)&^colon != 0 }) {
		return element{kind: quoted, text: string(word)}, column[end:]
	}
	return element{text: string(plainNumber(token))}, column[end:]
}

// restoreStrings turns words and numbers into strings, for a log that prints a string without quotes
// unless it is inside a collection. Otherwise the write of a would not match cas ["a" "b"]. It does
// so only if the log has strings or appends, and its collections have no numbers or words.
func (h *History) restoreStrings() {
	isPlain := func(e element) bool { return e.kind == scalar && !e.isNil() && !e.isKeyword() }
	hasText := slices.ContainsFunc(h.ops, func(op operation) bool { return op.f == ":append" })
	for e := range h.values() {
		hasText = hasText || e.kind == quoted
		for text := range e.texts() {
			item := elementOf(text)
			if isPlain(item) || item.isCollection() {
				return
			}
			hasText = hasText || item.kind == quoted
		}
	}
	for e := range h.values() {
		if hasText && isPlain(*e) {
			e.kind = quoted
		}
	}
}
