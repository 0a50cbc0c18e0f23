package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/big"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// queueLen and queueBytes limit the writes that wait for the applier. Beyond either, a write fails
// with Overloaded. A thousand small writes need only a few commits. A cp group holds as many bytes.
const (
	queueLen   = 1024
	queueBytes = 64 << 20
)

// A replica refuses a put that would leave more than maxSiblings concurrent values under a key, or more than
// maxSiblingBytes, because each write rewrites them all. Replicas on different sides of a partition may exceed both
// together, because writes of other replicas are always applied.
const (
	maxSiblings     = 64
	maxSiblingBytes = 5 << 20
)

// maxCounting limits the siblings of a counter to which a coordinator adds another one. Each start
// of a node that has incremented the counter has one sibling, until its actor is closed and the sibling is folded.
const maxCounting = 4096

// Write is the write of a client on its way through the applier.
type Write struct {
	Cmd     store.Command
	Context *causal.Context // from the read that the write follows; nil if there is none
	Closed  uint64          // the context includes all closures up to this number
	Deps    token.Deps      // dependencies of the session in other groups
	Origin  *tracing.Origin // of the caller; nil: it is not traced
	Acks    int             // for the tap: how many other members must acknowledge it
	fate    atomic.Int32    // waiting, then taken or abandoned

	// The answer. The applier sets it before it closes done.
	result Result
	err    error
	done   chan struct{}
}

// The applier takes a Write and later closes done, or the caller abandons it first, and then
// it is never applied.
const (
	waiting int32 = iota
	taken
	abandoned
)

func (w *Write) size() int { return len(w.Cmd.Key) + len(w.Cmd.Field) + len(w.Cmd.Value) }

// withdraw stops waiting for an enqueued write. It returns why if the applier has not taken the
// write, which is then never applied.
func (w *Write) withdraw(ctx context.Context, why error) (Result, error) {
	if w.fate.CompareAndSwap(waiting, abandoned) {
		return Result{}, why
	}
	select {
	case <-w.done: // a replica that stops still answers the writes that it has taken
		return w.result, w.err
	default:
		return Result{}, &store.Error{Code: store.Unknown, Msg: "this node did not finish saving it to disk in time", Cause: context.Cause(ctx)}
	}
}

func newWriteQueue(rounds *groupcommit.Rounds) *groupcommit.Queue[*Write] {
	return groupcommit.New(groupcommit.Limit{Writes: queueLen, Bytes: queueBytes},
		groupcommit.Limit{Writes: queueLen, Bytes: batchWork / 2}, (*Write).size, rounds)
}

// Write executes a write, and returns when it is as durable as the keyspace demands. The error is Unknown if
// ctx ends or the storage fails while the write is on its way to the disk. After any other error, the write
// is not applied. A soft deadline of ctx moves while commits advance.
func (a *Applier) Write(ctx context.Context, w *Write) (Result, error) {
	if ctx.Err() != nil {
		return Result{}, contract.Expired(ctx, "earlier writes to be saved")
	}
	if err := a.space.Engine().Admit(); err != nil {
		return Result{}, err
	}
	if w.done = make(chan struct{}); !a.local.Put(w) {
		return Result{}, &store.Error{
			Code: store.Overloaded, Reason: store.NoMemory, RetryAfter: 50 * time.Millisecond,
			Msg: fmt.Sprintf("too many writes wait at this node; the limit is %d writes or %d bytes", queueLen, queueBytes),
		}
	}
	began := time.Now()
	select { // most writes end here, and need no timers of their own
	case <-w.done:
		return w.result, w.err
	case <-a.stopped:
	case <-deadline.Quiet(ctx):
	}
	defer deadline.ExtendSince(ctx, began, func(began time.Time) bool { return a.Commits.Advancing(began, stall.Timeout) })()
	select {
	case <-w.done:
		return w.result, w.err
	case <-a.stopped:
		return w.withdraw(ctx, ErrStopped)
	case <-ctx.Done():
		return w.withdraw(ctx, contract.Expired(ctx, "earlier writes to be saved"))
	}
}

// gatherLocal executes queued writes of clients.
func (a *Applier) gatherLocal(g *group) error {
	for a.state.work() < batchWork {
		w := a.nextLocal(g)
		if w == nil {
			return nil
		}
		if err := a.applyLocal(g, w); err != nil {
			return err
		}
	}
	return nil
}

// awaitRound waits until the other groups of the node commit, if they are busy with small batches. It
// does not wait if that would delay the writes of peers that callers wait for.
func (a *Applier) awaitRound() {
	if a.Tracker.Acks.Awaited.Load() == 0 {
		a.local.AwaitRound(0)
	}
}

// expect makes the next commit wait for the callers that are about to be answered. Callers who then
// wait for other members do not return soon. A caller who misses a commit waits for it and for the
// next one.
func (a *Applier) expect(answered int, took time.Duration) {
	if a.Tracker.Acks.Awaited.Load() > 0 {
		answered = 0
	}
	a.local.Committed(answered, 2*took)
}

