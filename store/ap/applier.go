package ap

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// batchBytes limits the keys and values of one commit, and so the time that a write waits for
// others.
const batchBytes = 2 << 20

// viewAge is the longest time for which a view stays current. The engine keeps all data that was
// overwritten since its oldest view, in all groups. So an idle group publishes new views, too.
const viewAge = 10 * time.Second

// localWrite is the write of a client on its way through the applier.
type localWrite struct {
	cmd     store.Command
	context *causal.Context // from the read that the write follows; nil if there is none
	closed  uint64          // the context includes all closures up to this number
	deps    token.Deps      // dependencies of the session in other groups
	origin  *tracing.Origin // of the caller; nil: it is not traced
	awaited bool            // the caller waits for acknowledgements
	fate    atomic.Int32    // waiting, then taken or abandoned

	// The answer. The applier sets it before it closes done.
	executed
	err  error
	done chan struct{}
}

// The applier takes a localWrite and later closes done, or the caller abandons it first, and then
// it is never applied.
const (
	waiting int32 = iota
	taken
	abandoned
)

func (w *localWrite) size() int { return len(w.cmd.Key) + len(w.cmd.Field) + len(w.cmd.Value) }

// remoteBatch holds the writes of one frame from a peer, in the order of the peer's log.
type remoteBatch struct {
	peer    string
	entries []entry

	err  error // written by the applier before it closes done
	done chan struct{}
}

// errGap ends a stream whose sender has skipped a write that this replica lacks. The hello of the
// next stream makes the sender start at the right place.
type errGap struct {
	got  causal.Dot
	have uint64
}

func (e errGap) Error() string {
	return fmt.Sprintf("the write %s came when the last known of its actor was %d", e.got, e.have)
}

// task is a function that the applier runs between two commits, because it uses the state.
type task struct {
	do   func() error
	done chan error // has a buffer of one
}

// storageError is an error of a task after which the replica must stop.
type storageError struct{ error }

func (e storageError) Unwrap() error { return e.error }

// run makes the applier run a function, and returns its error.
func (r *Replica) run(do func() error) error {
	e := &task{do: do, done: make(chan error, 1)}
	select {
	case r.task <- e:
		return <-e.done // the applier answers each request that it has taken
	case <-r.stopped:
		return errStopped
	}
}

func (r *Replica) syncs() bool { return r.cfg.Durability == store.Fsync }

// group is the work of one commit, with the callers that wait for it.
type group struct {
	now     time.Time // for the stamps of the group's writes
	due     bool      // a deadline may have passed
	idle    bool
	bytes   int64
	applied int // entries
	local   int // entries of this replica's own
	swept   int // deleted rows of deadlines
	writes  []*localWrite
	batches []*remoteBatch
}

// answer ends the waits of all callers. If err is nil, each has its own result already.
func (g *group) answer(err error) {
	for _, w := range g.writes {
		if err != nil {
			w.err = err
		}
		close(w.done)
	}
	for _, b := range g.batches {
		if err != nil {
			b.err = err
		}
		close(b.done)
	}
}

