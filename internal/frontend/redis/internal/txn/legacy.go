package txn

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/store"
)

// This file serves clusters whose version lacks clusterversion.TTLWrites. There only a put can give a key a TTL.

// refusedByVersion reports whether t has failed because the cluster version does not allow it.
func refusedByVersion(t store.Txn, err error) bool {
	return clusterversion.Refused(store.Command{Op: store.Transact, Txn: &t}, err)
}

// UnknownTTL is the TTL of a key in an overlay if a node of an earlier release has left it out.
const UnknownTTL = time.Duration(math.MaxInt64)

// ErrUnknownTTL is the error of a command that needs to know an UnknownTTL.
var ErrUnknownTTL = clusterversion.TryUpgrade.On(&store.Error{
	Code: store.Unsupported, Msg: "the node that responded runs a release before 0.3.0, which does not report the remaining TTL of a key",
})

// WithTTL returns an item with its remaining time. If a node of an earlier release has left that out, it
// asks for the leases of the group.
func WithTTL(ctx context.Context, keyspace *client.Keyspace, s *client.Session, item client.Item) (client.Item, error) {
	if item.Lease == 0 || item.Remaining != nil {
		return item, nil
	}
	for lease, err := range keyspace.Leases(ctx, client.In(s), client.At(client.Strong), client.InGroup(item.Proof.Group.Shard)) {
		switch {
		case err != nil:
			return item, err
		case lease.ID == item.Lease && lease.Remaining > 0:
			item.Remaining = []time.Duration{lease.Remaining}
			return item, nil
		case lease.ID >= item.Lease:
			return item, errLeaseUnknown
		}
	}
	return item, errLeaseUnknown
}

var errLeaseUnknown = &store.Error{Code: store.Unavailable, Msg: "the group's leader is not known to have the lease of the key", Try: "again"}

// commitLegacy is commit with puts in place of the steps that need clusterversion.TTLWrites.
func (o *overlay) commitLegacy() (client.TxnResult, error) {
	var t store.Txn
	for _, e := range o.order {
		if e.usedTTL {
			t.If = append(t.If, unchanged(e.key, e.stored.Revision))
		}
		if e.setValue || e.setTTL {
			t.Then = append(t.Then, e.legacyStep())
		}
	}
	if len(o.order) == 1 && len(t.Then) == 1 && t.Then[0].TTL > 0 {
		return o.putWithTTL(o.order[0], t.Then[0])
	}
	return o.commitWithLeases(t)
}

func (e *entry) legacyStep() store.Step {
	s := client.PutStep(e.key, e.current().Value)
	switch {
	case e.deleted:
		return client.DeleteStep(e.key)
	case !e.setTTL:
		s.Lease = e.stored.Lease
	case e.ttl > 0:
		s.TTL = max(e.ttl, store.MinTTL)
	}
	return s
}

// putWithTTL commits the only key of an overlay. Unlike a granted lease, that of a put ends with its key.
func (o *overlay) putWithTTL(e *entry, s store.Step) (client.TxnResult, error) {
	opts := []client.Option{client.In(o.session), client.WithTTL(s.TTL)}
	if e.usedTTL {
		opts = append(opts, client.IfRevision(e.stored.Revision))
	}
	r, err := o.keyspace.Put(o.ctx, s.Key, s.Value, opts...)
	if errors.Is(err, store.Conflict) {
		return client.TxnResult{}, nil
	}
	return client.TxnResult{Held: err == nil, Proof: r.Proof}, err
}

// commitWithLeases grants a lease for each step with a TTL, and revokes them unless t may have been applied.
func (o *overlay) commitWithLeases(t store.Txn) (r client.TxnResult, err error) {
	var leases []*client.Lease
	defer func() {
		if !r.Held && store.OutcomeOf(err) != store.Unclear {
			o.revoke(leases)
		}
	}()
	for i, s := range t.Then {
		if s.TTL == 0 {
			continue
		}
		lease, err := o.keyspace.Grant(o.ctx, s.Key, s.TTL, client.In(o.session))
		if err != nil {
			return r, AsRead(err) // a lease without keys changes nothing
		}
		leases = append(leases, lease)
		t.Then[i].Lease, t.Then[i].TTL = lease.ID(), 0
	}
	return o.keyspace.Txn(o.ctx, t, client.In(o.session))
}

// revoke ends leases that have no keys. If a revocation fails, the lease ends with its TTL.
func (o *overlay) revoke(leases []*client.Lease) {
	ctx, cancel := context.WithTimeout(o.ctx, time.Second)
	defer cancel()
	for _, l := range leases {
		_ = l.Revoke(ctx)
	}
}
