package kvstate

import (
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// changesOnlyTTL reports whether a write leaves the value of its key as it is.
func changesOnlyTTL(s *logpb.Step) bool {
	return s.Op == logpb.Command_OP_SET_TTL || s.Op == logpb.Command_OP_REMOVE_TTL
}

// doesNothing reports whether a write sets the TTL of an absent key, or removes one that the key lacks.
func doesNothing(s *logpb.Step, was *recordMeta) bool {
	return changesOnlyTTL(s) && (!was.exists() || (was.lease == 0 && s.TtlMs == 0))
}

// leaseAfter returns the lease that a key has after a write, or true if a lease must be made for it.
func leaseAfter(s *logpb.Step, was *recordMeta) (lease uint64, own bool) {
	switch {
	case doesNothing(s, was), s.KeepTtl && was.exists():
		return was.lease, false
	case s.TtlMs > 0:
		return 0, true
	case s.Op == logpb.Command_OP_INCREMENT:
		return was.lease, false
	}
	return s.Lease, false
}

// writer applies the writes of one command, which has been checked, at one revision.
type writer struct {
	*tx
	revision  uint64
	owner     string
	nextLease uint64       // ID of the next lease that it makes
	made      *logpb.Lease // the last one, or nil
}

// newWriter takes the revision for a command that gives at most ttls keys a TTL. Each TTL is a lease, whose
// ID is a revision. So a command with several takes as many revisions, and writes at the last.
func (t *tx) newWriter(c *logpb.Command, ttls int) writer {
	first := t.nextRevision()
	t.s.meta.Revision += uint64(max(ttls, 1) - 1)
	return writer{tx: t, revision: t.s.meta.Revision, owner: c.Owner, nextLease: first}
}

// writeKey applies a command that writes one key.
func (t *tx) writeKey(c *logpb.Command, v value) *logpb.Answer {
	was := t.recordMeta(c.Key)
	step := &logpb.Step{Op: c.Op, Key: c.Key, Lease: c.Lease, TtlMs: c.TtlMs, KeepTtl: c.KeepTtl}
	if _, own := leaseAfter(step, &was); own {
		if refused := t.tooManyLeases(1); refused != nil {
			return refused
		}
	}
	w := t.newWriter(c, 1)
	answer := w.write(step, was, v).answer(w.revision)
	if c.Grant && w.made != nil { // log entries of cluster versions 1 and 2 lack Grant
		w.made.Own = false
		t.allowExtension(w.made, c)
	}
	answer.Lease, answer.TtlMs = w.made.GetId(), w.made.GetTtlMs()
	return answer
}

// write replaces the record of a key, which was describes. It ignores v if s changes only the TTL.
func (w *writer) write(s *logpb.Step, was recordMeta, v value) replacement {
	key := s.Key
	switch {
	case doesNothing(s, &was):
		return replacement{found: was.exists()}
	case changesOnlyTTL(s):
		// The new record takes over the link of the old one, so the value is neither released nor claimed.
		v = value{w.value(key), was.value}
	default:
		w.release(was)
		w.shared.claim(v)
	}
	lease, own := leaseAfter(s, &was)
	if own {
		lease = w.ownLease(s.TtlMs)
	}
	if was.lease != lease {
		w.detach(was.lease, key)
		w.attach(lease, key)
	}
	next := &written{
		record: logpb.Record{Value: v.bytes, CreateRevision: w.revision, ModifyRevision: w.revision, Version: was.version + 1, Lease: lease},
		event:  logpb.ChangeEvent{Key: key, Value: v.bytes, Replaced: was.modified, Version: was.version + 1, Lease: lease},
		value:  v.id,
	}
	if was.exists() {
		next.record.CreateRevision = was.created
	}
	w.records[key] = next
	w.s.size.Add(key, len(key)+len(v.bytes)-was.liveBytes(len(key)))
	w.shared.addEvent(w.revision, v)
	w.changed(w.revision, &next.event)
	return replacement{was.exists(), was.modified}
}

// ownLease makes a lease for the TTL of a key, and returns its ID. The lease ends as soon as it has no key.
func (w *writer) ownLease(ttlMS int64) uint64 {
	w.made = w.newLease(w.nextLease, ttlMS, w.owner)
	w.made.Own = true
	w.nextLease++
	return w.made.Id
}
