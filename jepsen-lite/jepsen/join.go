package jepsen

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// event is the request or the answer of an operation.
type event struct {
	line, lastLine int

	id      int64 // the :index, or else the position of a map or the line of a log
	stamp   stamp
	process string
	kind    string // :invoke, :ok, :fail or :info
	f       string
	key     string // "" if there is none
	value   element
	final   bool
	time    []byte // empty if there is none; valid until the next event is read

	elements int // in key and value
}

func isEventType[T string | []byte](kind T) bool {
	switch string(kind) {
	case ":invoke", ":ok", ":fail", ":info":
		return true
	}
	return false
}

// isNemesis reports whether a process injects faults. Every other process is a client.
func isNemesis(process string) bool {
	return process == ":nemesis" || process == `"nemesis"` || process == `":nemesis"` || process == "nemesis"
}

// client is the state of a process while its events are joined.
type client struct {
	open   *operation // the request without an answer, or nil
	before stamp      // the latest one in the file before that request
	last   stamp      // of its last event
}

// joiner joins the requests and answers of each process into operations, as the events arrive. An
// operation without an answer, or with :info, has an unknown outcome.
type joiner struct {
	counter lineCounter
	clients map[string]client
	chunks  [][]operation // never reallocated, so pointers to operations stay valid

	position    int64 // of the next event
	hasRequests bool
	orphan      error // for the first answer without a request, while there has been no request

	firstTime  []byte
	timeVaries bool
	order      fileOrder

	operations, elements, valueBytes int
}

func newJoiner() *joiner { return &joiner{clients: map[string]client{}} }

// add adds the next event. It does not retain e.
func (j *joiner) add(e *event) error {
	err := j.charge(e)
	switch {
	case err != nil:
	case isNemesis(e.process):
		j.counter.skip(skippedNemesis, e.line, e.lastLine)
	case e.kind == ":invoke" && j.orphan != nil:
		return j.orphan
	default:
		j.counter.use(e.line, e.lastLine)
		err = j.join(e)
	}
	if err != nil {
		return &history.LineError{Line: e.line, Err: err}
	}
	j.position++
	return nil
}

// charge counts an event against the limits.
func (j *joiner) charge(e *event) error {
	j.elements += e.elements
	j.valueBytes += len(e.value.text) + len(e.key) + len(e.process) + len(e.f)
	switch {
	case j.elements > maxElements:
		return tooLarge("the history", maxElements, "elements in its values")
	case j.valueBytes > maxValueBytes:
		return tooLarge("the history", maxValueBytes, "bytes in its values")
	}
	return nil
}

// join adds an event of a client.
func (j *joiner) join(e *event) (err error) {
	c := j.clients[e.process]
	switch {
	case !isEventType(e.kind):
		return fmt.Errorf("the type %s is not :invoke, :ok, :fail or :info", excerpt(e.kind))
	case c.open == nil && e.process != "" && e.stamp.behind(c.last) != "":
		return fmt.Errorf("the %s of %s goes back; a file must hold one history, with the events of each process in order", e.stamp.behind(c.last), e.sender())
	case e.kind == ":invoke" && c.open != nil:
		return fmt.Errorf("%s invokes %s before its %s of operation %d has completed", e.sender(), excerpt(e.f), excerpt(c.open.f), c.open.id)
	case e.kind != ":invoke" && c.open == nil && j.hasRequests:
		return withoutRequest(e)
	}
	j.noteTime(e)
	if c.open == nil {
		c.before = j.order.request(e)
		if c.open, err = j.start(e); err != nil {
			return err
		}
	}
	if e.kind != ":invoke" {
		j.order.answer(e, c.before)
		err, c.open = c.open.complete(e, j.position), nil
	}
	c.last = e.stamp
	j.clients[e.process] = c
	return err
}

func withoutRequest(e *event) error {
	return fmt.Errorf("the response %s %s of %s has no request", e.kind, excerpt(e.f), e.sender())
}

// sender names the process of the event in an error message.
func (e *event) sender() string {
	if e.process == "" {
		return "the client without :process"
	}
	return "process " + excerpt(e.process)
}

// noteTime records whether all events have the same time.
func (j *joiner) noteTime(e *event) {
	if j.operations == 0 {
		j.firstTime = bytes.Clone(e.time)
	}
	j.timeVaries = j.timeVaries || len(e.time) == 0 || !bytes.Equal(e.time, j.firstTime)
}

// start adds the operation that begins with e. In a history without requests, e is an answer.
func (j *joiner) start(e *event) (*operation, error) {
	f := e.f
	if f == "" && e.value.kind == sequence {
		f = ":txn" // Elle does not need :f
	}
	switch {
	case f == "":
		return nil, errors.New("the operation has no :f")
	case j.operations == maxOperations:
		return nil, tooLarge("the history", maxOperations, "operations")
	case e.kind == ":invoke":
		j.hasRequests = true
	case j.orphan == nil:
		j.orphan = &history.LineError{Line: e.line, Err: withoutRequest(e)}
	}
	if n := len(j.chunks); n == 0 || len(j.chunks[n-1]) == cap(j.chunks[n-1]) {
		j.chunks = append(j.chunks, make([]operation, 0, min(j.operations+8, 4096)))
	}
	j.operations++
	chunk := &j.chunks[len(j.chunks)-1]
	*chunk = append(*chunk, operation{
		id: e.id, process: e.process, f: f, key: e.key, value: e.value, final: e.final,
		outcome: store.Unclear, call: j.position, ret: history.Open, line: int32(e.line),
	})
	return &(*chunk)[len(*chunk)-1], nil
}

// complete records the answer to the operation.
func (op *operation) complete(e *event, position int64) error {
	switch {
	case e.f != "" && e.f != op.f:
		return fmt.Errorf("the response is for %s, but the request at line %d is for %s", excerpt(e.f), op.line, excerpt(op.f))
	case e.key != "" && e.key != op.key:
		return op.otherKey(e.key)
	case e.kind == ":info":
		return nil
	}
	op.outcome, op.result, op.ret, op.answerLine = store.OK, e.value, position, int32(e.line)
	op.final = op.final || e.final
	if e.kind == ":fail" {
		op.outcome = store.Failed
	}
	if op.result == op.value {
		op.result = op.value // shares the memory of the text
	}
	return nil
}

func (op *operation) otherKey(key string) error {
	return fmt.Errorf("the response has the key %s, but the request at line %d does not", excerpt(key), op.line)
}

// history returns the operations. Those of different processes are not ordered if the history has
// only answers, as the examples of Elle have, if all events have the same time, or if their
// stamps contradict the order of the file.
func (j *joiner) history() *History {
	h := &History{ops: slices.Concat(j.chunks...), incomplete: !j.hasRequests, order: history.RealTime}
	if !h.incomplete {
		h.disorder = j.order.disorder()
	}
	if h.incomplete || !j.timeVaries || h.disorder != "" {
		h.order = history.SessionOrder
	}
	j.chunks, j.clients = nil, nil
	return h
}
