package localcluster

import (
	"testing"

	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestOnlyDamagedOrOutdatedNodesMayExit(t *testing.T) {
	var intact, copied, damaged diskFaults
	copied.copied.Store(true)
	damaged.damaged.Store(true)
	type intended struct{ intact, copied, damaged bool }
	for err, want := range map[error]intended{
		&store.Error{Code: store.Corrupt}:                                     {damaged: true},
		&store.Error{Code: store.Denied}:                                      {copied: true, damaged: true},
		&store.Error{Code: store.Denied, Reason: storeerr.NodeRemoved}:        {true, true, true},
		&store.Error{Code: store.Unavailable, Reason: storeerr.Superseded}:    {true, true, true},
		&store.Error{Code: store.Unavailable, Msg: "the replica is stopping"}: {},
		cp.ErrStuck: {},
	} {
		got := intended{exitIsIntended(err, &intact), exitIsIntended(err, &copied), exitIsIntended(err, &damaged)}
		if got != want {
			t.Errorf("%v: got %+v, want %+v", err, got, want)
		}
	}
}
