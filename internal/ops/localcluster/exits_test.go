package localcluster

import (
	"testing"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestOnlyDamagedOrOutdatedNodesMayExit(t *testing.T) {
	for err, want := range map[error]bool{
		&store.Error{Code: store.Corrupt}: true,
		&store.Error{Code: store.Denied}:  true,
		&store.Error{Code: store.Unavailable, Msg: "the group was recovered from another node"}: true,
		&store.Error{Code: store.Unavailable, Msg: "the replica is stopping"}:                   false,
		cp.ErrStuck: false,
	} {
		if got := exitIsIntended(err); got != want {
			t.Errorf("%v: intended is %v", err, got)
		}
	}
}
