package protocol

import (
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

var targets = map[store.Target]kvpb.Compare_Target{
	store.TargetValue:   kvpb.Compare_TARGET_VALUE,
	store.TargetVersion: kvpb.Compare_TARGET_VERSION,
	store.TargetCreated: kvpb.Compare_TARGET_CREATED,
	store.TargetChanged: kvpb.Compare_TARGET_CHANGED,
	store.TargetLease:   kvpb.Compare_TARGET_LEASE,
	store.TargetDeleted: kvpb.Compare_TARGET_DELETED,
}

var relations = map[store.Relation]kvpb.Compare_Relation{
	store.Equal:    kvpb.Compare_RELATION_EQUAL,
	store.NotEqual: kvpb.Compare_RELATION_NOT_EQUAL,
	store.Less:     kvpb.Compare_RELATION_LESS,
	store.Greater:  kvpb.Compare_RELATION_GREATER,
}

// Unknown names are sent as values that the other end refuses.
func toTxn(t *store.Txn) *kvpb.Txn {
	if t == nil {
		return nil
	}
	out := &kvpb.Txn{Then: toSteps(t.Then), Else: toSteps(t.Else)}
	for _, c := range t.If {
		out.If = append(out.If, &kvpb.Compare{Key: c.Key, Target: targets[c.Target], Relation: relations[c.Relation], Value: c.Value, Number: c.Number})
	}
	return out
}

func fromTxn(t *kvpb.Txn) (*store.Txn, error) {
	if t == nil {
		return nil, nil
	}
	out := new(store.Txn)
	for _, c := range t.GetIf() {
		target, err := lookup(targets, c.GetTarget(), "comparison")
		if err != nil {
			return nil, err
		}
		relation, err := lookup(relations, c.GetRelation(), "relation")
		if err != nil {
			return nil, err
		}
		out.If = append(out.If, store.Compare{Key: c.GetKey(), Target: target, Relation: relation, Value: c.Value, Number: c.GetNumber()})
	}
	var err error
	if out.Then, err = fromSteps(t.GetThen()); err != nil {
		return nil, err
	}
	out.Else, err = fromSteps(t.GetElse())
	return out, err
}

func toSteps(steps []store.Step) []*kvpb.Step {
	all, out := make([]kvpb.Step, len(steps)), make([]*kvpb.Step, len(steps))
	for i, s := range steps {
		all[i] = kvpb.Step{
			Op: toOp(s.Op, s.KeepTTL || s.TTL != 0), Key: s.Key, Value: s.Value, Delta: s.Delta,
			Lease: s.Lease, TtlNs: int64(s.TTL), KeepTtl: s.KeepTTL,
		}
		out[i] = &all[i]
	}
	return out
}

func fromSteps(steps []*kvpb.Step) ([]store.Step, error) {
	out := slices.Grow([]store.Step(nil), len(steps))
	for _, s := range steps {
		op, err := fromOp(s.GetOp())
		if err != nil {
			return nil, err
		}
		out = append(out, store.Step{
			Op: op, Key: s.GetKey(), Value: s.GetValue(), Delta: s.GetDelta(),
			Lease: s.GetLease(), TTL: time.Duration(s.GetTtlNs()), KeepTTL: s.GetKeepTtl(),
		})
	}
	return out, nil
}

func toStepResults(steps []store.StepResult) []*kvpb.StepResult {
	var out []*kvpb.StepResult
	for _, s := range steps {
		out = append(out, &kvpb.StepResult{Found: s.Found, Value: s.Value, Revision: s.Revision, Replaced: s.Replaced, RemainingNs: int64(s.Remaining)})
	}
	return out
}

func fromStepResults(steps []*kvpb.StepResult) []store.StepResult {
	var out []store.StepResult
	for _, s := range steps {
		out = append(out, store.StepResult{
			Found: s.GetFound(), Value: s.GetValue(), Revision: s.GetRevision(), Replaced: s.GetReplaced(),
			Remaining: time.Duration(s.GetRemainingNs()),
		})
	}
	return out
}

func toLeases(leases []store.Lease) []*kvpb.Lease {
	var out []*kvpb.Lease
	for _, l := range leases {
		out = append(out, &kvpb.Lease{Id: l.ID, TtlNs: int64(l.TTL), RemainingNs: int64(l.Remaining), Keys: l.Keys})
	}
	return out
}

func fromLeases(leases []*kvpb.Lease) []store.Lease {
	var out []store.Lease
	for _, l := range leases {
		out = append(out, store.Lease{
			ID: l.GetId(), TTL: time.Duration(l.GetTtlNs()),
			Remaining: time.Duration(l.GetRemainingNs()), Keys: l.GetKeys(),
		})
	}
	return out
}

// MayWrite reports whether a request is anything but a transaction of gets.
func MayWrite(r *kvpb.WriteRequest) bool {
	c, err := FromCommand(r)
	return err != nil || !c.OnlyReads()
}
