package storetest

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/store"
)

// write applies a command to s, the state of the next revision. After an error, s must not be used.
func (s *state) write(c store.Command) (store.Result, error) {
	switch c.Op {
	case store.Transact:
		return s.transact(c.Txn)
	case store.DeletePrefix:
		return s.deletePrefix(c)
	case store.Grant:
		s.grant(c.TTL, false)
		return s.result(), nil
	case store.Revoke:
		return store.Result{Revision: s.number}, s.endLease(c.Lease)
	case store.OpenSession:
		return store.Result{Revision: s.number}, nil
	}
	here, found := s.at(c.Key)
	if !conditionHolds(c.If, here, found) {
		seen := store.Result{Revision: here.number, Found: found, Value: bytes.Clone(here.value)}
		if !found {
			seen.Revision = s.number - 1
		}
		return seen, refusal(store.Conflict, "the condition did not hold", "")
	}
	did, err := s.step(store.Step{Op: c.Op, Key: c.Key, Value: c.Value, Delta: c.Delta, Lease: c.Lease, TTL: c.TTL, KeepTTL: c.KeepTTL})
	result := s.result()
	result.Found, result.Replaced, result.Value = did.Found, did.Replaced, did.Value
	return result, err
}

// deletePrefix deletes all keys with the prefix, however many there are.
func (s *state) deletePrefix(c store.Command) (store.Result, error) {
	if c.Txn != nil && slices.ContainsFunc(c.Txn.If, func(x store.Compare) bool { return !s.compare(x) }) {
		return store.Result{Revision: s.number - 1}, refusal(store.Conflict, "a comparison did not hold", "")
	}
	before := len(s.keys)
	maps.DeleteFunc(s.keys, func(key string, _ []cell) bool { return strings.HasPrefix(key, c.Prefix) })
	return store.Result{Revision: s.number, Deleted: uint64(before - len(s.keys))}, nil
}

func conditionHolds(c store.Condition, here cell, found bool) bool {
	switch c.Kind {
	case store.IfValue:
		return found && bytes.Equal(here.value, c.Value)
	case store.IfRevision:
		return found && here.number == c.Revision
	case store.IfAbsent:
		return !found
	}
	return true
}

// transact executes one branch of a transaction. Later steps see the effects of earlier ones.
func (s *state) transact(t *store.Txn) (store.Result, error) {
	held := !slices.ContainsFunc(t.If, func(c store.Compare) bool { return !s.compare(c) })
	steps := branchOf(t, held)
	s.number += revisionsTaken(steps) - 1
	var done []store.StepResult
	for _, x := range steps {
		did, err := s.step(x)
		if err != nil {
			return store.Result{}, err
		}
		done = append(done, did)
	}
	result := s.result()
	result.Held, result.Steps = held, done
	return result, nil
}

func branchOf(t *store.Txn, held bool) []store.Step {
	if held {
		return t.Then
	}
	return t.Else
}

// revisionsTaken returns how many revisions the steps of a transaction take: one for each TTL, and at least one.
func revisionsTaken(steps []store.Step) (n uint64) {
	for _, x := range steps {
		if x.TTL != 0 {
			n++
		}
	}
	return max(n, 1)
}

func (s *state) compare(c store.Compare) bool {
	here, found := s.at(c.Key) // all numbers of an absent key are 0
	order := cmp.Compare(map[store.Target]uint64{
		store.TargetVersion: here.version, store.TargetCreated: here.created,
		store.TargetChanged: here.number, store.TargetLease: here.lease,
	}[c.Target], c.Number)
	if c.Target == store.TargetValue {
		if !found {
			return false
		}
		order = bytes.Compare(here.value, c.Value)
	}
	switch c.Relation {
	case store.Equal:
		return order == 0
	case store.NotEqual:
		return order != 0
	case store.Less:
		return order < 0
	default:
		return order > 0
	}
}

// step executes one operation on one key at the revision of s.
func (s *state) step(x store.Step) (store.StepResult, error) {
	before, found := s.at(x.Key)
	if x.Op == store.Get {
		return store.StepResult{Found: found, Value: bytes.Clone(before.value), Revision: before.number, Remaining: s.remaining(before.lease)}, nil
	}
	if x.Op == store.SetTTL && !found || x.Op == store.RemoveTTL && before.lease == 0 {
		return store.StepResult{Found: found, Revision: s.number}, nil
	}
	did := store.StepResult{Found: found, Revision: s.number, Replaced: before.number}
	after := cell{number: s.number, value: bytes.Clone(x.Value), created: before.created, version: before.version + 1, lease: x.Lease}
	if !found {
		after.created = s.number
	}
	if _, lives := s.leases[x.Lease]; x.Lease != 0 && !lives {
		return did, refusal(store.NotFound, "there is no such lease", "")
	}
	if x.Op == store.Increment {
		sum, err := addToInteger(before.value, found, x.Delta)
		if err != nil {
			return did, err
		}
		after.value, after.lease, did.Value = sum, before.lease, bytes.Clone(sum)
	}
	if x.Op == store.SetTTL || x.Op == store.RemoveTTL {
		after.value = before.value
	}
	if x.KeepTTL && found {
		after.lease = before.lease
	} else if x.TTL != 0 {
		after.lease = s.grant(x.TTL, true)
	}
	if x.Op == store.Delete {
		delete(s.keys, x.Key)
	} else {
		s.keys[x.Key] = []cell{after}
	}
	return did, nil
}

