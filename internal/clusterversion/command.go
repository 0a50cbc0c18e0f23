package clusterversion

import (
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/store"
)

// TryUpgrade is the advice for a request that needs a later cluster version.
var TryUpgrade = advice.Format("%v, when all nodes run this release", advice.Upgrade())

// Refusal returns the error for a use of f in a cluster whose version does not allow it.
func (f Feature) Refusal() *store.Error {
	return TryUpgrade.On(&store.Error{
		Code: store.Unsupported,
		Msg:  fmt.Sprintf("the upgrade of the cluster is not finished: cluster version %d is needed for %v", f.Since(), f),
	})
}

// Refused reports whether a write of c to a cp keyspace has failed with the Refusal of a feature that c needs.
// A client refuses by the version in its topology. A leader refuses by that of its directory, which follows
// a moment later. So a caller that can do without the feature tries c first, and then asks Refused.
func Refused(c store.Command, err error) bool {
	if !errors.Is(err, store.Unsupported) {
		return false
	}
	_, needs := NeededBy(c)
	return needs
}

// NeededBy returns the newest feature that a command needs in a cp group, if it needs one.
func NeededBy(c store.Command) (Feature, bool) {
	var txn store.Txn
	if c.Txn != nil {
		txn = *c.Txn
	}
	switch {
	case slices.ContainsFunc(txn.If, comparesDeleted):
		return CompareDeleted, true
	case c.Op == store.DeletePrefix:
		return DeletePrefix, true
	case c.Op == store.SetTTL, c.Op == store.RemoveTTL, c.KeepTTL, c.Op == store.Increment && c.TTL != 0,
		slices.ContainsFunc(txn.Then, writesTTL), slices.ContainsFunc(txn.Else, writesTTL):
		return TTLWrites, true
	case max(len(txn.If), len(txn.Then), len(txn.Else)) > 128:
		return LongTransactions, true
	}
	return 0, false
}

func comparesDeleted(x store.Compare) bool { return x.Target == store.TargetDeleted }

func writesTTL(s store.Step) bool { return s.TTL > 0 || s.KeepTTL || s.Op == store.RemoveTTL }
