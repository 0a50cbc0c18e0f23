package history

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/store"
)

// Limits for the histories that Read accepts.
const (
	MaxLine   = 32 << 20 // bytes in a line; enough for a page of large siblings, escaped
	MaxEvents = 4 << 20  // lines
)

// ErrEmpty is returned for a history without operations and dumps.
var ErrEmpty = errors.New("history: it is empty")

// LineError is an error in one line, which makes the whole history invalid.
type LineError struct {
	Line int // from 1
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("history: line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

func lineError(line int, format string, args ...any) error {
	return &LineError{Line: line, Err: fmt.Errorf(format, args...)}
}

// Read reads a whole history. It drops an incomplete last line and sets Torn. If that line was an
// answer, the outcome of its operation is unknown. For any other invalid line, Read returns a
// *LineError and no history, because a partial history could lead to a wrong verdict. It skips blank
// lines, and reads all encodings of Text.
func Read(r io.Reader) (*History, error) { return ReadWith(r, Defaults{}) }

// Defaults are what a history may omit.
type Defaults struct {
	Mode string // of an operation: cp or ap
	// Init is the value of every key before the first operation. If it is empty, they are absent.
	Init string
	// Order is what the order of the lines means. If it is empty, it is RealTime for lines with a seq
	// and SessionOrder for lines without. With SessionOrder, the lines of different sessions may have
	// the same seq, and if no operation has a session, each process is one.
	Order Order
}

// ReadWith reads a history as Read does, and adds the defaults.
func ReadWith(r io.Reader, d Defaults) (*History, error) {
	in, err := Text(r)
	if err != nil {
		return nil, err
	}
	next, err := records(in)
	if err != nil {
		return nil, lineError(1, "%w", err)
	}
	var events []Event
	seqs := numbering{order: d.Order, lines: map[int64]int{}}
	known := names{}
	torn := false
	for line := 1; ; line++ {
		text, whole, err := next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, lineError(line, "%w", err)
		}
		if len(bytes.TrimSpace(text)) == 0 {
			continue
		}
		if !whole && !json.Valid(text) {
			torn = true
			break
		}
		e, err := parse(text, d.Mode)
		if err != nil {
			return nil, lineError(line, "%w", err)
		}
		if err := seqs.add(&e, line); err != nil {
			return nil, lineError(line, "%w", err)
		}
		if len(events) == MaxEvents {
			return nil, lineError(line, "more than %d lines", MaxEvents)
		}
		if c := e.Call; c != nil {
			known.share(&c.Session, &c.Client, &c.Node, &c.Keyspace, &c.Mode, &c.Key, &c.Level)
		}
		if len(events) == cap(events) {
			events = slices.Grow(events, len(events)+1) // append would copy a long slice more often
		}
		events = append(events, e)
	}
	seqs.sort(events)
	h, err := join(events)
	if err != nil {
		return nil, err
	}
	h.Torn, h.Order = torn, seqs.order
	if h.Order == SessionOrder {
		h.nameSessions()
	}
	h.AddInit(d.Init)
	if len(h.Ops) == 0 && len(h.Replicas) == 0 {
		return nil, ErrEmpty
	}
	return h, nil
}

// records returns a function that returns one record after the other, as readLine does. The records are
// lines, or the elements of one JSON array.
func records(in *bufio.Reader) (next func() (text []byte, whole bool, err error), err error) {
	beginning, _ := in.Peek(in.Size())
	if !bytes.HasPrefix(bytes.TrimSpace(beginning), []byte("[")) {
		return func() ([]byte, bool, error) { return readLine(in) }, nil
	}
	array := json.NewDecoder(in)
	_, err = array.Token()
	return func() (text []byte, whole bool, err error) {
		if !array.More() {
			_, err := array.Token() // the end of the array
			return nil, false, cmp.Or(err, io.EOF)
		}
		var record json.RawMessage
		err = array.Decode(&record)
		return record, true, err
	}, err
}

// readLine returns the next line without its line break. whole is false if the line break is
// missing, which is possible only for the last line. The caller owns the slice.
func readLine(in *bufio.Reader) (text []byte, whole bool, err error) {
	for {
		part, err := in.ReadSlice('\n')
		text = append(text, part...)
		switch {
		case len(text) > MaxLine:
			return nil, false, fmt.Errorf("longer than %d bytes", MaxLine)
		case err == nil:
			return bytes.TrimSuffix(text[:len(text)-1], []byte("\r")), true, nil
		case err == bufio.ErrBufferFull:
			continue
		case err == io.EOF && len(text) > 0:
			return text, false, nil
		default:
			return nil, false, err
		}
	}
}

// names has one copy of each name in a history.
type names map[string]string

// share replaces equal strings by the same copy, which takes less memory and is compared faster.
func (n names) share(fields ...*string) {
	for _, s := range fields {
		if known, ok := n[*s]; ok {
			*s = known
		} else {
			n[*s] = *s
		}
	}
}

// parse decodes and checks a line.
func parse(line []byte, mode string) (Event, error) {
	if !utf8.Valid(line) {
		return Event{}, errors.New("not UTF-8")
	}
	h, call, answer := parseOp(line, mode)
	if call == nil && answer == nil {
		if err := json.Unmarshal(line, &h); err != nil {
			return Event{}, fmt.Errorf("not a JSON object of this format: %w", err)
		}
	}
	seq := int64(noSeq)
	if h.Seq != nil {
		seq = *h.Seq
	}
	if h.Seq != nil && seq < 0 || h.T < 0 {
		return Event{}, errors.New("seq or t_ns is negative")
	}
	e := Event{Seq: seq, T: time.Duration(h.T), Type: h.Type, Call: call, Answer: answer, Line: line}
	if h.Type == Invoke || h.Type == Complete || h.Type == WatchAt {
		if h.OpID == nil {
			return Event{}, fmt.Errorf("type %q without op_id", h.Type)
		}
		e.OpID = *h.OpID
	}
	return e, e.body(line, mode)
}

// parseOp decodes a call or an answer together with its head, which is faster than one after the
// other. It returns neither if the line is of another type or has an error.
func parseOp(line []byte, mode string) (head, *Call, *Answer) {
	switch {
	case bytes.Contains(line, []byte(`"type":"invoke"`)):
		l := struct {
			head
			Call
		}{Call: Call{Mode: mode}}
		if json.Unmarshal(line, &l) == nil && l.Type == Invoke {
			return l.head, &l.Call, nil
		}
	case bytes.Contains(line, []byte(`"type":"complete"`)):
		var l struct {
			head
			Answer
		}
		if json.Unmarshal(line, &l) == nil && l.Type == Complete {
			return l.head, nil, &l.Answer
		}
	}
	return head{}, nil, nil
}

// body decodes and checks the fields of the event's type, unless parseOp has decoded them.
func (e *Event) body(line []byte, mode string) error {
	switch {
	case e.Call != nil:
		return e.Call.check()
	case e.Answer != nil:
		return e.Answer.check()
	}
	switch e.Type {
	case Invoke:
		e.Call = &Call{Mode: mode}
		return decode(line, e.Call, e.Call.check)
	case Complete:
		e.Answer = new(Answer)
		return decode(line, e.Answer, e.Answer.check)
	case WatchAt:
		e.Change = &Change{Seq: e.Seq, T: e.T}
		return decode(line, e.Change, e.Change.check)
	case FaultAt:
		e.Fault = new(Fault)
		return decode(line, e.Fault, e.Fault.check)
	case DumpKey, DumpEnd:
		e.Dump = new(Dump)
		return decode(line, e.Dump, func() error { return e.Dump.check(e.Type) })
	}
	return fmt.Errorf("type %q is none of invoke, complete, watch-event, fault, dump, dump-end", e.Type)
}

func decode(line []byte, into any, check func() error) error {
	if err := json.Unmarshal(line, into); err != nil {
		return err
	}
	return check()
}

func (c *Call) check() error {
	switch {
	case !kinds[c.Kind]:
		return fmt.Errorf("op %q is not known", c.Kind)
	case c.Mode != "cp" && c.Mode != "ap":
		return fmt.Errorf("mode %q is neither cp nor ap", c.Mode)
	case c.Conflict != "" && c.Mode != "ap":
		return fmt.Errorf("conflict %q on mode %q", c.Conflict, c.Mode)
	case keyed[c.Kind] && c.Key == "":
		return fmt.Errorf("a %s without key", c.Kind)
	}
	if err := levelKnown(c.Level); err != nil {
		return err
	}
	if c.Kind == Txn {
		return c.Atomic.check()
	}
	return nil
}

// levelKnown returns an error for an unknown level. No checker would check its reads, so they would
// pass. The name may have a bound after it.
func levelKnown(level string) error {
	if i := strings.IndexAny(level, ":("); i >= 0 {
		level = level[:i]
	}
	_, err := store.ParseLevel(level)
	return err
}

func (c *Change) check() error {
	if c.Revision == 0 && len(c.Events) > 0 {
		return errors.New("a watch-event with events and no revision")
	}
	for _, e := range c.Events {
		if e.Key == "" {
			return errors.New("a watch-event of no key")
		}
	}
	return nil
}

func (a *Answer) check() error {
	switch a.Outcome {
	case store.OK, store.Failed, store.Unclear:
		return nil
	}
	return fmt.Errorf("outcome %q is none of ok, fail, unknown", a.Outcome)
}

func (f *Fault) check() error {
	if f.Name == "" {
		return errors.New("a fault without a name")
	}
	if f.Phase != Begin && f.Phase != End {
		return fmt.Errorf("phase %q is neither begin nor end", f.Phase)
	}
	return nil
}

func (d *Dump) check(t Type) error {
	if d.Node == "" || d.Keyspace == "" {
		return fmt.Errorf("a %s without node or keyspace", t)
	}
	if t == DumpKey && d.Key == "" {
		return errors.New("a dump without key")
	}
	return nil
}
