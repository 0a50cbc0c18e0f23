package client

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync/atomic"

	"github.com/dialkv/dialkv/client/internal/sequence"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// lane identifies the calls that share an admission.Gate. Calls have different lanes if they may have different
// bottlenecks, or if one must pass the other.
type lane struct {
	keyspace string
	leader   string      // "" if it is unknown, or the call needs none
	level    store.Level // of a read
	// replicas is the replica set of a call that is not routed by its leader, and otherwise 0.
	replicas  uint64
	needsAcks bool
	class     admission.Class
}

// work describes a read or a write for its admission. Calls with the zero value need none.
type work struct {
	admission.Work
	// resumes is set for the later pages of a scan.
	resumes bool
	// query is the hash of a read, and 0 for a write.
	query uint64
}

// admitter holds the gates of a client.
type admitter struct {
	owner admission.Owner
	// defaultBulkhead is set if the program has not configured the bulkhead.
	defaultBulkhead bool

	gates admission.Gates[lane]
	// sizes has the response sizes of recent reads in its lower halves, and the upper halves of their hashes.
	sizes [1024]atomic.Uint64
	// newQueryWasLarge is set if the last response that sizes did not predict was large.
	newQueryWasLarge atomic.Bool
}

var querySeed = maphash.MakeSeed()

// hashQuery identifies the reads of a key or a prefix. The result is never 0.
func hashQuery(keyspace, key, prefix string) uint64 {
	return maphash.Comparable(querySeed, [...]string{keyspace, key, prefix}) | 1<<63
}

// workOf expects the response to a read to be as large as the last one to the same query, or as the value that the
// client has put since. A new query joins the large reads if the last new one was large, because each further gate
// would keep one more large response on the link.
func (a *admitter) workOf(keyspace string, q *store.Query) work {
	w := work{admission.Work{Class: admission.UnknownRead, Size: admission.Usual}, q.Page != "", hashQuery(keyspace, q.Key, q.Prefix)}
	if last := a.sizeOf(w.query).Load(); last>>32 == w.query>>32 {
		w.Work = admission.OfRead(int(uint32(last)))
	} else if a.newQueryWasLarge.Load() {
		w.Class = admission.LargeRead
	}
	return w
}

func (a *admitter) sizeOf(query uint64) *atomic.Uint64 { return &a.sizes[query%uint64(len(a.sizes))] }

// notePut makes a put the expected response to a get of its key. It never displaces the size of another large
// response, which matters more, and which a stream of puts would soon erase.
func (a *admitter) notePut(keyspace string, c *store.Command) {
	if c.Op != store.Put {
		return
	}
	query := hashQuery(keyspace, c.Key, "")
	entry := a.sizeOf(query)
	if last := entry.Load(); last>>32 == query>>32 || uint32(last) <= admission.Small {
		entry.Store(query>>32<<32 | uint64(len(c.Key)+len(c.Value)))
	}
}

// enter waits until the work is admitted to its lane.
func (a *admitter) enter(ctx context.Context, l lane, w work, maxCalls int) (admission.Ticket, error) {
	if l.class = w.Class; l.class == admission.KeepAlive {
		return admission.Ticket{}, nil
	}
	gate := a.gates.Of(l, admission.Limits{Owner: a.owner, Calls: maxCalls})
	if w.resumes {
		return gate.Resume(ctx, w.Size), nil
	}
	return gate.Enter(ctx, w.Size)
}

// readDone releases a read that has ended with page or err.
func (a *admitter) readDone(t *admission.Ticket, w work, page *store.Page, err error) {
	if err == nil {
		size := admission.SizeOf(page)
		if w.Size == admission.Usual {
			a.newQueryWasLarge.Store(size > admission.Small)
		}
		w.Size = size
		a.sizeOf(w.query).Store(w.query>>32<<32 | uint64(w.Size))
	}
	t.Done(max(w.Size, 0), err)
}

// maxWrites returns how many writes of a lane may be in progress. A configured bulkhead keeps a quarter of its slots
// for other calls, and any limit stays within the window of an exactly-once session.
func (k *call) maxWrites() int {
	b, calls := k.c.cfg.Resilience.Bulkhead, sequence.Window
	if !b.Off {
		calls = min(calls, int(b.Calls))
	}
	if k.c.admitter.defaultBulkhead {
		return calls
	}
	return max(calls*3/4, 128)
}

