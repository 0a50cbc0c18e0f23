package ap

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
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
	result executed
	err    error
	done   chan struct{}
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
func (a *applier) run(do func() error) error {
	e := &task{do: do, done: make(chan error, 1)}
	select {
	case a.task <- e:
		return <-e.done // the applier answers each request that it has taken
	case <-a.stopped:
		return errStopped
	}
}

func (a *applier) syncs() bool { return a.cfg.Durability == store.Fsync }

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

// applierConfig configures an applier. Each field means the same as in the Config or the Events of package
// ap, and none has a default.
type applierConfig struct {
	Node           string
	Group          store.GroupID
	Placement      Placement
	Policy         store.Policy
	Durability     store.Durability
	LogBytes       uint64
	Engine, Memory *engine.Engine
	Clock          func() time.Time
	Tap            tap.Port

	Ready             func()
	Committed         func(writes, local int, took time.Duration)
	Emptied, Refilled func(writes uint64)
}

// applier owns the state of a replica. The goroutine of Run makes all changes. The other methods pass their
// work to it, and may be called from any goroutine.
type applier struct {
	views   *views   // gets a view after each commit
	tracker *tracker // gets each placement once it is durable

	cfg   applierConfig
	space *engine.Space
	marks *engine.Space              // on disk; nil unless space is in memory
	held  atomic.Pointer[heldWrites] // nil unless space is in memory

	local   *groupcommit.Queue[*localWrite]
	remote  chan *remoteBatch // at most one for each stream
	task    chan *task        // functions that run between commits
	stopped chan struct{}     // closed when no more work is taken

	// Only the goroutine of Run uses these.
	state    *state
	settled  settled
	departed bool // the replica has left
}

// openApplier reads the state and the placement of a replica, and draws its actor.
func openApplier(cfg applierConfig) (_ *applier, err error) {
	a := &applier{
		cfg: cfg, space: cfg.Engine.Space(cfg.Group, 'a'), views: newViews(),
		local: newWriteQueue(), remote: make(chan *remoteBatch), task: make(chan *task), stopped: make(chan struct{}),
	}
	if cfg.Durability == store.Memory {
		a.marks, a.space = a.space, cfg.Memory.Space(cfg.Group, 'a')
	}
	if a.state, err = load(a.space, cfg.LogBytes/cutsPerLog, graceOf(cfg)); err != nil {
		return nil, err
	}
	a.state.prune = mutant.M17 && cfg.Policy == store.LWW || mutant.M13 && cfg.Policy == store.Siblings
	a.state.tie = mutant.M14 && cfg.Policy == store.LWW
	if err := a.loadMembers(); err != nil {
		return nil, err
	}
	return a, a.drawActor()
}

// Run publishes the first view, starts each of the parts in a goroutine, and applies writes. It returns nil
// when ctx ends, and an error when the storage has failed. By then the parts have ended, and all views are
// closed.
func (a *applier) Run(ctx context.Context, parts ...func(context.Context)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.publish()
	if a.tracker.emptied {
		a.cfg.Emptied(a.held.Load().vector.Sum())
	}
	if a.tracker.current().serves() {
		a.cfg.Ready()
	}
	var running sync.WaitGroup
	for _, part := range parts {
		running.Go(func() { part(ctx) })
	}
	if a.marks != nil {
		running.Go(func() { a.noteHeld(ctx) })
	}
	err := a.apply(ctx)
	cancel()
	close(a.stopped)
	running.Wait()
	if a.marks != nil {
		_ = a.note(a.state.vector) // the last note is kept if the engine has failed
	}
	a.views.close()
	return err
}

// Stopped returns a channel that is closed when the applier takes no more work.
func (a *applier) Stopped() <-chan struct{} { return a.stopped }

// Queued returns the bytes of the clients' writes that wait for the applier.
func (a *applier) Queued() int64 { return a.local.Bytes() }

// Replicate applies the entries of a peer, in their order, and returns when they are committed. It skips
// entries that have arrived from other peers.
func (a *applier) Replicate(peer string, entries []entry) error {
	b := &remoteBatch{peer: peer, entries: entries, done: make(chan struct{})}
	select {
	case a.remote <- b:
		<-b.done // the applier answers each batch that it has taken
		return b.err
	case <-a.stopped:
		return errStopped
	}
}

// apply is the loop of the applier. It gathers the queued writes, commits them, publishes the new
// view, and then answers the callers. It returns nil when ctx ends, and an error when the storage
// has failed.
func (a *applier) apply(ctx context.Context) error {
	refresh := time.NewTicker(viewAge)
	defer refresh.Stop()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		g, err := a.next(ctx, refresh.C, due)
		if g == nil {
			return err
		}
		a.state.begin()
		if changed, err := a.gather(g); err != nil || !changed {
			a.state.drop()
			if err != nil {
				g.answer(&store.Error{Code: store.Unavailable, Msg: "the storage failed", Cause: err})
				return err
			}
			g.answer(nil)
			continue
		}
		began := time.Now()
		if err := a.state.batch.Commit(a.syncs() && g.applied > 0); err != nil {
			g.answer(&store.Error{Code: store.Unknown, Msg: "the storage failed while the write was on its way to it", Cause: err})
			return err
		}
		a.state.remember()
		a.publish()
		a.cfg.Committed(g.applied, g.local, time.Since(began))
		if g.local > 0 {
			a.expect(g.local, time.Since(began))
		}
		g.answer(nil)
	}
}

