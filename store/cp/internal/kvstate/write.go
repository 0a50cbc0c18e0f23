package kvstate

import (
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// keyWrite is a command or a step that writes one key.
type keyWrite interface {
	GetOp() logpb.Command_Op
	GetKey() string
	GetValue() []byte
	GetLease() uint64
	GetTtlMs() int64
	GetKeepTtl() bool
}

// changesOnlyTTL reports whether a write leaves the value of its key as it is.
func changesOnlyTTL(x keyWrite) bool {
	return x.GetOp() == logpb.Command_OP_SET_TTL || x.GetOp() == logpb.Command_OP_REMOVE_TTL
}

// doesNothing reports whether a write sets the TTL of an absent key, or removes one that the key lacks.
func doesNothing(x keyWrite, was recordMeta) bool {
	return changesOnlyTTL(x) && (!was.exists() || was.lease == 0 && x.GetTtlMs() == 0)
}

// leaseAfter returns the lease that a key has after a write, or true if a lease must be made for it.
func leaseAfter(x keyWrite, was recordMeta) (lease uint64, own bool) {
	switch {
	case doesNothing(x, was), x.GetKeepTtl() && was.exists():
		return was.lease, false
	case x.GetTtlMs() > 0:
		return 0, true
	case x.GetOp() == logpb.Command_OP_INCREMENT:
		return was.lease, false
	}
	return x.GetLease(), false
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
	if _, own := leaseAfter(c, was); own {
		if refused := t.tooManyLeases(1); refused != nil {
			return refused
		}
	}
	w := t.newWriter(c, 1)
	answer := answerOf(w.write(c, was, v))
	if c.Grant && w.made != nil {
		w.made.Own = false
		t.allowExtension(w.made, c)
	}
	answer.Lease, answer.TtlMs = w.made.GetId(), w.made.GetTtlMs()
	return answer
}

// write replaces the record of a key, which was describes. It ignores v if x changes only the TTL.
func (w *writer) write(x keyWrite, was recordMeta, v value) *logpb.StepAnswer {
	key := x.GetKey()
	switch {
	case doesNothing(x, was):
		return &logpb.StepAnswer{Found: was.exists(), Revision: w.revision}
	case changesOnlyTTL(x):
		// The new record takes over the link of the old one, so the value is neither released nor claimed.
		v = value{w.record(key).GetValue(), was.value}
	default:
		w.release(was)
		w.shared.claim(v)
	}
	lease, own := leaseAfter(x, was)
	if own {
		lease = w.ownLease(x.GetTtlMs())
	}
	if was.lease != lease {
		w.detach(was.lease, key)
		w.attach(lease, key)
	}
	next := &logpb.Record{Value: v.bytes, CreateRevision: w.revision, ModifyRevision: w.revision, Version: was.version + 1, Lease: lease}
	if was.exists() {
		next.CreateRevision = was.created
	}
	w.records[key] = written{next, v.id}
	w.s.size.Add(key, len(key)+len(v.bytes)-was.liveBytes(len(key)))
	w.shared.addEvent(w.revision, v)
	w.changed(w.revision, &logpb.ChangeEvent{Key: key, Value: v.bytes, Replaced: was.modified, Version: next.Version, Lease: lease})
	return &logpb.StepAnswer{Found: was.exists(), Revision: w.revision, Replaced: was.modified}
}

// ownLease makes a lease for the TTL of a key, and returns its ID. The lease ends as soon as it has no key.
func (w *writer) ownLease(ttlMS int64) uint64 {
	w.made = w.newLease(w.nextLease, ttlMS, w.owner)
	w.made.Own = true
	w.nextLease++
	return w.made.Id
}
