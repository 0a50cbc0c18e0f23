package contract_test

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// declaredOps returns the name of each constant of type Op. Go cannot list constants at run time.
func declaredOps(t *testing.T) map[store.Op]string {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../../store/command.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		block, ok := decl.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST || block.Specs[0].(*ast.ValueSpec).Names[0].Name != "Put" {
			continue
		}
		names := map[store.Op]string{}
		for i, spec := range block.Specs {
			names[store.Put+store.Op(i)] = spec.(*ast.ValueSpec).Names[0].Name
		}
		return names
	}
	t.Fatal("command.go has no block of constants that begins with Put")
	return nil
}

func TestEveryOpHasItsProperties(t *testing.T) {
	for op, name := range declaredOps(t) {
		changes := contract.Has(op, contract.OpAddsData) || contract.Has(op, contract.OpChangesValue) || contract.Has(op, contract.OpChangesRange)
		switch {
		case strings.HasPrefix(op.String(), "op("):
			t.Errorf("%s has no row in the table of ops.go", name)
		case op != store.Transact && !contract.Has(op, contract.OpNeedsRead) && !contract.Has(op, contract.OpNeedsWrite):
			t.Errorf("%s needs no permission", name)
		case changes && !contract.Has(op, contract.OpNeedsWrite):
			t.Errorf("%s changes data without the write permission", name)
		case contract.Has(op, contract.OpAddsData) && !contract.Has(op, contract.OpChangesValue) && !contract.Has(op, contract.OpChangesRange):
			t.Errorf("%s adds data, but changes no value", name)
		case contract.Has(op, contract.OpChangesValue) && !contract.Has(op, contract.OpIsStep):
			t.Errorf("%s changes the value of a key, but is no step, so its key would not be authorized", name)
		case contract.Has(op, contract.OpChangesRange) && contract.Has(op, contract.OpIsStep):
			t.Errorf("%s changes a range, but a step has only a key", name)
		}
	}
}

func TestTxnAcceptsAndSuggestsExactlyTheSteps(t *testing.T) {
	check := func(s store.Step) error {
		return contract.CheckCommand(store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{s}}})
	}
	suggested := " " + strings.ReplaceAll(store.AsError(check(store.Step{})).Try, ",", "") + " "
	for op, name := range declaredOps(t) {
		step := store.Step{Op: op, Key: "k"}
		if op == store.SetTTL {
			step.TTL = store.MinKeyTTL
		}
		if err := check(step); errors.Is(err, store.Invalid) == contract.Has(op, contract.OpIsStep) {
			t.Errorf("%s as a step: %v", name, err)
		}
		if strings.Contains(suggested, " "+op.String()+" ") != contract.Has(op, contract.OpIsStep) {
			t.Errorf("%s: the error for an unknown step suggests%s", name, suggested)
		}
	}
}

func TestUnknownOpHasNoProperties(t *testing.T) {
	for _, op := range []store.Op{0, store.Op(len(declaredOps(t)) + 1), 255} {
		if contract.Has(op, contract.OpIsStep) || contract.Has(op, contract.OpNeedsWrite) || !strings.HasPrefix(op.String(), "op(") {
			t.Errorf("operation %d is %v, or has a property", op, op)
		}
	}
}
