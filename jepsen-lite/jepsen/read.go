package jepsen

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// MaxSize is the size in bytes of the largest history that Read accepts, after it was decompressed.
const MaxSize = 1 << 30

// History is a history of Jepsen or of a related tool.
type History struct {
	ops []operation
	log bool // it is from a log, in which a failed cas tells that the value was another one

	order      history.Order
	incomplete bool // it has no requests, so operations have no beginning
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
}

// event is the request or the answer of an operation.
type event struct {
	id      int64
	process string
	kind    string // :invoke, :ok, :fail or :info
	f       string
	key     element
	value   element
	final   bool
	time    string // "" if there is none
}

// Recognizes reports whether a text that begins so can be read by Read.
func Recognizes(beginning string) bool {
	beginning = strings.TrimLeft(beginning, " \t\r\n,")
	return !isJSON.MatchString(beginning) && (logged.MatchString(beginning) || strings.ContainsRune("{[(#;", rune((beginning + " ")[0])))
}

// isJSON matches the beginning of a JSON object, or of an array of objects.
var isJSON = regexp.MustCompile(`^(\[\s*)?{\s*"`)

// logged matches an operation in a log or in history.txt. The process may follow other text.
var logged = regexp.MustCompile(`(?m)(\S+)\s+(:invoke|:ok|:fail|:info)\s+(:\S+)\s+(.*)$`)

// Read reads a history in EDN, or the operations in a log.
func Read(r io.Reader) (*History, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	switch {
	case err != nil:
		return nil, err
	case len(text) > MaxSize:
		return nil, &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the history has more than %d bytes", MaxSize)}
	}
	d, h := &decoder{text: string(text)}, &History{}
	var events []event
	if start := strings.TrimLeft(d.text, " \t\r\n,"); start != "" && strings.ContainsRune("{[(#;", rune(start[0])) {
		events, err = d.events()
	} else {
		h.log = true
		events, err = logEvents(d.text)
	}
	if err == nil {
		h.findOrder(events)
		err = h.join(events)
	}
	if err == nil && len(h.ops) == 0 {
		err = history.ErrEmpty
	}
	return h, err
}

// events reads maps, which may be in one list or vector.
func (d *decoder) events() (events []event, err error) {
	closing := byte(0)
	if more, err := d.skip(); more && err == nil && (d.text[d.at] == '[' || d.text[d.at] == '(') {
		closing = map[byte]byte{'[': ']', '(': ')'}[d.text[d.at]]
		d.at++
	}
	for {
		more, err := d.skip()
		if err != nil {
			return nil, d.wrong(err)
		}
		if !more && closing == 0 || more && d.text[d.at] == closing {
			return events, nil
		}
		start := *d
		e, err := d.next(0)
		if err == nil && (e.kind != mapping || e.get(":type").isNil()) {
			err = errors.New("this is not an operation: a map with :type, :process, :f and :value")
		}
		if err != nil {
			return nil, start.wrong(err)
		}
		id := int64(len(events))
		if _, err := fmt.Sscan(e.get(":index").text, &id); err != nil {
			id = int64(len(events))
		}
		f := e.get(":f").text
		if f == "" && e.get(":value").kind == sequence {
			f = ":txn" // Elle does not need :f
		}
		events = append(events, event{
			id: id, process: e.get(":process").value(), kind: e.get(":type").text, f: f,
			key: e.get(":key"), value: e.get(":value"), final: e.get(":final?").text == "true", time: e.get(":time").text,
		})
	}
}

func (d *decoder) wrong(err error) error { return &history.LineError{Line: d.line(), Err: err} }

func logEvents(text string) (events []event, err error) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		m := logged.FindStringSubmatch(strings.TrimRight(line, "\r\n"))
		if m == nil {
			continue
		}
		value, err := (&decoder{text: m[4]}).next(0)
		if err != nil {
			return nil, &history.LineError{Line: n, Err: err}
		}
		events = append(events, event{id: int64(n), process: m[1], kind: m[2], f: m[3], value: value})
	}
	return events, nil
}

// findOrder finds out whether the history orders the operations of different processes. It does not if
// it has only answers, as examples of Elle, or if all lines have the same time.
func (h *History) findOrder(events []event) {
	client := func(e event) bool { return !strings.HasPrefix(e.process, ":") }
	h.incomplete = !slices.ContainsFunc(events, func(e event) bool { return client(e) && e.kind == ":invoke" })
	frozen := len(events) > 0 && events[0].time != "" && !slices.ContainsFunc(events, func(e event) bool { return e.time != events[0].time })
	if h.order = history.RealTime; h.incomplete || frozen {
		h.order = history.SessionOrder
	}
}

// join joins the requests and answers of each process. An operation without an answer, or with :info,
// has an unknown outcome. The operations of the nemesis are dropped.
func (h *History) join(events []event) error {
	// jepsen.independent writes the key and the value as a pair. Without requests, all values must be pairs,
	// because a read of a collection may return two elements.
	pair := func(e event) bool { return isKeyedValue(e.value) }
	keyed := slices.ContainsFunc(events, func(e event) bool { return (e.kind == ":invoke" || h.incomplete) && e.f == ":read" && pair(e) })
	keyed = keyed && !(h.incomplete && slices.ContainsFunc(events, func(e event) bool { return !pair(e) }))
	open := map[string]int{}
	start := func(e event, at int) int {
		h.ops = append(h.ops, operation{
			id: e.id, process: e.process, f: e.f, key: e.key.value(), value: e.value, final: e.final,
			outcome: store.Unclear, call: int64(at), ret: history.Open,
		})
		return len(h.ops) - 1
	}
	for at, e := range events {
		if strings.HasPrefix(e.process, ":") {
			continue
		}
		if keyed && pair(e) {
			e.key, e.value = e.value.items()[0], e.value.items()[1]
		}
		i, running := open[e.process]
		if h.incomplete {
			i, running = start(e, at), true
		}
		switch {
		case e.kind == ":invoke" && running:
			return fmt.Errorf("operation %d: process %s invokes %s before its %s of operation %d has ended", e.id, e.process, e.f, h.ops[i].f, h.ops[i].id)
		case e.kind == ":invoke":
			open[e.process] = start(e, at)
			continue
		case !running:
			continue // a process that was started again under its old number
		case e.kind == ":ok":
			h.ops[i].outcome, h.ops[i].result, h.ops[i].ret = store.OK, e.value, int64(at)
		case e.kind == ":fail":
			h.ops[i].outcome, h.ops[i].result, h.ops[i].ret = store.Failed, e.value, int64(at)
		}
		delete(open, e.process)
	}
	return nil
}
