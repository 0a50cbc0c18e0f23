package history

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/store"
)

// entry is the part of an event that every history keeps.
type entry struct {
	seq  int64
	t    time.Duration
	line int32
	// index locates the contents while the history is built: it is an index of Ops for a call or an
	// answer, and of builder.others for any other event.
	index int32
	role  role
}

// role is the part that an event has in an operation.
type role uint8

const (
	noRole role = iota // a fault, a dump, or a change that a watch returned
	asCall
	asAnswer
)

// builder makes the second pass over a file. It decodes calls and answers into Ops in the order of the
// lines, and joins them when the order of the events is known.
type builder struct {
	h      *History
	parser parser
	names  names
	keys   *keyBudget

	ops        map[int64]int32 // by op_id, the index in Ops
	hasProcess []bool          // for each of Ops; only with SessionOrder
	early      map[int]int     // by line, the entries of answers that stand before their calls
	others     []Event         // faults, dumps and changes
	faults     int
}

// roomForInit is the number of keys whose initial writes can be added without a copy of all operations.
const roomForInit = 1 << 14

// build decodes and joins the lines.
func build(src *source, d Defaults) (*History, error) {
	h := &History{Torn: src.torn > 0, Order: d.Order, Judgement: src.judgement, defaults: d}
	room := src.calls
	if d.Init != "" {
		room += min(src.calls, roomForInit)
	}
	h.Ops, h.entries = make([]Op, 0, room), make([]entry, 0, src.events)
	if src.text.compress {
		h.text = &src.text
	} else {
		h.Events = make([]Event, 0, src.events)
	}
	b := &builder{h: h, parser: parser{mode: d.Mode}, names: names{}, ops: make(map[int64]int32, src.calls), early: map[int]int{}}
	if src.memory != 0 {
		b.keys = &keyBudget{memory: src.memory, most: int((src.memory - src.cost - src.text.size) / costOfKey), seen: map[[2]string]bool{}}
	}
	err := src.text.each(withLineError(b.add))
	if err == nil && len(b.early) > 0 {
		err = src.text.each(withLineError(b.addEarlyAnswer))
	}
	if err == nil {
		err = b.join()
	}
	if err != nil {
		return nil, err
	}
	if h.Torn {
		h.skip("the last line is cut off", 1, src.torn)
	}
	return h, nil
}

// withLineError returns f with the number of the line added to its errors.
func withLineError(f func(number int, line []byte) error) func(int, []byte) error {
	return func(number int, line []byte) error {
		if err := f(number, line); err != nil {
			return &LineError{Line: number, Err: err}
		}
		return nil
	}
}

// add decodes a line and stores its contents.
func (b *builder) add(number int, line []byte) error {
	e, err := b.parser.parse(line)
	if err == nil {
		err = b.checkSeq(e.Seq)
	}
	if err != nil {
		return err
	}
	at := entry{seq: e.Seq, t: e.T, line: int32(number)}
	switch e.Type {
	case Invoke:
		b.addCall(&at, &e)
		err = b.keys.add(&b.h.Ops[at.index])
	case Complete:
		at.role = asAnswer
		if _, called := b.ops[e.OpID]; called {
			err = b.addAnswer(&at, &e)
		} else {
			b.early[number] = len(b.h.entries)
		}
	default:
		err = b.addOther(&at, e)
	}
	b.h.entries = append(b.h.entries, at)
	if b.h.text == nil {
		e.Call, e.Answer = clone(e.Call), clone(e.Answer)
		b.h.Events = append(b.h.Events, e)
	}
	return err
}

func clone[T any](p *T) *T {
	if p == nil {
		return nil
	}
	return new(*p)
}

func (b *builder) addCall(at *entry, e *Event) {
	at.role = asCall
	if index, twice := b.ops[e.OpID]; twice {
		at.index = index // join reports it, unless there is an error in the order of the lines
		return
	}
	c := e.Call
	b.names.share((*string)(&c.Kind), &c.Session, &c.Client, &c.Node, &c.Keyspace, &c.Mode, &c.Conflict, &c.Key, &c.Level, &c.W)
	op := Op{ID: e.OpID, Call: *c, Answer: Answer{Outcome: store.Unclear}, Begin: Open, End: Open}
	if op.Kind == Delete && op.Call.Value == "" {
		op.Call.Value = "delete#" + strconv.FormatInt(op.ID, 10)
	}
	at.index = int32(len(b.h.Ops))
	b.ops[e.OpID], b.h.Ops = at.index, append(b.h.Ops, op)
	if b.h.Order == SessionOrder {
		b.hasProcess = append(b.hasProcess, namesProcess(c, e.Line))
	}
}

// addAnswer stores an answer in the operation of its call. join detects a second answer.
func (b *builder) addAnswer(at *entry, e *Event) error {
	index, called := b.ops[e.OpID]
	if !called {
		return fmt.Errorf("op_id %d completes before it is invoked", e.OpID)
	}
	a, op := e.Answer, &b.h.Ops[index]
	b.names.share((*string)(&a.Outcome), &a.Served, &a.ServedBy, &a.Group, &a.Role)
	at.index, op.Answer = index, *a
	if len(a.Items) > 0 {
		if err := b.keys.add(op); err != nil {
			return err
		}
	}
	if op.Found != nil || op.Kind != Get && op.Kind != CAS {
		return nil
	}
	if err := op.findValue(e.Line); err != nil {
		return err
	}
	if op.Kind == Get && op.OK() && op.Found == nil {
		return fmt.Errorf("op_id %d is a get that is ok and has neither found nor value", op.ID)
	}
	return nil
}

// addEarlyAnswer stores the line if it is an answer that stands before its call.
func (b *builder) addEarlyAnswer(number int, line []byte) error {
	i, early := b.early[number]
	if !early {
		return nil
	}
	e, err := b.parser.parse(line)
	if err != nil {
		return err
	}
	return b.addAnswer(&b.h.entries[i], &e)
}

func (b *builder) addOther(at *entry, e Event) error {
	if e.Type == FaultAt || e.Type == Restored || e.Type == Lost || e.Type == NetworkAt {
		if b.faults++; b.faults > maxFaults {
			return tooLarge("more than %d lines of faults", maxFaults)
		}
	}
	e.Line = nil
	at.index, b.others = int32(len(b.others)), append(b.others, e)
	return nil
}

// findValue sets Found from the value in the line of the answer, if there is one. The value null means
// that the key was absent.
func (o *Op) findValue(line []byte) error {
	if o.Answer.Value != "" {
		o.Found = new(true)
		return nil
	}
	var has struct {
		Value  json.RawMessage `json:"value"`
		Values json.RawMessage `json:"values"`
	}
	if err := json.Unmarshal(line, &has); err != nil || has.Value == nil && has.Values == nil {
		return err
	}
	o.Found = new(string(has.Value) != "null")
	return nil
}

// maxNames limits the size of a names, because keys may all be different.
const maxNames = 1 << 16

// names has one copy of each name in a history.
type names map[string]string

// share replaces equal strings by the same copy, which takes less memory and is compared faster.
func (n names) share(fields ...*string) {
	for _, s := range fields {
		if *s == "" {
			continue
		}
		if known, ok := n[*s]; ok {
			*s = known
		} else if len(n) < maxNames {
			n[*s] = *s
		}
	}
}
