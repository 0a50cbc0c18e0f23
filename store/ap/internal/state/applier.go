// Package state owns the rows of a replica of an ap group: its keys, its log, the deadlines of values, the
// executed requests and the placement.
//
// One goroutine, that of [Applier.Run], makes all changes. It commits the queued writes of clients and peers in
// one batch, publishes an immutable [View], and only then answers the callers. All other goroutines read
// views, which they get from [Views], and never wait for the applier.
package state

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
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// Config configures an applier. Each field means the same as in the Config or the Events of package
// ap, and none has a default.
type Config struct {
	Node           string
	Group          store.GroupID
	Placement      tracker.Placement
	Policy         store.Policy
	Durability     store.Durability
	LogBytes       uint64
	LogBudget      *LogBudget
	Gate           func() logpb.Gate
	Engine, Memory *engine.Engine
	Recent         *recent.Budget
	Rounds         *groupcommit.Rounds
	Clock          func() time.Time
	Tap            tap.Port

	Ready             func()
	Committed         func(writes, local int, took time.Duration)
	Emptied, Refilled func(writes uint64)
}

// Applier owns the state of a replica. The goroutine of Run makes all changes. The other methods pass their
// work to it, and may be called from any goroutine.
type Applier struct {
	Views   *Views           // gets a view after each commit
	Tracker *tracker.Tracker // gets each placement once it is durable
	Commits stall.Progress   // advances with each commit of writes

	cfg   Config
	space *engine.Space
	disk  *engine.Space              // for the placement and held; nil unless space is in memory
	held  atomic.Pointer[heldWrites] // nil unless space is in memory

	earlier atomic.Pointer[[]causal.Actor] // see EarlierActors

	local   *groupcommit.Queue[*Write]
	remote  chan *remoteBatch // at most one for each stream
	task    chan *task        // functions that run between commits
	stopped chan struct{}     // closed when no more work is taken

	// Only the goroutine of Run uses these.
	log      logAccount
	state    *state
	departed bool   // the replica has left
	imports  uint64 // the number of the last Import
}

// Open reads the state and the placement of a replica, and draws its actor.
func Open(cfg Config) (_ *Applier, err error) {
	a := &Applier{
		cfg: cfg, space: cfg.Engine.Space(cfg.Group, 'a'), Views: newViews(),
		local: newWriteQueue(cfg.Rounds), remote: make(chan *remoteBatch), task: make(chan *task), stopped: make(chan struct{}),
	}
	if cfg.Durability == store.Memory {
		a.disk, a.space = a.space, cfg.Memory.Space(cfg.Group, 'a')
	}
	if a.state, err = load(a.space, cfg.LogBytes/cutsPerLog, graceOf(cfg)); err != nil {
		return nil, err
	}
	a.state.cache.Budget = cfg.Recent
	a.state.policy = cfg.Policy
	if err := a.loadMembers(); err != nil {
		return nil, err
	}
	if err := a.loadUnused(); err != nil {
		return nil, err
	}
	return a, a.drawActor()
}

// Run publishes the first view, starts each of the parts in a goroutine, and applies writes. It returns nil
// when ctx ends, and an error when the storage has failed. By then the parts have ended, and all views are
// closed.
func (a *Applier) Run(ctx context.Context, parts ...func(context.Context)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.log.open(a.cfg.LogBudget)
	defer a.log.close()
	a.publish()
	if a.Tracker.Emptied {
		a.cfg.Emptied(a.held.Load().sum())
	}
	if a.Tracker.Current().Serves() {
		a.cfg.Ready()
	}
	var running sync.WaitGroup
	running.Go(a.countKeys)
	for _, part := range parts {
		running.Go(func() { part(ctx) })
	}
	if a.disk != nil {
		running.Go(func() { a.noteHeld(ctx) })
	}
	err := a.apply(ctx)
	cancel()
	close(a.stopped)
	running.Wait()
	if a.disk != nil {
		_ = a.note(a.state.vector, a.state.closures) // the last note is kept if the engine has failed
	}
	if err == nil {
		_ = a.noteUnused(a.state.own) // otherwise the actor is closed like any other
	}
	a.Views.close()
	return err
}

// Stopped returns a channel that is closed when the applier takes no more work.
func (a *Applier) Stopped() <-chan struct{} { return a.stopped }

func (a *Applier) gate() logpb.Gate {
	if a.cfg.Gate == nil {
		return logpb.Gate_GATE_OPEN
	}
	return a.cfg.Gate()
}

// Flush waits for the commit in progress.
func (a *Applier) Flush() error { return a.run(func() error { return nil }) }

// Queued returns the bytes of the clients' writes that wait for the applier.
func (a *Applier) Queued() int64 { return a.local.Bytes() }

// viewAge is the longest time for which a view stays current. The engine keeps all data that was
// overwritten since its oldest view, in all groups. So an idle group publishes new views, too.
const viewAge = 10 * time.Second