// next waits for the first work of a group, and runs tasks meanwhile. It returns no group when
// ctx ends, and an error when the storage has failed.
func (a *applier) next(ctx context.Context, refresh <-chan time.Time, due *time.Timer) (*group, error) {
	for {
		due.Reset(a.untilDue())
		select {
		case e := <-a.task:
			err := e.do()
			e.done <- err
			if errors.As(err, new(storageError)) {
				return nil, err
			}
		case <-ctx.Done():
			return nil, nil
		case <-a.cfg.Engine.Failed():
			return nil, a.cfg.Engine.Err()
		case <-refresh:
			a.state.forget()
			a.publish()
			return &group{idle: true}, nil
		case <-due.C:
			return &group{due: true}, nil
		case <-a.local.Ready():
			runtime.Gosched() // lets the other writes of the same message queue up
			return new(group), nil
		case b := <-a.fromPeers():
			return &group{batches: []*remoteBatch{b}}, nil
		}
	}
}

// fromPeers returns the queue of remote writes. It returns nil while a snapshot is merged and when
// the replica is about to leave, because no writes of peers are applied then.
func (a *applier) fromPeers() <-chan *remoteBatch {
	if a.state.merging || a.state.closed {
		return nil
	}
	return a.remote
}

// trim cuts the log if this commit has passed a place for a cut, or if there may be new
// acknowledgements.
func (a *applier) trim(g *group) (bool, error) {
	if len(a.state.cuts) == 0 || !g.idle && a.state.last().position+uint64(g.applied) <= a.state.position {
		return false, nil
	}
	peers := a.tracker.current().peers
	return a.state.trim(a.cfg.LogBytes/keepPart, a.cfg.LogBytes, func(v causal.Vector) bool { return a.tracker.acks.includeAll(peers, v) })
}

func (a *applier) publish() {
	a.views.publish(newView(a.space.View(), a.state))
	a.cfg.Tap.Applied()
}

// applyLocal executes a write, unless its caller has abandoned it. It returns only storage errors.
// All other errors go to the caller of the write.
func (a *applier) applyLocal(g *group, w *localWrite) error {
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
func (a *applier) execute(g *group, w *localWrite) (executed, error) {
	if w.cmd.Request.Retry {
		if err := a.state.recall(); err != nil {
			return executed{}, err
		}
	}
	if w.cmd.Request.Named() {
		did, found, err := a.state.requests.find(w.cmd.Request)
		if found || err != nil {
			return did, err
		}
	}
	if !a.tracker.current().takes() {
		return executed{}, notTaken()
	}
	deps, err := a.newDependencies(w)
	if err != nil {
		return executed{}, err
	}
	siblings, _, err := a.state.names(w.cmd.Key)
	if err != nil {
		return executed{}, err
	}
	write, did, err := a.decide(w, siblings)
	if err != nil {
		return did, err
	}
	did.dot = a.nextDot()
	write.Dot, write.Stamp = did.dot, a.state.clock.Next(g.now)
	write.Deadline = deadlineOf(g.now, w.cmd.TTL)
	e := &entry{key: w.cmd.Key, request: w.cmd.Request, deps: deps, Write: write}
	e.encode()
	if w.origin != nil {
		a.cfg.Tap.Append(tap.Entry{ID: writeID(did.dot), Write: true, Acked: w.awaited}, w.origin)
	}
	g.local++
	if err := a.applyEntry(g, e); err != nil || !w.cmd.Request.Named() {
		return did, err
	}
	return did, a.state.record(e, did)
}

func (a *applier) nextDot() causal.Dot {
	return causal.Dot{Actor: a.state.own, N: a.state.vector[a.state.own] + 1}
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
func (a *applier) applyRemote(g *group, b *remoteBatch) error {
	if !a.tracker.current().isPeer(b.peer) {
		b.err = errStranger
		return nil
	}
	for i := range b.entries {
		e := &b.entries[i]
		have := a.state.vector[e.Dot.Actor]
		if e.Dot.N <= have {
			continue
		}
		if e.Dot.N != have+1 {
			b.err = errGap{e.Dot, have}
			return nil
		}
		if end, closed := a.state.closures.End(e.Dot.Actor); closed && e.Dot.N > end {
			b.err = garbage("the write %s is of an actor that was closed at %d", e.Dot, end)
			return nil
		}
		if err := a.applyEntry(g, e); err != nil {
			return err
		}
		a.state.remote++
		if mutant.M29 {
			if err := a.writeAgain(g, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeAgain is planted bug M29: a value that arrives more than a second late is written again,
// under a new dot.
func (a *applier) writeAgain(g *group, old *entry) error {
	if old.Delete || old.Count != nil || g.now.Sub(old.Stamp.Time()) < time.Second {
		return nil
	}
	e := &entry{key: old.key, Write: old.Write}
	e.Dot = a.nextDot()
	e.Stamp, e.Supersedes = a.state.clock.Next(g.now), []causal.Dot{old.Dot}
	e.encode()
	return a.applyEntry(g, e)
}

func (a *applier) applyEntry(g *group, e *entry) error {
	g.applied++
	g.bytes += int64(len(e.raw))
	return a.state.apply(e)
}
