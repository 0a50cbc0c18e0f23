package history

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/store"
)

// parser decodes lines. It reuses the memory of calls and answers.
type parser struct {
	mode string // of calls that name none
	call struct {
		head
		Call
	}
	answer struct {
		head
		Answer
	}
}

// parse decodes and checks a line. The Call or Answer of the event is valid until the next call.
func (p *parser) parse(line []byte) (Event, error) {
	if !utf8.Valid(line) {
		return Event{}, errors.New("not UTF-8")
	}
	h, call, answer := p.parseOp(line)
	if call == nil && answer == nil {
		var alone head
		if err := json.Unmarshal(line, &alone); err != nil {
			return Event{}, fmt.Errorf("not a JSON object of this format: %w", err)
		}
		h = alone
	}
	seq := int64(noSeq)
	if h.Seq != nil {
		seq = *h.Seq
	}
	if h.Seq != nil && seq < 0 || h.T < 0 {
		return Event{}, errors.New("seq or t_ns is negative")
	}
	if seq == Open {
		return Event{}, fmt.Errorf("seq %d is reserved for operations without a response", seq)
	}
	e := Event{Seq: seq, T: time.Duration(h.T), Type: h.Type, Call: call, Answer: answer, Line: line}
	if h.Type == Invoke || h.Type == Complete || h.Type == WatchAt {
		if h.OpID == nil {
			return Event{}, fmt.Errorf("type %q without op_id", h.Type)
		}
		e.OpID = *h.OpID
	}
	err := e.body(line, p.mode)
	return e, err
}

// parseOp decodes a call or an answer together with its head, which is faster than one after the
// other. It returns neither if the line is of another type or has an error.
func (p *parser) parseOp(line []byte) (head, *Call, *Answer) {
	switch {
	case bytes.Contains(line, []byte(`"invoke"`)):
		l := &p.call
		l.head, l.Call = head{}, Call{Mode: p.mode}
		if json.Unmarshal(line, l) == nil && l.Type == Invoke {
			return l.head, &l.Call, nil
		}
	case bytes.Contains(line, []byte(`"complete"`)):
		l := &p.answer
		l.head, l.Answer = head{}, Answer{}
		if json.Unmarshal(line, l) == nil && l.Type == Complete {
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
	case Restored:
		e.Restore = new(Restore)
		return decode(line, e.Restore, e.Restore.check)
	case Lost:
		e.Loss = new(Loss)
		return decode(line, e.Loss, e.Loss.check)
	case NetworkAt:
		e.Network = new(Network)
		return decode(line, e.Network, e.Network.check)
	case Seen:
		e.Sighting = &Sighting{T: e.T}
		return decode(line, e.Sighting, e.Sighting.check)
	case DumpKey, DumpEnd:
		e.Dump = new(Dump)
		return decode(line, e.Dump, func() error { return e.Dump.check(e.Type) })
	}
	return fmt.Errorf("type %q is none of invoke, complete, watch-event, fault, restore, loss, dump, dump-end, network, seen", e.Type)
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
	case c.Kind == DeletePrefix && (c.Prefix == "" || c.Key != ""):
		return fmt.Errorf("a %s needs a prefix and no key", c.Kind)
	}
	if err := c.normalizeLevel(); err != nil {
		return err
	}
	if c.Kind == Txn {
		return c.Atomic.check()
	}
	return nil
}

// normalizeLevel replaces a synonym by the name of its level, and returns an error for an unknown level. No
// checker would check such reads, so they would pass. The name may have a bound after it.
func (c *Call) normalizeLevel() error {
	end := strings.IndexAny(c.Level+":", ":(")
	level, err := store.ParseLevel(c.Level[:end])
	if level != store.LevelDefault {
		c.Level = level.String() + c.Level[end:]
	}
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