// nextLocal returns the next write of a client for the group, or nil if none is queued or expected.
func (a *Applier) nextLocal(g *group) *Write {
	if w := a.local.Take(); w != nil {
		return w
	}
	w := a.local.Next(len(g.writes))
	if w != nil {
		g.now = a.Tracker.Clocks.Now() // a stamp must not be older than its write
	}
	return w
}

// applyLocal executes a write, unless its caller has abandoned it. It returns only storage errors.
// All other errors go to the caller of the write.
func (a *Applier) applyLocal(g *group, w *Write) error {
	if !w.fate.CompareAndSwap(waiting, taken) {
		return nil
	}
	g.writes = append(g.writes, w)
	var refused *store.Error
	w.result, w.err = a.execute(g, w)
	if w.err != nil && !errors.As(w.err, &refused) || refused != nil && refused.Code == store.Corrupt {
		return w.err
	}
	return nil
}

// execute applies a write under the next dot. If the request was executed before, it only returns
// the earlier answer.
func (a *Applier) execute(g *group, w *Write) (Result, error) {
	if w.Cmd.Request.Retry {
		if err := a.state.recall(); err != nil {
			return Result{}, err
		}
	}
	if w.Cmd.Request.Named() {
		did, found, err := a.state.requests.find(w.Cmd.Request)
		if found || err != nil {
			return did, err
		}
	}
	if !a.Tracker.Current().TakesWrites() {
		return Result{}, notTaken()
	}
	if gate := a.gate(); gate != logpb.Gate_GATE_OPEN {
		return Result{}, keycopy.Rejection(gate)
	}
	deps, err := a.newDependencies(w)
	if err != nil {
		return Result{}, err
	}
	siblings, _, err := a.state.names(w.Cmd.Key)
	if err != nil {
		return Result{}, err
	}
	write, did, err := a.decide(w, siblings)
	if err != nil {
		return did, err
	}
	did.Dot = a.nextDot()
	write.Dot, write.Stamp = did.Dot, a.state.clock.Next(g.now)
	write.Deadline = deadlineOf(g.now, w.Cmd.TTL)
	if w.Cmd.InheritExpiry {
		write.Deadline = inheritedDeadline(a.cfg.Policy, siblings, write.Supersedes)
	}
	e := &codec.Entry{Key: w.Cmd.Key, Request: w.Cmd.Request, Deps: deps, Write: write}
	e.Encode()
	if w.Origin != nil {
		a.cfg.Tap.Append(tap.Entry{ID: WriteID(did.Dot), Kind: tap.Write, Write: true, Acks: w.Acks}, w.Origin)
	}
	g.local++
	if err := a.applyEntry(g, e); err != nil || !w.Cmd.Request.Named() {
		return did, err
	}
	return did, a.state.record(e, did)
}

// nextDot returns the dot for the next write that this replica accepts.
func (a *Applier) nextDot() causal.Dot {
	return causal.Dot{Actor: a.state.own, N: a.state.vector.Get(a.state.own) + 1}
}

func notTaken() error {
	return &store.Error{
		Code: store.Unavailable, Try: "another replica",
		Msg: "this replica takes no writes: it has not caught up since it joined, or is about to leave",
	}
}

// decide returns the change that w makes to its key, given the key's siblings, or an error if the
// write is refused. The applier calls it.
func (a *Applier) decide(w *Write, siblings []causal.Sibling) (causal.Write, Result, error) {
	if a.cfg.Policy == store.Counter {
		return a.count(w, siblings)
	}
	if w.Cmd.InheritExpiry && len(siblings) == 0 {
		return causal.Write{}, Result{}, &store.Error{Code: store.Conflict, Msg: "the key has expired or was deleted", Try: "read it again"}
	}
	own := siblings
	if w.Cmd.Field != "" {
		own = ofField(siblings, w.Cmd.Field)
	}
	did := Result{Found: len(own) > 0}
	supersedes, err := a.superseded(w, own)
	if err == nil && w.Cmd.Op == store.Put {
		err = a.room(w, siblings, supersedes)
	}
	return causal.Write{
		Supersedes: supersedes,
		Delete:     w.Cmd.Op == store.Delete,
		Field:      w.Cmd.Field,
		Value:      w.Cmd.Value,
	}, did, err
}

// ofField returns the siblings of a member or a field.
func ofField(siblings []causal.Sibling, field string) (own []causal.Sibling) {
	for i := range siblings {
		if siblings[i].Field == field {
			own = append(own, siblings[i])
		}
	}
	return own
}

// superseded returns the dots of the siblings that the write supersedes.
func (a *Applier) superseded(w *Write, siblings []causal.Sibling) ([]causal.Dot, error) {
	switch {
	case w.Context != nil:
		return w.Context.Supersedes(siblings), nil
	case w.Cmd.Blind || len(siblings) == 0:
		return nil, nil
	case a.cfg.Policy != store.Siblings:
		return dotsOf(siblings), nil
	}
	return nil, hint.NeedsContext.On(&store.Error{
		Code: store.Conflict, Msg: "the key already has a value, and this keyspace keeps concurrent values, so a write must say which ones it replaces",
	})
}

