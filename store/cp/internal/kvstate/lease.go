package kvstate

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

const (
	maxLeases    = 1 << 20 // in one group, including those of keys with a TTL
	maxLeaseKeys = 4096    // attached to one lease, since they are deleted together
	// leaseKeyBytes, divided by n, limits the length of the nth key of a lease. All its keys then have less than 2.3 MiB,
	// whichever have left it, and no row has to count them.
	leaseKeyBytes = 512 << 10

	// maxExtendableMS is the longest TTL that a leader renews in memory. A longer one can wait for the log.
	maxExtendableMS = 5 * 60 * 1000
)

// attachment is a row of the index from leases to keys.
type attachment struct {
	lease uint64
	key   string
}

func (a attachment) bytes() []byte {
	return append(binary.BigEndian.AppendUint64(nil, a.lease), a.key...)
}

func (t *tx) commitLeases(b *engine.Batch) {
	for id := range t.leases {
		if l := t.s.leases[id]; l == nil {
			b.Delete(t.s.key(keyLease, numberKey(id)))
		} else {
			t.s.setRow(b, keyLease, string(numberKey(id)), l)
		}
	}
	for a, on := range t.attached {
		if on {
			b.Set(t.s.key(keyAttached, a.bytes()), nil)
		} else {
			b.Delete(t.s.key(keyAttached, a.bytes()))
		}
	}
}

func noLease(id uint64) *logpb.Answer {
	return &logpb.Answer{Code: string(store.NotFound), Msg: fmt.Sprintf("lease %d has expired, was revoked, or never existed in this group", id)}
}

func fullLease(id uint64) *logpb.Answer {
	return &logpb.Answer{Code: string(store.QuotaExceeded), Msg: fmt.Sprintf("lease %d has %d keys, which is the limit", id, maxLeaseKeys)}
}

// tooManyLeases returns the answer to a command that would make n leases, if the group has no room for them.
func (t *tx) tooManyLeases(n int) *logpb.Answer {
	if len(t.s.leases)+n <= maxLeases {
		return nil
	}
	return &logpb.Answer{Code: string(store.QuotaExceeded), Msg: fmt.Sprintf("the group has %d leases and keys with a TTL, the limit is %d", len(t.s.leases), maxLeases)}
}

// checkRoom returns the answer to a command that attaches a key to a lease, or nil if the lease exists and has room.
// Earlier steps of the command have changed the number of its keys by added.
func (t *tx) checkRoom(id uint64, key string, added int) *logpb.Answer {
	l := t.s.leases[id]
	if l == nil {
		return noLease(id)
	}
	n := int(l.Keys) + added + 1
	switch {
	case n > maxLeaseKeys:
		return fullLease(id)
	case t.entry.budget > 0 && n*len(key) > leaseKeyBytes:
		return &logpb.Answer{
			Code: string(store.TooLarge),
			Msg:  fmt.Sprintf("lease %d has %d keys, so a further key may have %d bytes; this one has %d", id, n-1, leaseKeyBytes/n, len(key)),
		}
	}
	return nil
}

func (t *tx) grant(c *logpb.Command) *logpb.Answer {
	if refused := t.tooManyLeases(1); refused != nil {
		return refused
	}
	l := t.newLease(t.nextRevision(), c.TtlMs, c.Owner)
	t.allowExtension(l, c)
	return &logpb.Answer{Revision: l.Id, Lease: l.Id, TtlMs: l.TtlMs}
}

func (t *tx) newLease(id uint64, ttlMS int64, owner string) *logpb.Lease {
	l := &logpb.Lease{Id: id, TtlMs: ttlMS, Owner: owner, RenewedMs: t.s.meta.LeaseClockMs}
	t.s.leases[id] = l
	t.leases[id] = true
	t.s.meta.Leases = uint64(len(t.s.leases))
	return l
}

// keepAlive renews a lease. Each replica counts the TTL again from the moment at which it applies
// this command. No key changes, so the revision stays the same.
func (t *tx) keepAlive(c *logpb.Command) *logpb.Answer {
	l := t.s.leases[c.Lease]
	if l == nil {
		return noLease(c.Lease)
	}
	t.renew(l)
	t.allowExtension(l, c)
	return &logpb.Answer{Revision: t.s.meta.Revision, Lease: l.Id, TtlMs: l.TtlMs}
}

func (t *tx) renew(l *logpb.Lease) {
	l.Renewals++
	l.RenewedMs = t.s.meta.LeaseClockMs
	t.leases[l.Id] = true
}

// allowExtension lets this leader and the next one renew a lease in memory, if c asks for that.
// Log entries of cluster versions 1 to 5 do not.
func (t *tx) allowExtension(l *logpb.Lease, c *logpb.Command) {
	if c.Extendable && l.TtlMs <= maxExtendableMS {
		l.Restarts, t.s.meta.LeaseTerm = 2, t.s.meta.AppliedTerm
	}
}

// restartLeases renews the leases that the previous leader may have extended. It precedes the first command of a term.
func (t *tx) restartLeases(term uint64) {
	t.s.meta.LeaseTerm = term
	for _, l := range t.s.leases {
		if l.Restarts > 0 {
			l.Restarts--
			t.renew(l)
		}
	}
}