// tryAdmitted is try, after the attempt was admitted. A call holds no ticket between its attempts, so calls that look
// for a leader hold up no others. It chooses its node afterwards, because nodes may fail while it waits.
func (k *call) tryAdmitted(ctx context.Context) (failed failure, ok bool) {
	l, w, maxCalls := lane{keyspace: k.keyspace.Name, level: k.level, needsAcks: k.needsAcks}, k.work, 0
	if k.prefersLeader {
		l.leader = k.c.router.Leader(k.group)
	} else {
		l.replicas = k.keyspace.ReplicaSet(k.group.Shard)
	}
	local := k.staysInProcess(l.leader) // then the node admits its bytes
	if w.Class == 0 || local && w.query != 0 {
		return k.try(ctx)
	}
	if local {
		w.Size = 0
	}
	if w.query == 0 {
		w.resumes, maxCalls = k.progress.maybeApplied, k.maxWrites()
	}
	ticket, err := k.c.admitter.enter(ctx, l, w, maxCalls)
	defer ticket.Leave()
	if err == nil {
		err = k.takeNumber(ctx)
	}
	if err != nil {
		k.rejected(ctx, RejectedByAdmission, err)
		return failure{stage: notAdmitted}, false
	}
	if k.attempts == 0 {
		k.retryUntil, _ = ctx.Deadline() // the wait may have extended it
	}
	k.Expected = ticket.Size
	ctx, free := ticket.Watch(ctx)
	defer free()
	if failed, ok = k.try(ctx); !ok {
		err = k.progress.last
	}
	if !k.progress.maybeApplied {
		k.number.Release(err)
	}
	if failed.stage == notAdmitted { // a full bulkhead is no progress
		return failed, false
	}
	switch answer := k.Response.(type) {
	case *protocol.ReadAnswer:
		k.c.admitter.readDone(&ticket, w, &answer.Page, err)
	case *protocol.WriteAnswer:
		ticket.Done(w.SizeWith(&answer.Result), err)
	}
	return failed, ok
}

// laneOf returns the lane of a call through the node of Config.At. w is that of a write, and WLocal for a read.
func (p pinned) laneOf(keyspace, key string, level store.Level, w store.W) lane {
	ks, _ := p.c.router.Topology().Keyspace(keyspace) // without it, all groups share a lane
	needsAcks := ks.Mode == store.AP && cmp.Or(w, ks.W) > store.WLocal
	return lane{keyspace: keyspace, level: level, replicas: ks.ReplicaSet(ks.Shard(key)), needsAcks: needsAcks}
}

// staysInProcess reports whether the call is likely to go to the node in whose process the client runs.
func (k *call) staysInProcess(leader string) bool {
	if k.c.local == nil || k.prefersLeader {
		return k.c.isLocal(leader)
	}
	return slices.ContainsFunc(k.keyspace.Members(k.group.Shard), k.c.isLocal)
}

// takeNumber gives a write its request number. It keeps that only once it may have been applied: the numbers of
// waiting writes would fill the session's window.
func (k *call) takeNumber(ctx context.Context) (err error) {
	if k.numbers == nil || k.progress.maybeApplied {
		return nil
	}
	if k.number, err = k.numbers.Next(ctx); err == nil {
		r := k.Request.(*kvpb.WriteRequest)
		r.Session, r.Number, r.Lowest = k.number.Session, k.number.Number, k.number.Lowest
	}
	return err
}

// rejected notes that an attempt was not admitted. Unless the reason is overload, the error of an earlier attempt says more.
func (k *call) rejected(ctx context.Context, by RejectionCause, err error) {
	overloaded := errors.Is(err, store.Overloaded)
	if overloaded || k.progress.last == noAttempt {
		k.progress.last = store.AsError(err)
	}
	if overloaded {
		k.rejectedBy = by
		k.c.note(ctx, "not admitted", waitOf(k.progress.last.RetryAfter))
	}
}