// remoteBatch holds the writes that have arrived from a peer, in the order of the peer's log.
type remoteBatch struct {
	peer    string
	entries []codec.Entry

	// The applier sets these before it closes done.
	rest []codec.Entry // that did not fit into the commit
	err  error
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
func (a *Applier) run(do func() error) error {
	e := &task{do: do, done: make(chan error, 1)}
	select {
	case a.task <- e:
		return <-e.done // the applier answers each request that it has taken
	case <-a.stopped:
		return ErrStopped
	}
}

func (a *Applier) syncs() bool { return a.cfg.Durability == store.Fsync }

// group is the work of one commit, with the callers that wait for it.
type group struct {
	now     time.Time // for the stamps of the group's writes
	due     bool      // a deadline may have passed
	idle    bool
	applied int // entries
	local   int // entries of this replica's own
	swept   int // deleted rows of deadlines
	writes  []*Write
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

// apply is the loop of the applier. It gathers the queued writes, commits them, publishes the new
// view, and then answers the callers. It returns nil when ctx ends, and an error when the storage
// has failed.
func (a *Applier) apply(ctx context.Context) error {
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
		if g.applied > 0 {
			a.Commits.Note()
			a.Tracker.Progress.Note()
		}
		a.cfg.Committed(g.applied, g.local, time.Since(began))
		if g.local > 0 {
			a.expect(g.local, time.Since(began))
		}
		g.answer(nil)
		if err := a.state.sweepValues(); err != nil {
			return err
		}
	}
}

// next waits for the first work of a group, and runs tasks meanwhile. It returns no group when
// ctx ends, and an error when the storage has failed.
func (a *Applier) next(ctx context.Context, refresh <-chan time.Time, due *time.Timer) (*group, error) {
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
			a.awaitRound()
			return new(group), nil
		case b := <-a.fromPeers():
			return &group{batches: []*remoteBatch{b}}, nil
		}
	}
}

// fromPeers returns the queue of remote writes. It returns nil while a snapshot is merged and when
// the replica is about to leave, because no writes of peers are applied then.
func (a *Applier) fromPeers() <-chan *remoteBatch {
	if a.state.merging || a.state.closed {
		return nil
	}
	return a.remote
}

// gather puts all queued writes into one batch, and reports whether there is something to commit.
// Local writes come first: a stream sends everything before a local write in the log along with it,
// and the writes of peers are on their way to the other members already.
func (a *Applier) gather(g *group) (changed bool, err error) {
	g.now = a.Tracker.Clocks.Now()
	if g.due {
		if err := a.expire(g); err != nil {
			return false, err
		}
	}
	if err := a.gatherLocal(g); err != nil {
		return false, err
	}
	if err := a.gatherRemote(g); err != nil {
		return false, err
	}
	trimmed, err := a.trim(g)
	if err != nil || g.applied+g.swept == 0 && !trimmed {
		return false, err
	}
	return true, a.state.seal()
}

// gatherRemote applies queued batches of peers.
func (a *Applier) gatherRemote(g *group) error {
	for i := 0; ; i++ {
		if i == len(g.batches) && a.state.work() < batchWork {
			select {
			case b := <-a.fromPeers():
				g.batches = append(g.batches, b)
			default:
			}
		}
		if i == len(g.batches) {
			return nil
		}
		if err := a.applyRemote(g, g.batches[i]); err != nil {
			return err
		}
	}
}

func (a *Applier) publish() {
	a.Views.publish(newView(a.space.View(), a.state))
	a.cfg.Tap.Applied()
}

// Replicate applies the entries of a peer, in their order, and returns when they are committed. It skips
// entries that have arrived from other peers.
func (a *Applier) Replicate(peer string, entries []codec.Entry) error {
	for len(entries) > 0 {
		b := &remoteBatch{peer: peer, entries: entries, done: make(chan struct{})}
		select {
		case a.remote <- b:
		case <-a.stopped:
			return ErrStopped
		}
		<-b.done // the applier answers each batch that it has taken
		if b.err != nil {
			return b.err
		}
		entries = b.rest
	}
	return nil
}

// applyRemote applies the writes of a peer's batch, up to batchWork. It skips the writes that have
// already arrived from other peers.
func (a *Applier) applyRemote(g *group, b *remoteBatch) error {
	if !a.Tracker.Current().IsPeer(b.peer) {
		b.err = tracker.ErrStranger
		return nil
	}
	limit := a.state.work() + batchWork // the writes of clients must not slow a stream down
	for i := range b.entries {
		if a.state.work() >= limit {
			b.rest = b.entries[i:]
			break
		}
		e := &b.entries[i]
		have := a.state.vector.Get(e.Dot.Actor)
		if e.Dot.N <= have {
			continue
		}
		if e.Dot.N != have+1 {
			b.err = errGap{e.Dot, have}
			return nil
		}
		if end, closed := a.state.closures.End(e.Dot.Actor); closed && e.Dot.N > end {
			b.err = codec.Garbage("the write %s belongs to an actor that was closed at %d", e.Dot, end)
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
func (a *Applier) writeAgain(g *group, old *codec.Entry) error {
	if old.Delete || old.Count != nil || g.now.Sub(old.Stamp.Time()) < time.Second {
		return nil
	}
	e := &codec.Entry{Key: old.Key, Write: old.Write}
	e.Dot = a.nextDot()
	e.Stamp, e.Supersedes = a.state.clock.Next(g.now), []causal.Dot{old.Dot}
	e.Encode()
	return a.applyEntry(g, e)
}

func (a *Applier) applyEntry(g *group, e *codec.Entry) error {
	g.applied++
	return a.state.apply(e)
}
