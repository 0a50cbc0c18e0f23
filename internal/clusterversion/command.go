package clusterversion

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// Refusal returns the error for a use of f in a cluster whose version does not allow it.
func (f Feature) Refusal() *store.Error {
	return &store.Error{
		Code: store.Unsupported,
		Msg:  fmt.Sprintf("the upgrade of the cluster is not finished: cluster version %d is needed for %v", f.Since(), f),
		Try:  "kvctl cluster upgrade, when all nodes run this release",
	}
}

// NeededBy returns the newest feature that a command needs in a cp group, if it needs one.
func NeededBy(c store.Command) (Feature, bool) {
	var txn store.Txn
	if c.Txn != nil {
		txn = *c.Txn
	}
	switch {
	case c.Op == store.DeletePrefix:
		return DeletePrefix, true
	case c.Op == store.SetTTL, c.Op == store.RemoveTTL, c.KeepTTL, c.Op == store.Increment && c.TTL != 0,
		slices.ContainsFunc(txn.Then, writesTTL), slices.ContainsFunc(txn.Else, writesTTL):
		return TTLWrites, true
	case max(len(txn.If), len(txn.Then), len(txn.Else)) > store.MaxSteps:
		return LongTransactions, true
	}
	return 0, false
}

func writesTTL(s store.Step) bool { return s.TTL > 0 || s.KeepTTL || s.Op == store.RemoveTTL }
