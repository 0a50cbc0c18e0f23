package catalog

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestDamagedKeyspaceRecordCanBeDeleted(t *testing.T) {
	s := &shelf{values: map[string][]byte{keyspacePrefix + "carts": {0xff}}}
	c := New(s, s)
	if err := c.DeleteKeyspace(t.Context(), "carts"); err != nil {
		t.Fatal(err)
	}
	if err := c.DeleteKeyspace(t.Context(), "carts"); !errors.Is(err, store.NoSuchKeyspace) {
		t.Errorf("the second deletion returned %v, want NoSuchKeyspace", err)
	}
}
