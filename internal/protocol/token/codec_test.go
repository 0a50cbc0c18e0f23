package token

import (
	"bytes"
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

func TestPartsHoldAnyNumberOfGroups(t *testing.T) {
	var all []Deps
	for keyspace := range uint64(3 * maxDepsGroups) {
		all = append(all, unpack(Entries{[]dependency{{store.GroupID{Keyspace: keyspace}, Component{N: 5}}}}))
	}
	b := JoinAll(all).EncodeParts()
	if d, err := DecodeParts(b); err != nil || d.Len() != len(all) || !bytes.Equal(d.EncodeParts(), b) {
		t.Errorf("%d of %d groups, %v", d.Len(), len(all), err)
	}
	if _, err := DecodeParts(b[:len(b)-1]); !errors.Is(err, store.Invalid) {
		t.Errorf("a truncated list: %v", err)
	}
	longKey := contract.CheckKey(string(make([]byte, store.MaxKey+1)))
	if err := JoinAll(all).CheckLimits(false); !errors.Is(err, store.TooManyDeps) || errors.Is(longKey, store.TooManyDeps) {
		t.Errorf("TooManyDeps does not tell %v from other errors", err)
	}
}
