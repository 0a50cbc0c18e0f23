package jepsen

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// validateString accepts strings. A get may also return nil for a key that does not exist.
func validateString(op *operation) error {
	switch {
	case !op.isRead() && op.value.kind != quoted:
		return errors.New("the value must be a string")
	case !op.isRead():
		return validateAcknowledgement(op)
	case op.outcome == store.OK && op.result.kind != quoted && !op.result.isNil():
		return errors.New("the result must be a string")
	}
	return validateNoArgument(op)
}

// checkStrings checks that strings with get, put and append are linearizable. This is the key-value
// service of MIT's course 6.824 and of porcupine's tests.
func (h *History) checkStrings(o Options) check.Result {
	r := stringRegister{results: map[string][]string{}}
	for i := range h.ops {
		if op := &h.ops[i]; op.isRead() && op.outcome == store.OK {
			r.results[op.key] = append(r.results[op.key], strconv.Quote(op.result.text))
		}
	}
	for _, results := range r.results {
		slices.Sort(results)
	}
	return searched(r)(h, o)
}

// stringRegister is the sequential specification of a string. Its state is the string in quotes.
//
// Concurrent appends lead to a different string in each order. But no get can follow a string that is not
// a prefix of any result, until a put replaces it. All such strings are therefore one state, unread.
type stringRegister struct {
	results map[string][]string // by key: the results of all gets, quoted and sorted
}

const unread = "a string that no get returned"

// initial returns Options.Init, which may be given with or without quotes.
func (stringRegister) initial(o Options) string {
	if text, err := strconv.Unquote(o.Init); err == nil && strings.HasPrefix(o.Init, `"`) {
		return strconv.Quote(text)
	}
	return strconv.Quote(o.Init)
}

func (stringRegister) steps(op *operation, _ *History, o Options) []step {
	s := step{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}
	switch {
	case op.outcome == store.Failed, op.isRead() && (s.open || op.result.isNil() && o.Init != ""):
		return nil
	case op.isRead() && op.result.isNil():
		s.f, s.seen = ":read", `""`
	case op.isRead():
		s.f, s.seen = ":read", strconv.Quote(op.result.text)
	default:
		s.args = []string{strconv.Quote(op.value.text)}
	}
	return []step{s}
}

func (r stringRegister) next(state string, s *step) (string, bool) {
	switch {
	case s.f == ":read":
		return state, s.seen == state
	case s.f != ":append":
		state = s.args[0]
	case state == unread:
		return unread, true
	default:
		state = state[:len(state)-1] + s.args[0][1:]
	}
	results, prefix := r.results[s.key], state[:len(state)-1]
	if i, _ := slices.BinarySearch(results, prefix); i == len(results) || !strings.HasPrefix(results[i], prefix) {
		return unread, true
	}
	return state, true
}
