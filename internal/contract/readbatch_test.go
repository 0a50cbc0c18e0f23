package contract_test

import (
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
)

type someReplica struct{ contract.Replica }

func TestReadBatchKeepsAnIndexForEachReplica(t *testing.T) {
	var batch contract.ReadBatch
	a, b, c := new(someReplica), new(someReplica), new(someReplica)
	if got := batch.Index(a); got != nil {
		t.Errorf("a new batch holds %v", got)
	}
	one, two := &contract.ReadIndex{Index: 1}, &contract.ReadIndex{Index: 2}
	batch.SetIndex(a, one)
	batch.SetIndex(b, two)
	for r, want := range map[contract.Replica]*contract.ReadIndex{a: one, b: two, c: nil} {
		if got := batch.Index(r); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	if got := new(contract.ReadBatch).Index(a); got != nil {
		t.Errorf("another batch holds %v", got)
	}
}

func TestNilReadBatchSharesNothing(t *testing.T) {
	var batch *contract.ReadBatch
	r := new(someReplica)
	batch.SetIndex(r, &contract.ReadIndex{Index: 1})
	if got := batch.Index(r); got != nil {
		t.Errorf("got %v", got)
	}
}
