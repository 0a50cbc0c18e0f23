package rpc

import (
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// checkQuota returns QuotaExceeded if the command may add data to a keyspace that has reached its quota.
func (s *kv) checkQuota(at *place, c *store.Command) error {
	switch {
	case at.keyspace.Quota == 0 || !mayAddData(c):
		return nil
	case c.Request.Named() && c.Request.Retry: // only the replica knows whether the first attempt was applied
		return nil
	case at.keyspace.Mode == store.CP && at.topology.Leaders[at.group] != at.topology.Node: // a follower may lack deletes
		return nil
	}
	return s.cfg.CheckQuota(at.keyspace)
}

// mayAddData reports whether a command adds data, or has such a step in either branch.
func mayAddData(c *store.Command) bool {
	adds := func(s store.Step) bool { return contract.Has(s.Op, contract.OpAddsData) }
	return contract.Has(c.Op, contract.OpAddsData) || (c.Txn != nil && (slices.ContainsFunc(c.Txn.Then, adds) || slices.ContainsFunc(c.Txn.Else, adds)))
}
