package jepsen

import (
	"errors"
	"fmt"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// validateSteps returns an error for the first transaction that is malformed, or whose answer does not
// match its request. The models validate the values of other functions.
func (h *History) validateSteps() error {
	steps := 0
	for i := range h.ops {
		op := &h.ops[i]
		if op.f != ":txn" || op.outcome == store.Failed && op.value.isNil() {
			continue
		}
		n, err := countSteps(op.value)
		if steps += n; steps > maxSteps {
			err = tooLarge("the history", maxSteps, "steps in its transactions")
		}
		if err != nil {
			return &history.LineError{Line: int(op.line), Err: err}
		}
		if op.outcome != store.OK {
			continue
		}
		if err := op.matchSteps(); err != nil {
			return &history.LineError{Line: int(op.answerLine), Err: err}
		}
	}
	return nil
}

// microOp is a step of a transaction, such as [:append 3 1] or [:r 3 [1 2]]. Its fields are canonical text.
type microOp struct {
	name, key string
	value     string // "" if a request to read has none
}

func (m microOp) isRead() bool { return m.name == ":r" || m.name == ":read" }

func (m microOp) isWrite() bool { return m.name == ":w" || m.name == ":write" }

// parseMicroOp parses the canonical text of a step, and reports whether it is well-formed.
func parseMicroOp(text string) (m microOp, ok bool) {
	if text == "" || text[0] != '[' {
		return microOp{}, false
	}
	rest := text[1 : len(text)-1]
	m.name, rest = cutItem(rest)
	m.key, rest = cutItem(rest)
	m.value, rest = cutItem(rest)
	return m, rest == "" && (m.isRead() && m.key != "" || (m.isWrite() || m.name == ":append") && m.value != "")
}

func malformedStep(text string) error {
	return fmt.Errorf("the step %s is not [:append KEY VALUE], [:w KEY VALUE] or [:r KEY RESULT]", excerpt(text))
}

var errNoSteps = errors.New("the value of a transaction must be a vector of steps")

// countSteps returns the number of steps of a transaction, or an error if one is malformed.
func countSteps(value element) (n int, err error) {
	if !value.isVector() {
		return 0, errNoSteps
	}
	for text := range value.texts() {
		if _, ok := parseMicroOp(text); !ok {
			return 0, malformedStep(text)
		}
		n++
	}
	return n, nil
}

// isStepList reports whether a value is a vector of one or more well-formed steps.
func isStepList(value element) bool {
	first, _ := cutItem(value.contents())
	if _, ok := parseMicroOp(first); !ok {
		return false
	}
	_, err := countSteps(value)
	return err == nil
}

// matchSteps returns an error unless the answer repeats the steps of the request, with a result for
// each read.
func (op *operation) matchSteps() error {
	if !op.result.isVector() {
		return errNoSteps
	}
	requested := op.value.contents()
	for text := range op.result.texts() {
		got, ok := parseMicroOp(text)
		if !ok || got.value == "" {
			return malformedStep(text)
		}
		var wanted string
		wanted, requested = cutItem(requested)
		if want, _ := parseMicroOp(wanted); got.name != want.name || got.key != want.key || !got.isRead() && got.value != want.value {
			return fmt.Errorf("the response has the step %s, which the request at line %d does not have in that place", excerpt(text), op.line)
		}
	}
	if requested != "" {
		return fmt.Errorf("the response has fewer steps than the request at line %d", op.line)
	}
	return nil
}
