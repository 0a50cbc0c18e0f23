package ap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// maxSiblings limits the concurrent values of a key. A replica refuses to add another one. Replicas
// on different sides of a partition may exceed it together, because writes of other replicas are
// always applied.
const maxSiblings = 64

// Write executes a put, a delete or an increment. First it waits until this replica covers c.After
// and c.Context, so that the write is ordered after them at every replica. Then it waits until the
// write is durable here, and last until as many members hold it as c.W demands.
//
// The second step decides whether the write is applied. An error before it is SessionUnreachable,
// Unavailable or a refusal. An error in it is Unknown. An error after it is NotReplicated, and
// comes with the Result of the applied write.
func (r *Replica) Write(ctx context.Context, c store.Command) (store.Result, error) {
	op := c.Name()
	w, needed, err := r.prepare(c)
	if err != nil {
		return store.Result{}, r.annotate(op, err)
	}
	waited, err := r.await(ctx, op, needed)
	if err == nil {
		err = r.expandClosures(w)
	}
	if err != nil {
		return store.Result{}, err
	}
	from := tracing.From(ctx)
	if !needed.empty() {
		from.Note("applied what the session has seen")
	}
	wanted := cmp.Or(c.W, r.cfg.W)
	w.origin, w.awaited = from, wanted != store.WLocal
	if w.awaited {
		r.tracker.acks.awaited.Add(1)
		defer r.tracker.acks.awaited.Add(-1)
	}
	did, err := r.applier.Write(ctx, w)
	if err != nil {
		return r.refusedResult(did, err), r.annotate(op, err)
	}
	from.Note("held by the node that took it")
	result := r.result(c.After, did)
	result.Proof = r.proof(result.Proof.Vector, waited, !needed.empty())
	err = r.replicated(ctx, op, did.dot, wanted, &result)
	if from != nil && result.Wanted > 1 {
		from.Note("acknowledged", tracing.Acked.Int(result.Acked), tracing.Wanted.Int(result.Wanted))
	}
	return result, err
}

// result returns the answer to an applied write. Its entry is what the session must remember. The
// dot of the write is enough, because a replica that has it has everything that this replica had.
// If this replica has closures, the entry includes their number, and also the rest of what the
// session had seen. Then the session may forget all actors that are not named.
func (r *Replica) result(after store.Entry, did executed) store.Result {
	result := store.Result{
		Found:   did.found,
		Value:   did.value,
		Context: encodeDots(causal.Wrote(did.dot)),
		Entry:   encodeDots([]causal.Dot{did.dot}),
	}
	v, _, err := r.views.latest()
	if err != nil {
		return result
	}
	result.Deps, result.Proof.Vector = v.others(), v.text()
	if v.covered == 0 {
		return result
	}
	seen := need{Vector: causal.VectorOf(did.dot), closed: v.covered}
	if had, err := decodeNeed(after); err == nil {
		seen.Vector.Join(v.closures.Open(had.Vector, v.covered))
	}
	result.Entry = encodeDots(seen.dots(v.closures))
	return result
}

// refusedResult returns the result of a refused write. A Conflict reveals that there is a value, so
// the session must remember the state that was read.
func (r *Replica) refusedResult(did executed, err error) store.Result {
	result := store.Result{Found: did.found}
	if !errors.Is(err, store.Conflict) {
		return result
	}
	if v, _, err := r.views.latest(); err == nil {
		result.Entry, result.Deps = v.entry(), v.others()
	}
	return result
}

// prepare checks a command as far as possible without the state, and returns the need that the
// replica must cover first.
func (r *Replica) prepare(c store.Command) (*localWrite, need, error) {
	if err := r.check(c); err != nil {
		return nil, need{}, err
	}
	w := &localWrite{cmd: c}
	var err error
	if w.deps, err = token.DecodeDeps(c.Deps); err != nil {
		return nil, need{}, err
	}
	needed, err := decodeNeed(c.After)
	if err != nil {
		return nil, need{}, err
	}
	if mutant.M32 {
		needed = need{}
	}
	if len(c.Context) > 0 {
		dots, err := decodeDots(c.Context)
		if err != nil {
			return nil, need{}, err
		}
		read := causal.ContextOf(dots)
		seen := needOf(read.Seen.Dots())
		read.Seen, w.closed = seen.Vector, seen.closed
		w.context = &read
		needed.join(seen)
	}
	return w, needed, nil
}

// expandClosures replaces the closure number in the context by the writes that it stands for. The
// replica must cover them already.
func (r *Replica) expandClosures(w *localWrite) error {
	if w.closed == 0 {
		return nil
	}
	v, _, err := r.views.latest()
	if err != nil {
		return err
	}
	all, _ := v.closures.Up(w.closed)
	w.context.Seen.Join(all)
	return nil
}

