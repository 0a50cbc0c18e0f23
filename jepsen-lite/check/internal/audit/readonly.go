package audit

import (
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// CheckReadOnly looks for a write that was called and acknowledged while its keyspace was certainly read-only.
func CheckReadOnly(r *record.Record) *verdict.Violation {
	for _, w := range r.History.Faults {
		if w.Fault != history.ReadOnly {
			continue
		}
		for _, op := range r.Ops {
			if op.Keyspace == w.Detail && w.Since < op.Begin && op.End <= w.Until && op.OK() && changesKeys(op) {
				return verdict.Violationf([]*history.Op{op}, "%s of %s at %s was acknowledged, although the keyspace had been read-only since %s",
					op.Kind, record.KeyOf(op), show.Time(op.Start), show.Time(r.TimeOf(w.Since)))
			}
		}
	}
	return nil
}

// changesKeys reports whether the success of an operation proves that a write was accepted.
func changesKeys(op *history.Op) bool {
	switch op.Kind {
	case history.KeepAlive, history.Unlock: // leases can be renewed, and a lock may have expired
		return false
	case history.DeletePrefix:
		return op.Count > 0
	}
	return op.Write()
}
