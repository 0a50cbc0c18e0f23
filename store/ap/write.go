package ap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
)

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
	if !needed.Empty() {
		from.Note("applied what the session has seen")
	}
	wanted := cmp.Or(c.W, r.cfg.W)
	w.Origin = from
	if r.cfg.Tap.Active() {
		w.Acks = wanted.Of(len(r.tracker.Current().Counted)) - 1
	}
	if wanted != store.WLocal {
		r.tracker.Acks.Awaited.Add(1)
		defer r.tracker.Acks.Awaited.Add(-1)
	}
	did, err := r.applier.Write(ctx, w)
	if err != nil {
		return r.refusedResult(did, err), r.annotate(op, err)
	}
	from.Note("held by the node that took it")
	result := r.result(c.After, did)
	result.Proof = r.proof(result.Proof.Vector, waited, !needed.Empty())
	err = r.replicated(ctx, op, did.Dot, wanted, &result)
	if from != nil && result.Wanted > 1 {
		from.Note("acknowledged", tracing.Acked.Int(result.Acked), tracing.Wanted.Int(result.Wanted))
	}
	return result, err
}

// result returns the answer to an applied write. Its entry is what the session must remember. The
// dot of the write is enough, because a replica that has it has everything that this replica had.
// If this replica has closures, the entry includes their number, and also the rest of what the
// session had seen. Then the session may forget all actors that are not named.
func (r *Replica) result(after store.Entry, did state.Result) store.Result {
	result := store.Result{
		Found:   did.Found,
		Value:   did.Value,
		Context: codec.EncodeDots(causal.Wrote(did.Dot)),
		Entry:   codec.EncodeDots([]causal.Dot{did.Dot}),
	}
	v, _, err := r.views.Latest()
	if err != nil {
		return result
	}
	result.Deps, result.Proof.Vector = v.EncodedDeps(), v.Text()
	if v.Covered == nil {
		return result
	}
	had, _ := codec.DecodeNeed(after) // prepare has decoded it
	had.Vector[did.Dot.Actor] = max(had.Vector[did.Dot.Actor], did.Dot.N)
	result.Entry = codec.EncodeDots(codec.Shortened(causal.NewHistory(v.Covered, had.Vector), v.Covered).EntryDots(v.Covered))
	return result
}

// refusedResult returns the result of a refused write. A Conflict reveals that there is a value, so
// the session must remember the state that was read.
func (r *Replica) refusedResult(did state.Result, err error) store.Result {
	result := store.Result{Found: did.Found}
	if !errors.Is(err, store.Conflict) {
		return result
	}
	if v, _, err := r.views.Latest(); err == nil {
		result.Entry, result.Deps = v.Entry(), v.EncodedDeps()
	}
	return result
}

// prepare checks a command as far as possible without the state, and returns the need that the
// replica must cover first.
func (r *Replica) prepare(c store.Command) (*state.Write, codec.Need, error) {
	if err := r.check(c); err != nil {
		return nil, codec.Need{}, err
	}
	w := &state.Write{Cmd: c}
	var err error
	if w.Deps, err = token.DecodeDeps(c.Deps); err != nil {
		return nil, codec.Need{}, err
	}
	needed, err := codec.DecodeNeed(c.After)
	if err != nil {
		return nil, codec.Need{}, err
	}
	if mutant.M32 {
		needed = codec.Need{}
	}
	if len(c.Context) > 0 {
		dots, err := codec.DecodeDots(c.Context)
		if err != nil {
			return nil, codec.Need{}, err
		}
		read := causal.ContextOf(dots)
		seen := codec.NeedOf(read.Seen.Dots())
		read.Seen, w.Closed = seen.Vector, seen.Closed
		w.Context = &read
		needed.Add(seen)
	}
	return w, needed, nil
}

// expandClosures replaces the closure number in the context by the writes that it stands for. The
// replica must cover them already.
func (r *Replica) expandClosures(w *state.Write) error {
	if w.Closed == 0 {
		return nil
	}
	v, _, err := r.views.Latest()
	if err != nil {
		return err
	}
	w.Context.Closed, _ = v.Closures.Find(w.Closed)
	return nil
}