// room returns an error if a put would leave too many values under the key.
func (a *Applier) room(w *Write, siblings []causal.Sibling, supersedes []causal.Dot) error {
	count, size := 1, len(w.Cmd.Field)+len(w.Cmd.Value)
	superseded := causal.SetOf(supersedes)
	for _, s := range siblings {
		if !superseded.Has(s.Dot) {
			count, size = count+1, size+len(s.Field)+len(s.Value)
		}
	}
	switch policy := a.cfg.Policy; {
	case policy.Fields() && (count > store.MaxFields || size > store.MaxValue):
		return &store.Error{
			Code: store.TooLarge,
			Msg: fmt.Sprintf("the %v would have %d members or fields of %d bytes, the limits are %d and %d",
				policy, count, size, store.MaxFields, store.MaxValue),
			Try: "several keys, or a key for each and a scan of their prefix",
		}
	case !policy.Fields() && count > maxSiblings:
		return tooManySiblings("the key has %d concurrent values, the limit is %d", len(siblings), maxSiblings)
	case size > maxSiblingBytes:
		return tooManySiblings("the key would have %d concurrent values of %d bytes together, the limit is %d bytes",
			count, size, maxSiblingBytes)
	}
	return nil
}

func tooManySiblings(format string, args ...any) error {
	return &store.Error{
		Code: store.TooManySiblings, Msg: fmt.Sprintf(format, args...),
		Try: "read the key, merge, and put with the context of that read",
	}
}

// count decides the effect of a write to a counter. The context of a write only delays it. A delete
// removes everything that this replica has applied, because a part of a sum cannot be removed.
func (a *Applier) count(w *Write, siblings []causal.Sibling) (causal.Write, Result, error) {
	alive := causal.Alive(siblings)
	did := Result{Found: len(alive) > 0}
	c := &causal.Count{Delta: w.Cmd.Delta}
	write := causal.Write{Delete: w.Cmd.Op == store.Delete, Count: c}
	if write.Delete {
		for _, s := range alive {
			write.Supersedes, c.Totals = append(write.Supersedes, s.Dot), append(c.Totals, s.Sum.Total)
		}
		return write, did, nil
	}
	write.Supersedes, c.Totals = causal.Counted(siblings, a.state.own)
	if c.Fold = a.state.fold(siblings); c.Fold == nil && len(write.Supersedes) == 0 && len(siblings) >= maxCounting {
		return write, did, &store.Error{
			Code: store.TooManySiblings,
			Msg:  fmt.Sprintf("%d starts of nodes have counted under this key, the limit is %d", len(siblings), maxCounting),
			Try:  "start or remove the members that are down; or delete the key, and increment it by its value",
		}
	}
	total := big.NewInt(c.Delta)
	if len(c.Totals) > 0 {
		total.Add(total, big.NewInt(c.Totals[0]))
	}
	sum := causal.Total(alive)
	sum.Add(sum, big.NewInt(c.Delta))
	if !sum.IsInt64() || !total.IsInt64() {
		return write, did, &store.Error{
			Code:   store.Invalid,
			Reason: store.Overflow,
			Msg:    fmt.Sprintf("%s and %d add up to more than 64 bits hold", causal.Total(alive), c.Delta),
			Try:    "a smaller delta, or a delete first",
		}
	}
	did.Value = []byte(sum.String())
	return write, did, nil
}

// A replica records the dependencies of its applied writes in other groups, and returns them with
// every answer. A write carries those dependencies that its coordinator had not recorded before. A
// replica that applies the write has applied the coordinator's earlier writes, and so knows the
// others already. Snapshots include the dependencies. Each replica drops settled ones by itself.

// newDependencies returns the dependencies that a write adds to the recorded ones, or an error if
// they would exceed the limits of a token. The limits do not apply to writes of peers: together
// they may bring more dependencies than one coordinator would accept.
//
// A mark is always accepted, because it takes the place of other dependencies. It is also always
// sent, because Replace may have recorded it at this replica only.
func (a *Applier) newDependencies(w *Write) (token.Deps, error) {
	news := w.Deps.Without(a.cfg.Group)
	if news.Entries = news.Entries.Beyond(a.state.deps.Entries); news.Entries.Empty() {
		return news, nil
	}
	return news, a.state.deps.Join(news).CheckLimits(true)
}

// Replace removes the dependencies in old and adds the mark that stands for them, at this replica only.
func (a *Applier) Replace(old, mark token.Deps) error {
	return a.run(func() error {
		rest := a.state.deps.Beyond(old).Join(mark)
		if bytes.Equal(rest.Encode(), a.state.deps.Encode()) {
			return nil
		}
		a.state.begin()
		a.state.deps = rest
		if err := a.state.commit(false); err != nil {
			return storageError{err}
		}
		a.publish()
		return nil
	})
}

// WriteID returns the name of a write for the tap.
func WriteID(d causal.Dot) tap.WriteID { return tap.WriteID{Actor: uint64(d.Actor), Number: d.N} }
