package jepsen

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// isRead reports whether the function of the operation is a plain read.
func (op *operation) isRead() bool { return op.f == ":read" || op.f == ":get" }

// valueOf returns the text of a value. A missing value equals nil.
func valueOf(e element) string {
	if e.isNil() {
		return "nil"
	}
	return e.value()
}

// describe names the operation in an error message.
func (op *operation) describe() string {
	text := op.f + " " + excerpt(valueOf(op.value))
	if op.outcome == store.OK && !op.result.isNil() && op.result.value() != op.value.value() {
		text += " → " + excerpt(op.result.value())
	}
	return fmt.Sprintf("operation %d (%s) at line %d", op.id, strings.TrimSpace(text), op.line)
}

// acknowledgements are the answers that mean no more than success.
var acknowledgements = []string{"nil", "true", ":ok", `"ok"`, `"OK"`}

// validateAcknowledgement returns an error if the answer to an update carries information, such as
// false or a previous value. Ignoring such an answer could lead to a wrong verdict.
func validateAcknowledgement(op *operation) error {
	if op.outcome != store.OK {
		return nil
	}
	if answer := valueOf(op.result); answer != valueOf(op.value) && !slices.Contains(acknowledgements, answer) {
		return errors.New("the response must repeat the value of the request, or be nil")
	}
	return nil
}

// validateNoArgument returns an error if the request of an answered read has an argument, such as a key.
// Some tools copy the result into the request, which is accepted.
func validateNoArgument(op *operation) error {
	if op.outcome == store.OK && !op.value.isNil() && op.value.value() != op.result.value() {
		return errors.New("the value of the request must be nil; a key belongs in :key")
	}
	return nil
}

// validateRegister accepts any value for a read or write, and a pair for a cas.
func validateRegister(op *operation) error {
	if op.isRead() {
		return validateNoArgument(op)
	}
	if _, _, isPair := op.value.asPair(); op.f == ":cas" && !isPair {
		return errors.New("the value of a cas must be [OLD NEW]")
	}
	return validateAcknowledgement(op)
}

// validateTransaction requires a list of steps. checkTransactions validates the steps themselves.
func validateTransaction(op *operation) error {
	if op.value.kind != sequence && !op.value.isNil() {
		return errors.New("the value must be a list of steps")
	}
	return nil
}

// hasListAppends reports whether a transaction appends to a list.
func (h *History) hasListAppends() bool { return h.any((*operation).appends) }