func (t *tx) revoke(c *logpb.Command) *logpb.Answer {
	l := t.s.leases[c.Lease]
	if l == nil {
		return noLease(c.Lease)
	}
	revision := t.nextRevision()
	t.end(l, revision, false)
	return &logpb.Answer{Revision: revision}
}

// expire ends a lease that the leader found due. It does nothing if the lease was renewed or the
// group was restored since the leader looked. A restored lease has the same ID, and its TTL begins
// again.
func (t *tx) expire(c *logpb.Command) *logpb.Answer {
	if rejected := t.s.checkGate(c); rejected != nil {
		return rejected
	}
	l := t.s.leases[c.Lease]
	if l == nil || l.Renewals != c.Renewals || c.Epoch != t.s.meta.Epoch {
		return &logpb.Answer{Revision: t.s.meta.Revision}
	}
	revision := t.nextRevision()
	t.end(l, revision, true)
	return &logpb.Answer{Revision: revision}
}

// end deletes a lease and its keys.
func (t *tx) end(l *logpb.Lease, revision uint64, expired bool) {
	for _, key := range t.keysOf(l) {
		t.remove(key, revision, expired)
	}
	t.drop(l.Id)
}

// dropEmpty deletes leases that were made for the TTL of a key and that the command has left
// without a key.
func (t *tx) dropEmpty() {
	for _, id := range t.empty {
		if l := t.s.leases[id]; l != nil && l.Keys == 0 {
			t.drop(id)
		}
	}
	t.empty = t.empty[:0]
}

func (t *tx) drop(id uint64) {
	delete(t.s.leases, id)
	t.leases[id] = true
	t.s.meta.Leases = uint64(len(t.s.leases))
}

// keysOf lists the keys attached to a lease, in order.
func (t *tx) keysOf(l *logpb.Lease) []string {
	keys := make([]string, 0, l.Keys)
	prefix := t.s.key(keyAttached, numberKey(l.Id))
	for key := range t.s.scan(prefix, t.s.key(keyAttached, numberKey(l.Id+1)), &t.err) {
		name := string(key[len(prefix):])
		if _, changed := t.attached[attachment{l.Id, name}]; !changed {
			keys = append(keys, name)
		}
	}
	for a, on := range t.attached {
		if uint64(len(keys)) == l.Keys {
			break
		}
		if a.lease == l.Id && on {
			keys = append(keys, a.key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (t *tx) attach(lease uint64, key string) {
	if lease == 0 {
		return
	}
	t.attached[attachment{lease, key}] = true
	t.s.leases[lease].Keys++
	t.leases[lease] = true
}

// detach removes a key from its lease. If the lease was made for the TTL of a key and has no other
// key, dropEmpty will delete it.
func (t *tx) detach(lease uint64, key string) {
	l := t.s.leases[lease]
	if l == nil {
		return
	}
	t.attached[attachment{lease, key}] = false
	l.Keys--
	t.leases[lease] = true
	if l.Own && l.Keys == 0 {
		t.empty = append(t.empty, lease)
	}
}

// loadLeases reads the leases of the current generation.
func (s *state) loadLeases(view *engine.View) error {
	s.leases = make(map[uint64]*logpb.Lease)
	var failed error
	for _, b := range view.Scan(s.key(keyLease, nil), s.key(keyLease+1, nil), &failed) {
		l := new(logpb.Lease)
		if err := decodeRow("lease", b, l); err != nil {
			return err
		}
		s.leases[l.Id] = l
	}
	return failed
}

// NoLease returns the error for a lease that the group does not have.
func NoLease(id uint64) error {
	return &store.Error{Code: store.NotFound, Msg: noLease(id).Msg, Try: "a new lease"}
}

// leaseRow returns a lease, or nil if the view has none with the ID.
func (v *View) leaseRow(id uint64) (*logpb.Lease, error) {
	b, ok, err := v.Get(v.key(keyLease, string(numberKey(id))))
	if err != nil || !ok {
		return nil, err
	}
	l := new(logpb.Lease)
	return l, decodeRow("lease", b, l)
}

// Lease returns the owner of a lease and its keys. Both are empty if there is no such lease. The TTL of a key
// has no owner: it belongs to the key, whoever has set it.
func (v *View) Lease(id uint64) (owner string, keys []string, err error) {
	l, err := v.leaseRow(id)
	if err != nil || l == nil {
		return "", nil, err
	}
	if !l.Own && l.Owner != "" {
		return l.Owner, nil, nil
	}
	keys, err = v.attachedKeys(id)
	return "", keys, err
}

// attachedKeys returns the keys of a lease.
func (v *View) attachedKeys(id uint64) (keys []string, err error) {
	prefix := v.key(keyAttached, string(numberKey(id)))
	for key := range v.Scan(prefix, v.key(keyAttached, string(numberKey(id+1))), &err) {
		keys = append(keys, string(key[len(prefix):]))
	}
	return keys, err
}