// addToInteger adds delta to a decimal integer. It accepts only the format that it writes.
func addToInteger(value []byte, found bool, delta int64) ([]byte, error) {
	var n int64
	if found {
		var err error
		if n, err = strconv.ParseInt(string(value), 10, 64); err != nil || strconv.FormatInt(n, 10) != string(value) {
			return nil, refusal(store.Invalid, "the value is no integer", "")
		}
	}
	if delta > 0 && n > math.MaxInt64-delta || delta < 0 && n < math.MinInt64-delta {
		return nil, refusal(store.Invalid, "the sum is beyond 64 bits", "")
	}
	return strconv.AppendInt(nil, n+delta, 10), nil
}

// at returns the value of a cp key, or the zero cell if the key is absent.
func (s *state) at(key string) (here cell, found bool) {
	if cells, found := s.keys[key]; found {
		return cells[0], true
	}
	return cell{}, false
}

// lease deletes the keys that are attached to it when it expires.
type lease struct {
	ttl     time.Duration
	expires time.Time
	own     bool // created for the TTL of a key; it ends when no key is attached any more
}

// grant creates a lease. Its ID is one of the revisions of the write.
func (s *state) grant(ttl time.Duration, own bool) uint64 {
	s.made = s.nextLease
	s.nextLease++
	s.leases[s.made] = lease{ttl: ttl, expires: time.Now().Add(ttl), own: own}
	return s.made
}

// result returns the revision of the write, and the last lease that it has made.
func (s *state) result() store.Result {
	return store.Result{Revision: s.number, Lease: s.made, TTL: s.leases[s.made].ttl}
}

// remaining returns how long the keys of a lease have left; 0 if there is no such lease.
func (s *state) remaining(id uint64) time.Duration {
	l, lives := s.leases[id]
	if !lives {
		return 0
	}
	return max(time.Until(l.expires), time.Millisecond)
}

// keepAlive renews a lease. It has no revision, because it changes no key.
func (m *model) keepAlive(id uint64) (store.Result, error) {
	l, lives := m.state.leases[id]
	if !lives {
		return store.Result{}, refusal(store.NotFound, "there is no such lease", "")
	}
	l.expires = time.Now().Add(l.ttl)
	s := m.state.next()
	s.number, s.leases[id] = m.state.number, l
	m.state = s
	return store.Result{Revision: s.number, Lease: id, TTL: l.ttl}, nil
}

// endLease removes a lease and deletes all keys that are attached to it.
func (s *state) endLease(id uint64) error {
	if _, lives := s.leases[id]; !lives {
		return refusal(store.NotFound, "there is no such lease", "")
	}
	maps.DeleteFunc(s.keys, func(_ string, cells []cell) bool { return cells[0].lease == id })
	delete(s.leases, id)
	return nil
}

// endUnusedLeases removes the leases that were created for the TTL of a key and have no key left.
func (s *state) endUnusedLeases() {
	maps.DeleteFunc(s.leases, func(id uint64, l lease) bool { return l.own && s.attached(id) == 0 })
}

// expire ends expired leases, each at its own revision.
func (m *model) expire() {
	for {
		id, found := m.state.firstLeaseToEnd()
		if !found || time.Now().Before(m.state.leases[id].expires) {
			return
		}
		s := m.state.next()
		_ = s.endLease(id) // the lease exists
		m.commit(s, true)
	}
}

// firstLeaseToEnd returns the lease that expires first.
func (s *state) firstLeaseToEnd() (id uint64, found bool) {
	for _, other := range slices.Sorted(maps.Keys(s.leases)) {
		if !found || s.leases[other].expires.Before(s.leases[id].expires) {
			id, found = other, true
		}
	}
	return id, found
}

// nextExpiry returns the time at which the next lease or value expires, or the zero time if there
// is none.
func (s *state) nextExpiry() (next time.Time) {
	if id, found := s.firstLeaseToEnd(); found {
		next = s.leases[id].expires
	}
	if _, c := s.firstExpiring(); !c.expires.IsZero() && (next.IsZero() || c.expires.Before(next)) {
		next = c.expires
	}
	return next
}

// attached returns the number of keys that are attached to a lease.
func (s *state) attached(id uint64) (n uint64) {
	for _, cells := range s.keys {
		if cells[0].lease == id {
			n++
		}
	}
	return n
}