func (r *Replica) check(c store.Command) error {
	if err := contract.CheckCommand(c); err != nil {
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
	case c.KeepTTL || (c.Op == store.Increment && c.TTL != 0):
		return &store.Error{Code: store.Unsupported, Msg: "on an ap keyspace a TTL belongs to the value of one put: no write keeps it, and an increment has none", Try: "a cp keyspace"}
	case c.If.Kind != store.Always:
		return &store.Error{
			Code: store.Unsupported, Msg: "an ap keyspace has no conditional writes: they could succeed on both sides of a network partition",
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

// replicated waits until d is held by as many of the current members as w demands. It sets both
// numbers in the result.
func (r *Replica) replicated(ctx context.Context, op string, d causal.Dot, w store.W, result *store.Result) error {
	began := time.Now()
	if w != store.WLocal {
		defer deadline.ExtendWhile(ctx, func(time.Time) bool { return r.spreading(d, w, began, stall.Timeout) })()
	}
	for {
		members := r.tracker.Current()
		holders, changed := r.tracker.Acks.Holders(members.Others, d)
		result.Wanted, result.Acked = w.Of(len(members.Counted)), len(holders)
		if members.IsMember() {
			result.Acked++ // counts current members only
			if mutant.M28 {
				result.Acked++
			}
		}
		if result.Acked >= result.Wanted || (mutant.M5 && w == store.WMajority) {
			break
		}
		var cause error
		select {
		case <-changed:
			continue
		case <-members.Replaced:
			continue
		case <-ctx.Done():
			cause = context.Cause(ctx)
		case <-r.applier.Stopped():
			cause = state.ErrStopped
		}
		e := r.fault(store.NotReplicated, op, fmt.Sprintf("w=%v needs %d replicas, and only %s stored it in time",
			w, result.Wanted, format.List(slices.Sorted(slices.Values(append(holders, r.cfg.Node))))), "wait, and read it later; do not repeat the write")
		e.Cause = fmt.Errorf("write %s: %w", d, cause)
		return e
	}
	if waited := time.Since(began); result.Wanted > 1 {
		result.Proof.Waited += waited
		result.Proof.WaitedFor = "acknowledgements"
	}
	return nil
}

// ReachesMajority reports whether a majority of the members has answered this replica within the last second.
func (r *Replica) ReachesMajority() bool { return r.tracker.Fresh.HearsMajority(time.Now()) }

// suits returns an error if the conflict policy does not support the command.
func suits(p store.Policy, c store.Command) error {
	unsupported := func(msg, try string) *store.Error {
		return &store.Error{Code: store.Unsupported, Msg: msg, Try: try}
	}
	switch {
	case c.Op == store.Increment && p != store.Counter:
		return hint.NeedsCounter.On(unsupported("a keyspace with the policy "+p.String()+" has no increments", ""))
	case c.Op == store.Put && p == store.Counter:
		return unsupported("a counter does not support put, which would undo concurrent increments", "an increment, which may be negative; or a delete, then an increment")
	case c.Field != "" && !p.Fields():
		return hint.NeedsSetOrMap.On(unsupported("a keyspace with the policy "+p.String()+" has no members or fields", ""))
	case c.Op == store.Put && c.Field == "" && p == store.Set:
		return hint.AddMember.On(unsupported("a set has no value of its own", ""))
	case c.Op == store.Put && c.Field == "" && p == store.Map:
		return hint.PutField.On(unsupported("a map has no value of its own", ""))
	case c.Blind && (p.Fields() || p == store.Counter):
		return unsupported("a keyspace with the policy "+p.String()+" has no blind writes: nothing in it is overwritten unseen", "the write without it")
	case p == store.Set && len(c.Value) > 0:
		return hint.NeedsMap.On(&store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a member of a set has no value, and %d bytes are given", len(c.Value))})
	}
	return nil
}

// noLease returns the error for a lease, which would let several keys expire together.
func noLease() error {
	return &store.Error{
		Code: store.Unsupported, Msg: "an ap keyspace has no leases: a TTL belongs to one value", Try: "a put with a TTL, or a cp keyspace",
	}
}

// spreading reports whether enough members for w hold a write or have been receiving within limit. The wait for them
// began at the given time.
func (r *Replica) spreading(d causal.Dot, w store.W, began time.Time, limit time.Duration) bool {
	members := r.tracker.Current()
	return members.IsMember() && 1+r.tracker.Acks.Approaching(members.Others, d, began, limit) >= w.Of(len(members.Counted))
}

// recentSyncs is the age up to which a sync shows how fast the disk is.
const recentSyncs = 2 * time.Second

// CheckDisk is for a write that another replica may serve. It returns Unavailable if the write would wait for a sync,
// and syncs take longer than limit. Otherwise it returns nil.
func (r *Replica) CheckDisk(limit time.Duration) error {
	took := r.cfg.Engine.RecentSync(time.Now().Add(-recentSyncs))
	if r.cfg.Durability != store.Fsync || took <= limit {
		return nil
	}
	err := r.fault(store.Unavailable, "write", fmt.Sprintf("this replica's disk needs %v for a sync", took.Round(time.Millisecond)), "")
	err.Reason = storeerr.SlowDisk
	return err
}
