package jepsen

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// access is a read or write of one register within an operation on several.
type access struct {
	write      bool
	key, value string
}

// parseAccess parses [:r KEY VALUE] and [:w KEY VALUE], which Knossos spells :read and :write.
func parseAccess(e element) (a access, ok bool) {
	parts := e.items()
	if e.kind != sequence || len(parts) != 3 || parts[0].kind != scalar {
		return access{}, false
	}
	a = access{write: parts[0].text == ":w" || parts[0].text == ":write", key: parts[1].value(), value: valueOf(parts[2])}
	return a, a.write || parts[0].text == ":r" || parts[0].text == ":read"
}

// parseAccesses parses the value of a request or an answer of the function f: a list of accesses, or a
// map from keys to values if f is :read or :write.
func parseAccesses(f string, value element) (accesses []access, err error) {
	items := value.items()
	if value.kind == mapping && f != ":txn" {
		for pair := range slices.Chunk(items, 2) {
			accesses = append(accesses, access{write: f == ":write", key: pair[0].value(), value: valueOf(pair[1])})
		}
		return accesses, nil
	}
	if value.kind != sequence && !value.isNil() {
		return nil, errors.New("the value must be a list of steps such as [:r KEY VALUE], or for :read and :write a map")
	}
	for _, item := range items {
		a, ok := parseAccess(item)
		if !ok || f == ":read" && a.write {
			return nil, errors.New("it has no step " + excerpt(item.value()))
		}
		accesses = append(accesses, a)
	}
	return accesses, nil
}

// accesses returns the accesses of an operation, with the results of its reads. An operation without an
// answer has only its writes.
func (op *operation) accesses() ([]access, error) {
	request, err := parseAccesses(op.f, op.value)
	if err != nil {
		return nil, err
	}
	isRead := func(a access) bool { return !a.write }
	if op.outcome != store.OK {
		return slices.DeleteFunc(request, isRead), nil
	}
	if op.f != ":read" && !slices.ContainsFunc(request, isRead) && validateAcknowledgement(op) == nil {
		return request, nil
	}
	answer, err := parseAccesses(op.f, op.result)
	if err != nil {
		return nil, err
	}
	if op.f == ":read" {
		for _, a := range request { // the answer may omit keys that do not exist
			if !slices.ContainsFunc(answer, func(b access) bool { return b.key == a.key }) {
				answer = append(answer, access{key: a.key, value: "nil"})
			}
		}
	} else if !slices.EqualFunc(request, answer, func(a, b access) bool { return a == b || !a.write && !b.write && a.key == b.key }) {
		return nil, errors.New("the response must have the steps of the request")
	}
	return answer, nil
}

// maxAccesses limits the registers in one operation, because a step takes quadratic time in their number.
const maxAccesses = 10_000

func validateMultiRegister(op *operation) error {
	for _, value := range []element{op.value, op.result} {
		if n := value.size(); n > 2*maxAccesses || n > maxAccesses && value.kind != mapping {
			return fmt.Errorf("it has more than %d reads and writes", maxAccesses)
		}
	}
	_, err := op.accesses()
	return err
}

// hasMultiRegisters reports whether the history is certainly about several registers in one operation:
// a read or write has steps, the request of a read names keys in a map, or a transaction spells its
// steps as Knossos does. The steps :r and :w in a transaction belong to rw-register.
func (h *History) hasMultiRegisters() bool {
	for i := range h.ops {
		op := &h.ops[i]
		items := op.value.items()
		if len(items) == 0 {
			continue
		}
		_, isAccess := parseAccess(items[0])
		switch {
		case op.f == ":txn":
			return isAccess && slices.Contains([]string{":read", ":write"}, items[0].items()[0].text)
		case isAccess && op.value.kind == sequence:
			return true
		case op.f == ":read" && op.value.kind == mapping && op.outcome == store.OK && op.value.value() != op.result.value():
			return true
		}
	}
	return false
}

// readOfMergedMaps returns a read that makes the model ambiguous, or nil. All writes are maps, and the
// read returned a map that nobody wrote. One register cannot explain that. Several registers may, if the
// maps have different keys or the read has a nil.
func (h *History) readOfMergedMaps() *operation {
	if h.any(func(op *operation) bool { return !op.isRead() && (op.f != ":write" || op.value.kind != mapping) }) {
		return nil
	}
	written, keySets := map[string]bool{}, map[string]bool{}
	for i := range h.ops {
		if op := &h.ops[i]; !op.isRead() {
			keys, _ := keysOf(op.value)
			written[op.value.value()], keySets[keys] = true, true
		}
	}
	for i := range h.ops {
		op := &h.ops[i]
		if !op.isRead() || op.outcome != store.OK || op.result.kind != mapping || written[op.result.value()] {
			continue
		}
		if keys, hasNil := keysOf(op.result); hasNil || len(keySets) > 1 || !keySets[keys] {
			return op
		}
	}
	return nil
}

