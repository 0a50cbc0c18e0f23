package jepsen

import (
	"cmp"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// splitKeys separates keys from values if the history is of jepsen.independent, which writes each
// value as a pair [key value].
func (h *History) splitKeys() error {
	keyed, err := h.hasKeyPairs()
	if !keyed {
		return err
	}
	for i := range h.ops {
		op := &h.ops[i]
		key, value, _ := op.value.asPair()
		op.key, op.value = strings.TrimSpace(op.key+" "+key.value()), value // the operation may also have a :key
		answered, result, ok := op.result.asPair()
		switch {
		case ok && answered == key:
			op.result = result
		case ok && op.outcome == store.OK:
			return &history.LineError{Line: int(op.answerLine), Err: op.otherKey(answered.value())}
		}
	}
	return nil
}

// hasKeyPairs reports whether all requests are pairs, and one of them cannot be a plain value. It
// returns an error if one request is certainly a [key value] pair and another one is no pair.
func (h *History) hasKeyPairs() (bool, error) {
	var plain, certain *operation
	likely := false
	for i := range h.ops {
		op := &h.ops[i]
		key, value, ok := op.value.asPair()
		switch {
		case !ok:
			plain = cmp.Or(plain, op)
		case op.takesNoValue() && value.isNil() && !h.incomplete:
			certain, likely = op, true
		case key.isCollection() || key.isNil():
			// These are two steps, two registers, or the arguments of a cas.
		case op.takesNoValue(), op.f == ":txn" && value.isVector():
			likely = true
		case op.f == ":cas":
			_, _, nested := value.asPair()
			likely = likely || nested
		}
	}
	if plain != nil && certain != nil {
		return false, lineError(int(plain.line), "the value %s is not a [key value] pair, but the value at line %d is", excerpt(plain.value.value()), certain.line)
	}
	return likely && plain == nil, nil
}

// takesNoValue reports whether the request of the operation has the value nil, unless it has a key.
func (op *operation) takesNoValue() bool {
	switch op.f {
	case ":read", ":get", ":dequeue", ":drain", ":acquire", ":release":
		return true
	}
	return false
}
