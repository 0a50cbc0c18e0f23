package jepsen

import (
	"errors"
	"fmt"
	"strconv"
)

// field is an entry of an operation that the checker uses. Other entries, such as :error, are ignored.
type field int

const (
	typeField field = iota
	processField
	functionField
	valueField
	keyField
	indexField
	timeField
	finalField
	fieldCount
)

// fieldNamed returns the field for the canonical text of a key in EDN or JSON.
func fieldNamed(key []byte) (f field, ok bool) {
	switch string(key) {
	case ":type", `"type"`:
		return typeField, true
	case ":process", `"process"`:
		return processField, true
	case ":f", `"f"`:
		return functionField, true
	case ":value", `"value"`:
		return valueField, true
	case ":key", `"key"`:
		return keyField, true
	case ":index", `"index"`:
		return indexField, true
	case ":time", `"time"`:
		return timeField, true
	case ":final?", `"final?"`:
		return finalField, true
	}
	return 0, false
}

var (
	errNoOperation   = errors.New("this is not an operation: a map with :type, :process, :f and :value")
	errSecondHistory = errors.New("text follows the end of the history; a file must hold one history")
)

// mapReader reads a history whose events are maps of EDN or objects of JSON.
type mapReader struct {
	decoder
	counter *lineCounter
	names   names
	events  int64 // number of events read
}

func newMapReader(s *source, json bool, counter *lineCounter) *mapReader {
	return &mapReader{decoder: decoder{source: s, json: json}, counter: counter, names: names{}}
}

// read passes each event to add. The events may be enclosed in one list or vector.
func (r *mapReader) read(add func(*event) error) error {
	c, err := r.nextForm()
	closing := map[byte]byte{'[': ']', '(': ')'}[c]
	if closing != 0 {
		r.bracket()
		c, err = r.nextForm()
	}
	for e := new(event); err == nil && (closing == 0 || c != closing); c, err = r.nextForm() {
		if err := r.event(e); err != nil {
			return r.errorAt(e.line, err)
		}
		if err := add(e); err != nil {
			return err
		}
	}
	switch {
	case closing == 0:
	case err == nil:
		r.bracket()
		if _, err = r.nextForm(); err == nil {
			return r.errorAt(r.line, errSecondHistory)
		}
	case errors.Is(err, errNoMoreForms):
		return r.errorAt(max(r.counter.covered, 1), fmt.Errorf("%w: %q is missing", errEnd, closing))
	}
	if errors.Is(err, errNoMoreForms) {
		return nil
	}
	return err
}

// bracket consumes a bracket that encloses the history.
func (r *mapReader) bracket() {
	r.counter.use(r.line, r.line)
	r.pos++
}

var errNoMoreForms = errors.New("no more forms")

// nextForm counts and consumes the comments and discarded forms between events. It returns the first
// byte of the next form, or errNoMoreForms.
func (r *mapReader) nextForm() (byte, error) {
	for {
		c, ok := r.skipAll(blank | comma)
		switch first := r.line; {
		case !ok:
			return 0, errNoMoreForms
		case c == ';' && !r.json:
			if first > r.counter.covered {
				r.counter.skip(skippedComment, first, first)
			}
			r.skipLine()
		case c == '#' && !r.json && r.at("#_"):
			r.hold()
			r.pos += len("#_")
			if err := errors.Join(r.discard(1), r.release()); err != nil {
				return 0, r.errorAt(first, err)
			}
			r.counter.skip(skippedDiscarded, first, r.line)
		default:
			return c, nil
		}
	}
}

// event reads the next event into e.
func (r *mapReader) event(e *event) error {
	*e = event{line: r.line, id: r.events}
	r.hold()
	var fields [fieldCount]span
	err := r.fields(&fields)
	if tooLong := r.release(); tooLong != nil {
		return tooLong
	}
	if err != nil {
		return err
	}
	text := func(f field) []byte { return r.textOf(fields[f]) }
	if e.kind = r.keyword(text(typeField)); e.kind == "" {
		return errNoOperation
	}
	r.events++
	e.lastLine, e.elements = r.line, r.elements
	e.process, e.f = r.names.intern(text(processField)), r.keyword(text(functionField))
	e.key, e.value = r.names.intern(text(keyField)), elementOf(string(text(valueField)))
	e.time, e.final = text(timeField), string(text(finalField)) == "true"
	if index, err := strconv.ParseInt(string(text(indexField)), 10, 64); err == nil {
		e.id = index
	}
	e.stamp = stamp{parseClock(text(indexField)), parseClock(e.time)}
	if r.json {
		e.value = withKeywordSteps(e.value, e.f == ":txn" || e.f == "")
	}
	return nil
}

// keyword returns the text of :type or :f. JSON writes keywords as strings, and nil equals no entry.
func (r *mapReader) keyword(text []byte) string {
	switch {
	case string(text) == "nil":
		return ""
	case len(text) > 0 && text[0] == '"':
		return r.names.intern(keywordOf(text))
	}
	return r.names.intern(text)
}

// fields decodes a map, and records where out holds the value of each field.
func (r *mapReader) fields(fields *[fieldCount]span) error {
	r.out, r.elements = r.out[:0], 0
	if err := r.openMap(); err != nil {
		return err
	}
	for {
		c, err := r.skip(0)
		if err != nil {
			return err
		}
		if c == '}' {
			r.pos++
			return nil
		}
		if err := r.entry(fields); err != nil {
			return err
		}
	}
}

// openMap consumes the opening brace of a map, and the tag that a record has before it.
func (r *mapReader) openMap() error {
	if !r.json {
		r.tag()
	}
	c, err := r.skip(0)
	switch {
	case err != nil:
		return err
	case c == '{':
		r.pos++
		return nil
	}
	if err := r.discard(0); errors.Is(err, errTooDeep) {
		return err
	}
	return errNoOperation
}

// entry decodes a key and its value.
func (r *mapReader) entry(fields *[fieldCount]span) error {
	start, elements := len(r.out), r.elements
	if err := r.element(1); err != nil {
		return err
	}
	f, known := fieldNamed(r.out[start:])
	if known && fields[f] != (span{}) {
		return fmt.Errorf("the operation has %s twice", r.out[start:])
	}
	r.out, r.elements = r.out[:start], elements
	if c, err := r.skip(0); err != nil {
		return err
	} else if c == '}' {
		return errNoValue
	}
	if !known {
		return r.discard(1)
	}
	err := r.element(1)
	fields[f] = span{int32(start), int32(len(r.out))}
	if f != valueField && f != keyField {
		r.elements = elements
	}
	return err
}

// names holds one copy of each short text that many events repeat, such as a process or a function.
type names map[string]string

func (n names) intern(text []byte) string {
	const longest, most = 64, 1 << 16
	name, ok := n[string(text)]
	if !ok {
		if name = string(text); len(name) <= longest && len(n) < most {
			n[name] = name
		}
	}
	return name
}