// Run serves until ctx ends, and then returns nil. If the storage fails, it returns that error. It
// owns all goroutines of the replica except those of ServeStream, which end with it. When it
// returns, no view of the engine is open. It may be called once.
func (r *Replica) Run(ctx context.Context) error {
	if !r.running.CompareAndSwap(false, true) {
		return errors.New("ap: run: called twice")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var parts sync.WaitGroup
	r.publish()
	if r.emptied {
		r.cfg.Events.Emptied(r.held.Load().vector.Sum())
	}
	if r.placed.Load().serves() {
		r.cfg.Events.Ready()
	}
	parts.Go(func() { r.pullAll(ctx) })
	parts.Go(func() { r.awaitComplete(ctx) })
	parts.Go(func() { r.pins.Run(ctx) })
	if r.marks != nil {
		parts.Go(func() { r.noteHeld(ctx) })
		parts.Go(func() { r.refill(ctx) })
	}
	err := r.apply(ctx)
	cancel()
	close(r.stopped)
	parts.Wait()
	if r.marks != nil {
		_ = r.note(r.state.vector) // the last note is kept if the engine has failed
	}
	r.pins.Close()
	r.views.close()
	if err != nil {
		return fmt.Errorf("ap: group %s: %w", r.cfg.Group, err)
	}
	return nil
}

// apply is the loop of the applier. It gathers the queued writes, commits them, publishes the new
// view, and then answers the callers. It returns nil when ctx ends, and an error when the storage
// has failed.
func (r *Replica) apply(ctx context.Context) error {
	refresh := time.NewTicker(viewAge)
	defer refresh.Stop()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		g, err := r.next(ctx, refresh.C, due)
		if g == nil {
			return err
		}
		r.state.begin()
		if changed, err := r.gather(g); err != nil || !changed {
			r.state.drop()
			if err != nil {
				g.answer(&store.Error{Code: store.Unavailable, Msg: "the storage failed", Cause: err})
				return err
			}
			g.answer(nil)
			continue
		}
		began := time.Now()
		if err := r.state.batch.Commit(r.syncs() && g.applied > 0); err != nil {
			g.answer(&store.Error{Code: store.Unknown, Msg: "the storage failed while the write was on its way to it", Cause: err})
			return err
		}
		r.state.remember()
		r.publish()
		r.cfg.Events.Committed(g.applied, g.local, time.Since(began))
		if g.local > 0 {
			r.expect(g.local, time.Since(began))
		}
		g.answer(nil)
	}
}

// next waits for the first work of a group, and runs tasks meanwhile. It returns no group when
// ctx ends, and an error when the storage has failed.
func (r *Replica) next(ctx context.Context, refresh <-chan time.Time, due *time.Timer) (*group, error) {
	for {
		due.Reset(r.untilDue())
		select {
		case e := <-r.task:
			err := e.do()
			e.done <- err
			if errors.As(err, new(storageError)) {
				return nil, err
			}
		case <-ctx.Done():
			return nil, nil
		case <-r.cfg.Engine.Failed():
			return nil, r.cfg.Engine.Err()
		case <-refresh:
			r.state.forget()
			r.publish()
			return &group{idle: true}, nil
		case <-due.C:
			return &group{due: true}, nil
		case <-r.local.Ready():
			runtime.Gosched() // lets the other writes of the same message queue up
			return new(group), nil
		case b := <-r.fromPeers():
			return &group{batches: []*remoteBatch{b}}, nil
		}
	}
}

// fromPeers returns the queue of remote writes. It returns nil while a snapshot is merged and when
// the replica is about to leave, because no writes of peers are applied then.
func (r *Replica) fromPeers() <-chan *remoteBatch {
	if r.state.merging || r.state.closed {
		return nil
	}
	return r.remote
}

// trim cuts the log if this commit has passed a place for a cut, or if there may be new
// acknowledgements.
func (r *Replica) trim(g *group) (bool, error) {
	if len(r.state.cuts) == 0 || !g.idle && r.state.last().position+uint64(g.applied) <= r.state.position {
		return false, nil
	}
	peers := r.placed.Load().peers
	return r.state.trim(r.cfg.LogBytes/keepPart, r.cfg.LogBytes, func(v causal.Vector) bool { return r.acks.includeAll(peers, v) })
}

func (r *Replica) publish() {
	r.views.publish(newView(r.space.View(), r.state))
	r.cfg.Tap.Applied()
}

