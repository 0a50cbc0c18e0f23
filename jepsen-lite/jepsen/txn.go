package jepsen

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
	"github.com/dialkv/dialkv/store"
)

// levels has the isolation levels, with the default first.
var levels = []string{
	isolation.StrictSerializable.String(), isolation.Serializable.String(), isolation.SnapshotIsolation.String(), isolation.ReadCommitted.String(),
	isolation.StrongSessionSerializable.String(), isolation.StrongSessionSnapshotIsolation.String(),
}

func (h *History) checkTransactions(o Options) check.Result {
	txns, err := h.transactions(o.Init)
	if err != nil {
		return check.Result{Verdict: check.Invalid, Sentence: err.Error()}
	}
	level, _ := isolation.ParseLevel(o.Claim)
	return check.IsolationWithin(txns, level, o.Timeout)
}

// transactions converts the operations. The results share memory with the history and with each
// other, and must not be modified. init is the initial value of each register, or "".
func (h *History) transactions(init string) ([]isolation.Transaction, error) {
	c := txnConverter{init: init, keys: map[[2]string]*txnKey{}}
	for i := range h.ops {
		c.findRegisters(&h.ops[i])
	}
	txns := make([]isolation.Transaction, len(h.ops))
	for i := range h.ops {
		op := &h.ops[i]
		steps, err := c.steps(op)
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", op.id, err)
		}
		txns[i] = isolation.Transaction{ID: op.id, Begin: op.call, End: op.ret, Outcome: op.outcome, Session: op.process, Ops: steps}
	}
	return txns, nil
}

// These limits bound the memory that a check of transactions needs.
const (
	maxKeys         = 500_000
	maxListElements = 16_000_000 // in the reads of lists; reads that are prefixes of each other count once
)

// txnConverter converts the steps of transactions for package isolation.
type txnConverter struct {
	init    string
	keys    map[[2]string]*txnKey // by the key of the operation and the key of the step
	stored  int                   // elements of lists
	scratch []isolation.Operation
}

// txnKey is a list or a register.
type txnKey struct {
	name       string
	isRegister bool     // a step writes it
	appended   bool     // a step appends to it
	readAsOne  bool     // a read returned a value that is not a list
	list       []string // the reads of the list are slices of it, as long as they agree
}

// key returns the key of a step. The keys of independent histories are distinct.
func (c *txnConverter) key(op *operation, m microOp) *txnKey {
	id := [2]string{op.key, m.key}
	k := c.keys[id]
	if k == nil {
		k = &txnKey{name: m.key}
		if op.key != "" {
			k.name = "[" + op.key + " " + m.key + "]"
		}
		c.keys[id] = k
	}
	return k
}

// findRegisters marks the keys that the operation writes. A vector that is read from such a key is
// one value, not a list.
func (c *txnConverter) findRegisters(op *operation) {
	if !strings.Contains(op.value.text, "[:w") {
		return
	}
	for text := range op.value.texts() {
		if m, ok := parseMicroOp(text); ok && m.isWrite() {
			c.key(op, m).isRegister = true
		}
	}
}

// steps converts the steps of the answer or, if the transaction did not succeed, of the request.
func (c *txnConverter) steps(op *operation) ([]isolation.Operation, error) {
	steps := op.value
	if op.outcome == store.OK {
		steps = op.result
	}
	if !steps.isVector() && op.outcome != store.Failed {
		return nil, errNoSteps
	}
	c.scratch = c.scratch[:0]
	for text := range steps.texts() {
		m, ok := parseMicroOp(text)
		if !ok {
			return nil, malformedStep(text)
		}
		s, err := c.step(m, c.key(op, m), op.outcome)
		if err != nil {
			return nil, err
		}
		c.scratch = append(c.scratch, s)
	}
	return slices.Clone(c.scratch), nil
}

func (c *txnConverter) step(m microOp, k *txnKey, outcome store.Outcome) (isolation.Operation, error) {
	s := isolation.Operation{Key: k.name}
	switch isInitial := m.value == "nil" || m.value == c.init; {
	case m.name == ":append":
		s.Kind, s.Value, k.appended = isolation.Append, m.value, true
	case m.isWrite() && isInitial && outcome != store.Failed:
		return s, fmt.Errorf("it writes %s to %s, which a read cannot tell from the initial value", excerpt(m.value), excerpt(k.name))
	case m.isWrite():
		s.Kind, s.Value = isolation.Write, m.value
	case outcome != store.OK || isInitial:
	case m.value[0] == '[' && !k.isRegister:
		s.Seen = c.list(k, elementOf(m.value))
	default:
		s.Seen, k.readAsOne = []string{m.value}, true
	}
	switch {
	case k.appended && k.isRegister:
		return s, fmt.Errorf("the key %s is both written and appended to", excerpt(k.name))
	case k.appended && k.readAsOne:
		return s, fmt.Errorf("the key %s is appended to, but a read of it does not return a list", excerpt(k.name))
	case len(c.keys) > maxKeys:
		return s, tooLarge("the history", maxKeys, "keys in its transactions")
	case c.stored > maxListElements:
		return s, tooLarge("the history", maxListElements, "elements in reads that are not prefixes of each other")
	}
	return s, nil
}

// list returns the elements that a read of k returned.
func (c *txnConverter) list(k *txnKey, result element) []string {
	n := 0
	for text := range result.texts() {
		if n < len(k.list) && k.list[n] != text {
			// Earlier reads keep the old array, because the next append copies this slice.
			k.list, c.stored = k.list[:n:n], c.stored+n
		}
		if n == len(k.list) {
			k.list, c.stored = append(k.list, text), c.stored+1
		}
		n++
	}
	return k.list[:n:n]
}

// appends reports whether a transaction appends to a list.
func (op *operation) appends() bool {
	for text := range op.value.texts() {
		if strings.HasPrefix(text, "[:append ") {
			return true
		}
	}
	return false
}
