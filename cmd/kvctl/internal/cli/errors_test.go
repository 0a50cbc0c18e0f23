package cli

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

func TestOnlyAWriteOfDataIsAdvisedToReadTheKey(t *testing.T) {
	for keyspace, want := range map[string]bool{"orders": true, "": false, contract.CatalogName: false} {
		advice := Advice(&store.Error{Code: store.Unknown, Keyspace: keyspace})
		if strings.Contains(advice, "a read of the key") != want {
			t.Errorf("keyspace %q: %s", keyspace, advice)
		}
	}
}