// applyLocal executes a write, unless its caller has abandoned it. It returns only storage errors.
// All other errors go to the caller of the write.
func (r *Replica) applyLocal(g *group, w *localWrite) error {
	if !w.fate.CompareAndSwap(waiting, taken) {
		return nil
	}
	g.writes = append(g.writes, w)
	var refused *store.Error
	w.executed, w.err = r.execute(g, w)
	if w.err != nil && !errors.As(w.err, &refused) || refused != nil && refused.Code == store.Corrupt {
		return w.err
	}
	return nil
}

// execute applies a write under the next dot. If the request was executed before, it only returns
// the earlier answer.
func (r *Replica) execute(g *group, w *localWrite) (executed, error) {
	if w.cmd.Request.Retry {
		if err := r.state.recall(); err != nil {
			return executed{}, err
		}
	}
	if w.cmd.Request.Named() {
		did, found, err := r.state.requests.find(w.cmd.Request)
		if found || err != nil {
			return did, err
		}
	}
	if !r.placed.Load().takes() {
		return executed{}, notTaken()
	}
	deps, err := r.newDependencies(w)
	if err != nil {
		return executed{}, err
	}
	siblings, _, err := r.state.names(w.cmd.Key)
	if err != nil {
		return executed{}, err
	}
	write, did, err := r.decide(w, siblings)
	if err != nil {
		return did, err
	}
	did.dot = r.nextDot()
	write.Dot, write.Stamp = did.dot, r.state.clock.Next(g.now)
	write.Deadline = deadlineOf(g.now, w.cmd.TTL)
	e := &entry{key: w.cmd.Key, request: w.cmd.Request, deps: deps, Write: write}
	e.encode()
	if w.origin != nil {
		r.cfg.Tap.Append(tap.Entry{ID: writeID(did.dot), Write: true, Acked: w.awaited}, w.origin)
	}
	g.local++
	if err := r.applyEntry(g, e); err != nil || !w.cmd.Request.Named() {
		return did, err
	}
	return did, r.state.record(e, did)
}

func (r *Replica) nextDot() causal.Dot {
	a := r.currentActor()
	return causal.Dot{Actor: a, N: r.state.vector[a] + 1}
}

func notTaken() error {
	return &store.Error{
		Code: store.Unavailable, Try: "another replica",
		Msg: "this replica takes no writes: it has not caught up since it joined, or is about to leave",
	}
}

// errStranger ends the stream of a node that is no longer a member.
var errStranger = errors.New("the peer is not a member of the group any more")

// applyRemote applies the writes of a peer's batch. It skips the writes that have already arrived
// from other peers.
func (r *Replica) applyRemote(g *group, b *remoteBatch) error {
	if !r.placed.Load().isPeer(b.peer) {
		b.err = errStranger
		return nil
	}
	for i := range b.entries {
		e := &b.entries[i]
		have := r.state.vector[e.Dot.Actor]
		if e.Dot.N <= have {
			continue
		}
		if e.Dot.N != have+1 {
			b.err = errGap{e.Dot, have}
			return nil
		}
		if end, closed := r.state.closures.End(e.Dot.Actor); closed && e.Dot.N > end {
			b.err = garbage("the write %s is of an actor that was closed at %d", e.Dot, end)
			return nil
		}
		if err := r.applyEntry(g, e); err != nil {
			return err
		}
		r.state.remote++
		if mutant.M29 {
			if err := r.writeAgain(g, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeAgain is planted bug M29: a value that arrives more than a second late is written again,
// under a new dot.
func (r *Replica) writeAgain(g *group, old *entry) error {
	if old.Delete || old.Count != nil || g.now.Sub(old.Stamp.Time()) < time.Second {
		return nil
	}
	e := &entry{key: old.key, Write: old.Write}
	e.Dot = r.nextDot()
	e.Stamp, e.Supersedes = r.state.clock.Next(g.now), []causal.Dot{old.Dot}
	e.encode()
	return r.applyEntry(g, e)
}

func (r *Replica) applyEntry(g *group, e *entry) error {
	g.applied++
	g.bytes += int64(len(e.raw))
	return r.state.apply(e)
}