// keysOf returns the sorted keys of a map as one text, and whether one of its values is nil.
func keysOf(m element) (keys string, hasNil bool) {
	var names []string
	for pair := range slices.Chunk(m.items(), 2) {
		names, hasNil = append(names, pair[0].value()), hasNil || pair[1].isNil()
	}
	slices.Sort(names)
	return strings.Join(names, " "), hasNil
}

// checkMultiRegisters checks that operations on several registers are linearizable. Values may repeat.
// Registers that no operation connects are independent objects, and are searched separately.
func (h *History) checkMultiRegisters(o Options) check.Result {
	r := multiRegister{unwritten: escapeEntry(register{}.initial(o)), accesses: map[*operation][]access{}, parent: map[string]string{}}
	reads, total := 0, 0
	for i := range h.ops {
		op := &h.ops[i]
		accesses := op.informativeAccesses(o)
		if total += len(accesses); total > maxSteps {
			return check.Result{Verdict: check.Invalid, Sentence: tooLarge("the history", maxSteps, "reads and writes").Error()}
		}
		for j := range accesses {
			a := &accesses[j]
			a.key, a.value = escapeEntry(a.key), escapeEntry(a.value)
			r.connect(op.key+" "+accesses[0].key, op.key+" "+a.key)
			if !a.write && a.value != r.unwritten {
				reads++
			}
		}
		r.accesses[op] = accesses
	}
	res := searched(r)(h, o)
	res.Compared.ReadsOfOthers = reads
	return res
}

// informativeAccesses returns the accesses of a valid operation that constrain the order.
func (op *operation) informativeAccesses(o Options) []access {
	if op.outcome == store.Failed {
		return nil
	}
	accesses, _ := op.accesses()
	return slices.DeleteFunc(accesses, func(a access) bool { return !a.write && a.value == "nil" && o.Init != "" })
}

func (h *History) unusedByMultiRegisters(o Options) int {
	return h.count(func(op *operation) bool { return len(op.informativeAccesses(o)) == 0 })
}

// multiRegister is the sequential specification of a group of registers. Its state lists the registers
// that differ from the initial value, sorted, as in "{:x 1; :y 2}".
type multiRegister struct {
	unwritten string // the initial value of each register
	accesses  map[*operation][]access
	parent    map[string]string // a union-find forest of the keys; roots have no entry
}

// escapeEntry removes the separator of a state's entries from a key or a value.
func escapeEntry(text string) string { return strings.ReplaceAll(text, ";", `\x3b`) }

// group returns the key that stands for all keys connected with the given one.
func (r multiRegister) group(key string) string {
	root := key
	for r.parent[root] != "" {
		root = r.parent[root]
	}
	for key != root {
		next := r.parent[key]
		r.parent[key], key = root, next
	}
	return root
}

func (r multiRegister) connect(a, b string) {
	if a, b = r.group(a), r.group(b); a != b {
		r.parent[b] = a
	}
}

func (multiRegister) initial(Options) string { return "{}" }

func (r multiRegister) steps(op *operation, _ *History, _ Options) []step {
	accesses := r.accesses[op]
	if len(accesses) == 0 {
		return nil
	}
	s := step{operation: op, object: r.group(op.key + " " + accesses[0].key), f: ":read", open: op.outcome == store.Unclear}
	for _, a := range accesses {
		name := "[:r "
		if a.write {
			name, s.f = "[:w ", ":txn"
		}
		s.args = append(s.args, name+a.key+" "+a.value+"]")
	}
	return []step{s}
}

func (r multiRegister) next(state string, s *step) (string, bool) {
	var entries []string
	if state != "{}" {
		entries = strings.Split(state[1:len(state)-1], "; ")
	}
	for _, a := range r.accesses[s.operation] {
		prefix, value := a.key+" ", r.unwritten
		i, _ := slices.BinarySearch(entries, prefix)
		end := i
		if i < len(entries) && strings.HasPrefix(entries[i], prefix) {
			value, end = entries[i][len(prefix):], i+1
		}
		switch {
		case a.value == value:
		case !a.write:
			return state, false
		case a.value == r.unwritten:
			entries = slices.Delete(entries, i, end)
		default:
			entries = slices.Replace(entries, i, end, prefix+a.value)
		}
	}
	return "{" + strings.Join(entries, "; ") + "}", true
}