func (r *Replica) check(c store.Command) error {
	if err := c.Check(); err != nil {
		return err
	}
	invalid := func(msg, try string) error { return &store.Error{Code: store.Invalid, Msg: msg, Try: try} }
	switch {
	case c.Op == store.OpenSession:
		return &store.Error{Code: store.Unsupported, Msg: "sessions are opened on cp keyspaces; on ap any random number names one"}
	case c.Op != store.Put && c.Op != store.Delete && c.Op != store.Increment:
		return &store.Error{Code: store.Unsupported, Msg: "an ap keyspace has no " + c.Op.String() + ": it needs one order of all writes", Try: "a cp keyspace"}
	case c.Lease != 0:
		return noLease()
	case c.If.Kind != store.Always:
		return &store.Error{
			Code: store.Unsupported, Msg: "an ap keyspace has no conditional writes: each side of a cut would grant them",
			Try: "a cp keyspace, or a put with the context of a read",
		}
	case c.W > store.WAll:
		return invalid(c.W.String()+" is not known", "local, majority or all")
	case c.Blind && len(c.Context) > 0:
		return invalid("a blind write has a context", "one of the two")
	case c.Blind && c.Op == store.Delete:
		return invalid("a blind delete would remove nothing", "a delete with the context of a read")
	case c.Op == store.Delete && len(c.Value) > 0:
		return invalid("a delete has a value", "")
	case c.Request.Named() && c.Request.Number < c.Request.Lowest:
		return invalid(fmt.Sprintf("request %d is below the lowest open one, %d", c.Request.Number, c.Request.Lowest), "")
	}
	return suits(r.cfg.Policy, c)
}

// Write executes a write, and returns when it is as durable as the keyspace demands. The error is Unknown if
// ctx ends or the storage fails while the write is on its way to the disk. After any other error, the write
// is not applied.
func (a *applier) Write(ctx context.Context, w *localWrite) (executed, error) {
	if ctx.Err() != nil {
		return executed{}, store.Expired(ctx, "its turn")
	}
	if err := a.space.Engine().Admit(); err != nil {
		return executed{}, err
	}
	if w.done = make(chan struct{}); !a.local.Put(w) {
		return executed{}, &store.Error{
			Code: store.Overloaded, RetryAfter: 50 * time.Millisecond,
			Msg: fmt.Sprintf("%d writes or %d bytes wait already", queueLen, queueBytes),
		}
	}
	select {
	case <-w.done:
		return w.result, w.err
	case <-a.stopped:
		return w.withdraw(ctx, errStopped)
	case <-ctx.Done():
		return w.withdraw(ctx, store.Expired(ctx, "its turn"))
	}
}

// withdraw stops waiting for an enqueued write. It returns why if the applier has not taken the
// write, which is then never applied.
func (w *localWrite) withdraw(ctx context.Context, why error) (executed, error) {
	if w.fate.CompareAndSwap(waiting, abandoned) {
		return executed{}, why
	}
	select {
	case <-w.done: // a replica that stops still answers the writes that it has taken
		return w.result, w.err
	default:
		return executed{}, &store.Error{Code: store.Unknown, Msg: "the deadline came while the write was on its way to the disk", Cause: context.Cause(ctx)}
	}
}

// superseded returns the dots of the siblings that the write supersedes.
func (a *applier) superseded(w *localWrite, siblings []causal.Sibling) ([]causal.Dot, error) {
	switch {
	case w.context != nil:
		return w.context.Supersedes(siblings), nil
	case w.cmd.Blind || len(siblings) == 0:
		return nil, nil
	case a.cfg.Policy != store.Siblings:
		return causal.Context{Seen: a.state.vector}.Supersedes(siblings), nil
	}
	return nil, &store.Error{
		Code: store.Conflict, Msg: "the key has a value, and the write says neither what it has read nor that it is blind",
		Try: "--context with that of a read, or --blind",
	}
}

// replicated waits until d is held by as many of the current members as w demands. It sets both
// numbers in the result.
func (r *Replica) replicated(ctx context.Context, op string, d causal.Dot, w store.W, result *store.Result) error {
	began := time.Now()
	for {
		members := r.tracker.current()
		holders, changed := r.tracker.acks.holders(members.others, d)
		result.Wanted, result.Acked = w.Of(len(members.counted)), len(holders)
		if members.isMember() {
			result.Acked++ // counts current members only
			if mutant.M28 {
				result.Acked++
			}
		}
		if result.Acked >= result.Wanted || mutant.M5 && w == store.WMajority {
			break
		}
		var cause error
		select {
		case <-changed:
			continue
		case <-members.next:
			continue
		case <-ctx.Done():
			cause = context.Cause(ctx)
		case <-r.applier.Stopped():
			cause = errStopped
		}
		e := r.fault(store.NotReplicated, op, fmt.Sprintf("the write %s is held by %d of the %d members asked for (here%s); it will spread when the others are reached",
			d, result.Acked, result.Wanted, strings.Join(append([]string{""}, holders...), ", ")), "nothing, or read it back later")
		e.Cause = cause
		return e
	}
	if waited := time.Since(began); result.Wanted > 1 {
		result.Proof.Waited += waited
		result.Proof.WaitedFor = "acknowledgements"
	}
	return nil
}
