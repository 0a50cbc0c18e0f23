package jepsen

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// model is a kind of object that a history can be about.
type model struct {
	name      string
	functions []string // the values of :f that it understands
	claims    []string // the default comes first, then the strongest one that needs no real time

	// recognizes tells the model from others with the same functions. If it is nil, the functions suffice.
	recognizes func(h *History) bool
	// validate returns an error if the model does not understand the values of an operation.
	validate func(op *operation) error
	// validateInit returns an error if the model cannot begin with Options.Init. Nil accepts any value.
	validateInit func(init string) error
	// check checks o.Claim on a history whose operations are all valid.
	check func(h *History, o Options) check.Result
	// unused returns the number of operations that check leaves out. Nil means none.
	unused func(h *History, o Options) int
}

const linearizable = "linearizable"

// linearizableClaim is the text of the claim linearizable.
const linearizableClaim = "every operation takes effect at one instant between its request and its response"

// registerClaims has the claims that can be checked for registers.
var registerClaims = []string{linearizable, "sequential", "causal", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"}

// models is in the order of the automatic choice: the first model that has all functions of a history
// and recognizes it is chosen.
var models = []model{
	{
		name: "multi-register", functions: []string{":txn", ":read", ":write"}, claims: []string{linearizable},
		recognizes: (*History).hasMultiRegisters, validate: validateMultiRegister, check: (*History).checkMultiRegisters, unused: (*History).unusedByMultiRegisters,
	},
	{
		name: "register", functions: []string{":read", ":write", ":get", ":put"}, claims: registerClaims,
		validate: validateRegister, check: (*History).checkRegisters, unused: (*History).unusedByRegisters,
	},
	{
		name: "cas-register", functions: []string{":read", ":write", ":get", ":put", ":cas"}, claims: registerClaims,
		validate: validateRegister, check: (*History).checkRegisters, unused: (*History).unusedByRegisters,
	},
	{
		name: "list-append", functions: []string{":txn", ":append"}, claims: levels,
		recognizes: (*History).hasListAppends, validate: validateTransaction, check: (*History).checkTransactions,
	},
	{
		name: "rw-register", functions: []string{":txn"}, claims: levels,
		validate: validateTransaction, check: (*History).checkTransactions,
	},
	{
		name: "string-append", functions: []string{":get", ":put", ":append", ":read", ":write"}, claims: []string{linearizable},
		validate: validateString, check: (*History).checkStrings, unused: (*History).unusedByRegisters,
	},
	{
		name: "counter", functions: []string{":add", ":read"}, claims: []string{"counter", linearizable},
		recognizes: (*History).readsScalars, validate: validateCounter, validateInit: validateCounterInit, check: (*History).checkCounter, unused: (*History).failedOrUnanswered,
	},
	{
		name: "set", functions: []string{":add", ":broadcast", ":read"}, claims: []string{"set", linearizable},
		validate: validateSet, validateInit: refuseInit, check: (*History).checkSet, unused: (*History).failedOrUnanswered,
	},
	{
		name: "queue", functions: []string{":enqueue", ":dequeue", ":drain"}, claims: []string{linearizable},
		validate: validateQueue, validateInit: refuseInit, check: (*History).checkQueue, unused: (*History).failedOrUnanswered,
	},
	{
		name: "mutex", functions: []string{":acquire", ":release"}, claims: []string{linearizable},
		validate: validateMutex, validateInit: refuseInit, check: mutex{}.check, unused: (*History).failedOrUnanswered,
	},
	{
		name: "owner-aware-mutex", functions: []string{":acquire", ":release"}, claims: []string{linearizable},
		validate: validateMutex, validateInit: refuseInit, check: mutex{ownerAware: true}.check, unused: (*History).failedOrUnanswered,
	},
}

// Models returns the names of the models.
func Models() (names []string) {
	for _, m := range models {
		names = append(names, m.name)
	}
	return names
}

// Claims returns the claims of all models.
func Claims() []string {
	var all []string
	for _, m := range models {
		all = append(all, m.claims...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// model returns the named model, or chooses one if name is empty. It returns an error unless the model
// understands every operation of the history.
func (h *History) model(name string) (m model, err error) {
	if name == "" {
		m, err = h.chooseModel()
	} else {
		m, err = h.namedModel(name)
	}
	if err != nil {
		return model{}, err
	}
	for i := range h.ops {
		op := &h.ops[i]
		if slices.Contains(m.functions, op.f) {
			err = m.validate(op)
		} else {
			err = errors.New("its functions are " + strings.Join(m.functions, ", "))
		}
		if err != nil {
			return model{}, &store.Error{
				Code: store.Unsupported, Msg: fmt.Sprintf("the model %s does not cover %s: %v", m.name, op.describe(), err),
				Try: "another --model: " + strings.Join(Models(), ", "),
			}
		}
	}
	return m, nil
}

// namedModel returns the model with this name. A register that is appended to holds a string.
func (h *History) namedModel(name string) (model, error) {
	if name == "register" && h.any(func(op *operation) bool { return op.f == ":append" && op.value.kind == quoted }) {
		name = "string-append"
	}
	if i := slices.IndexFunc(models, func(m model) bool { return m.name == name }); i >= 0 {
		return models[i], nil
	}
	return model{}, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("there is no model %q", name), Try: strings.Join(Models(), ", ")}
}

// chooseModel returns the first model that has all functions of the history and recognizes it.
func (h *History) chooseModel() (model, error) {
	candidates := slices.Clone(models)
	var functions []string
	for i := range h.ops {
		op := &h.ops[i]
		if slices.Contains(functions, op.f) {
			continue
		}
		functions = append(functions, op.f)
		candidates = slices.DeleteFunc(candidates, func(m model) bool { return !slices.Contains(m.functions, op.f) })
		if len(candidates) == 0 {
			return model{}, &store.Error{
				Code: store.Unsupported, Msg: fmt.Sprintf("no model has the operations %s; see %s", strings.Join(functions, ", "), op.describe()),
				Try: "a history of one of these models: " + strings.Join(Models(), ", "),
			}
		}
	}
	// If no candidate recognizes the history, the first one names the operation that it does not cover.
	m := candidates[max(0, slices.IndexFunc(candidates, func(m model) bool { return m.recognizes == nil || m.recognizes(h) }))]
	if m.name == "register" {
		if op := h.readOfMergedMaps(); op != nil {
			return model{}, &store.Error{
				Code: store.Unsupported, Msg: op.describe() + " may have read one register that holds a map, or several registers",
				Try: "--model register, or --model multi-register",
			}
		}
	}
	return m, nil
}

// validateOptions returns an error if the claim or the initial value does not suit the model.
func (m model) validateOptions(o Options) error {
	if o.Claim != "" && !slices.Contains(m.claims, o.Claim) {
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("%s cannot be checked for a %s", o.Claim, m.name), Try: "--claim " + strings.Join(m.claims, ", or "),
		}
	}
	if o.Init == "" || m.validateInit == nil {
		return nil
	}
	if err := m.validateInit(o.Init); err != nil {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--init %s does not suit the model %s: %v", o.Init, m.name, err), Try: "the same without --init"}
	}
	return nil
}

func refuseInit(string) error { return errors.New("it has no initial value") }

// any reports whether the condition holds for an operation of the history.
func (h *History) any(condition func(*operation) bool) bool {
	for i := range h.ops {
		if condition(&h.ops[i]) {
			return true
		}
	}
	return false
}

// count returns the number of operations for which the condition holds.
func (h *History) count(condition func(*operation) bool) (n int) {
	for i := range h.ops {
		if condition(&h.ops[i]) {
			n++
		}
	}
	return n
}

// failedOrUnanswered returns the number of failed operations and of reads without an answer.
func (h *History) failedOrUnanswered(Options) int {
	return h.count(func(op *operation) bool { return op.outcome == store.Failed || op.isRead() && op.outcome != store.OK })
}
