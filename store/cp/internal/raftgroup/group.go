package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// Config opens this node's member of a group. All fields but Bootstrap, Tap, DiskLatency, Pace and
// the functions of Events must be set. A member that is not run needs no Mux and no Peers.
type Config struct {
	Node        string
	Group       store.GroupID
	Bootstrap   []string // the first members; ignored once there is a log
	Engine      *engine.Engine
	OpenLog     raftlog.Factory
	Mux         *Mux
	Peers       Peers
	Machine     StateMachine
	Lineage     raftnet.Lineage
	Timing      Timing
	Compaction  Compaction
	Events      Events
	Tap         tap.Port
	DiskLatency func() time.Duration // measures the disk at start in place of a few small writes
	// Cut is called when the log has lost the entries below an index, which are all applied, and at the
	// start. The removal is committed to the log's store. Cut may be nil, and must not block.
	Cut  func(below uint64)
	Pace func(ctx context.Context, bytes int) // see cp.Config
}

// Timing has Raft's time-outs for nodes that are close to each other: see cp.Timing.
type Timing struct {
	Heartbeat, Election, Lease, Commit time.Duration
	Fixed                              bool // long round trips do not extend them
}

// Compaction determines when snapshots are taken and how much of the log is kept: see cp.Compaction.
type Compaction struct {
	Threshold, Trailing, Bytes uint64
	Interval                   time.Duration
}

// Events are functions that a member calls when something has happened: see cp.Events.
type Events struct {
	Leader       func(group store.GroupID, leader string, term uint64)
	Transfer     func(group store.GroupID)
	SlowDisk     func(group store.GroupID, measured, heartbeat time.Duration)
	SnapshotLoop func(group store.GroupID, member string, count int)
	Logger       hclog.Logger
}

// Service is the work of the log's user. Run starts and stops it in step with Raft.
type Service struct {
	// Propose is the only caller of Group.Propose. It must return once Done is closed and none of its
	// entries is in flight, because Raft may not answer after its shutdown.
	Propose func()
	// Tasks run until the member ends, and LeaderTasks each time and as long as it leads.
	Tasks, LeaderTasks []func(context.Context)
	// Release is called when nothing is applied any more, also if Raft has not started.
	Release func()

	// OpenTerm asks Propose for an entry, which need not change anything. It must not block.
	OpenTerm func()
	// Ready reports whether the service serves reads. A change is reported through Events.Leader.
	Ready func() bool
	// Bootstrapped is called when this member has written the first entry of a new group.
	Bootstrapped func() error
	// Superseded is called with the lineages that another member has passed to Supersede.
	Superseded func(lineages []uint64) error
}

// Mux is what the groups of a node share: their connections and heartbeats, the rounds in which they
// propose, and the clock of their watchdogs.
type Mux struct {
	running runningRounds
	net     *raftnet.Mux
	rounds  groupcommit.Rounds
	dogs    watchdogs

	overlapping atomic.Int32 // read-index rounds of all groups that run in the background
	// stalled is set when a leader on this node steps down because its entries do not get through. The node then
	// tests its links with a large request before it takes over a group.
	stalled atomic.Bool
}

// NewMux returns the mux of a node. The groups can communicate only while Run runs.
func NewMux(ep *link.Endpoint) *Mux { return &Mux{net: raftnet.NewMux(ep)} }

// Run passes incoming connections to their groups, and sends shared heartbeats, until ctx ends.
func (m *Mux) Run(ctx context.Context) error { return m.net.Run(ctx) }

// RoundTrip returns the typical round trip to another node, or 0 while it is unknown.
func (m *Mux) RoundTrip(node string) time.Duration { return m.net.RoundTrip(node) }

// Distant reports whether another node is far away. Unlike its round trip, that does not depend on the load.
func (m *Mux) Distant(node string) bool { return m.net.Distant(node) }

// Rounds returns the rounds in which the groups of the node propose small entries together, or nil if
// the member has no Mux.
func (g *Group) Rounds() *groupcommit.Rounds {
	if g.cfg.Mux == nil {
		return nil
	}
	return &g.cfg.Mux.rounds
}

// Group is this node's member of one Raft group. It is safe for concurrent use. Methods with a
// context wait until Run has started Raft, and return Unavailable once the member is ending.
type Group struct {
	cfg     Config
	service Service // set before inst.running is closed
	inst    *instance
	dog     *watchdog
	log     *storage
	fsm     *fsm
	timers  *timers
	calls   *caller
	rounds  *rounds

	refused      chan struct{} // has room for one; filled when a transfer has caused a proposal to be refused
	refusedSince atomic.Int64  // the time on the watchdog's clock when this first happened; 0 if the last proposal was not refused

	redirectTo atomic.Pointer[string] // the successor during a transfer
	takeover   atomic.Pointer[takeover]
}

// Open opens the member's log and snapshots and verifies them. It restores the state machine from a
// snapshot if the log does not reach back to it. The caller must call either Run or Close.
func Open(cfg Config) (g *Group, err error) {
	inst := newInstance(cfg.Group, cfg.Node)
	inst.onTransfer = cfg.Events.Transfer
	g = &Group{cfg: cfg, inst: inst, refused: make(chan struct{}, 1)}
	g.dog = &watchdog{fail: inst.fail, progress: cfg.Engine.Progress}
	g.log = &storage{inst: inst, dog: g.dog, machine: cfg.Machine, cut: cfg.Cut, tap: cfg.Tap, retention: newRetention(cfg)}
	g.fsm = &fsm{machine: cfg.Machine, inst: inst, dog: g.dog, log: g.log, engine: cfg.Engine}
	g.timers = &timers{timing: cfg.Timing, inst: inst, log: g.log, mux: cfg.Mux, logger: cfg.Events.Logger}
	g.calls = &caller{peers: cfg.Peers, lineage: cfg.Lineage}
	g.rounds = &rounds{inst: inst, machine: cfg.Machine, calls: g.calls, timers: g.timers, tap: cfg.Tap, requests: make(chan *indexRequest)}
	completed := func(meta *raft.SnapshotMeta) {
		g.log.confs.snapshot(meta)
		g.log.retention.review()
	}
	if g.log.snaps, err = raftlog.OpenSnapshots(cfg.Engine, cfg.Group, completed, inst.fail); err != nil {
		return nil, err
	}
	if g.log.Log, g.log.file, err = cfg.OpenLog(cfg.Engine, cfg.Group); err != nil {
		return nil, err
	}
	g.log.async, _ = g.log.Log.(raftlog.Async)
	if err := g.log.recover(); err != nil {
		return nil, errors.Join(openError(cfg.Group, err), g.Close())
	}
	g.log.loadVote()
	cut, _ := cfg.Machine.Applied()                // if the log is empty, all applied entries have left it
	if first, _ := g.log.FirstIndex(); first > 0 { // recover has read it without an error
		cut = first - 1
	}
	g.log.reportCut(cut)
	return g, nil
}

// openError adds the group to an error. The text of a typed error still begins with its code, which
// is how kvctl reads it from a node's log.
func openError(group store.GroupID, err error) error {
	if typed, ok := errors.AsType[*store.Error](err); ok {
		named := *typed
		named.Msg = fmt.Sprintf("group %v: %s", group, typed.Msg)
		return &named
	}
	return fmt.Errorf("cp: open %v: %w", group, err)
}

// Close closes a member that is not run.
func (g *Group) Close() error { return g.log.file.Close() }

// Run runs Raft and the service until ctx ends, and then returns nil, or until the member can no
// longer be trusted, and then returns the reason. It closes the member.
func (g *Group) Run(ctx context.Context, service Service) error {
	// Requests in flight when ctx ends are still completed, so the parts of the member have a
	// context of their own.
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	g.service = service
	ra, err := g.start(life)
	if err != nil {
		close(g.inst.down)
		service.Release()
		return errors.Join(err, g.Close())
	}
	defer g.cfg.Mux.dogs.keep(g.dog)() // until Run returns, because what it waits for at the end may hang, too
	observations, unobserve := g.inst.observe(ra)
	g.timers.ledTerm.Store(ra.CurrentTerm())
	g.inst.raft.Store(ra)
	close(g.inst.running)
	defer g.cfg.Mux.running.add(g.rounds)()

	var tasks sync.WaitGroup
	drained := make(chan struct{})
	go func() { defer close(drained); service.Propose() }()
	tasks.Go(func() { g.watchLeadership(life, ra, observations) })
	for _, task := range slices.Concat([]func(context.Context){g.rounds.run, g.checkDisk, g.campaignEarly, g.compact}, service.Tasks) {
		tasks.Go(func() { task(life) })
	}
	for _, task := range service.LeaderTasks {
		tasks.Go(func() { g.inst.whileLeading(life, task) })
	}

	select {
	case <-ctx.Done():
	case err = <-g.inst.broken:
	case <-g.cfg.Engine.Failed():
		err = g.cfg.Engine.Err()
	}
	close(g.inst.down)
	g.awaitDrained(ra, drained)
	if err == nil {
		g.handOver(life, ra)
	}
	cancel()
	unobserve()
	return g.inst.endOrAbandon(err, func() error {
		tasks.Wait()
		g.inst.futures.close(g.timers.beatEvery())
		err := errors.Join(g.timers.net.Close(), ra.Shutdown().Error())
		service.Release()
		return errors.Join(err, g.Close())
	})
}

// drainTimeout limits the wait for the entries in flight when the member ends. A leader without
// connections gets a result within its lease; the limit is for a disk that hangs.
const drainTimeout = 5 * time.Second

// awaitDrained waits for the results of the entries in flight, which Raft may never deliver after its shutdown.
// The timers have stopped and Raft's own lease is long, so awaitDrained makes a leader without a majority step down.
func (g *Group) awaitDrained(ra *raft.Raft, drained <-chan struct{}) {
	for limit := time.After(drainTimeout); ; {
		select {
		case <-drained:
			return
		case <-limit:
			return
		case <-time.After(g.timers.beatEvery()):
			if g.timers.LostMajority() {
				g.timers.stepDown(ra)
			}
		}
	}
}

// start opens the transport, which works until life ends, and starts Raft.
func (g *Group) start(life context.Context) (*raft.Raft, error) {
	in := newInbox(g.inst, g.log, g.cfg.Engine, life.Done())
	trans, err := g.cfg.Mux.net.Open(life, raftnet.Config{
		Node: g.cfg.Node, Group: g.cfg.Group, Beat: g.timers.beatEvery(), Lease: g.cfg.Timing.Lease,
		Lineage: g.cfg.Lineage, Member: g.timers, Log: g.log,
		Tap: g.cfg.Tap, Rounds: g.Rounds(), Requests: in.requests, SnapshotLoop: g.cfg.Events.SnapshotLoop,
		Progress: &g.inst.progress,
		Process:  withPace(life, g.cfg.Pace, g.timers.holdPreVotes(life, in.process)),
	})
	if err != nil {
		return nil, err
	}
	g.timers.net, g.timers.inbox, g.log.retention.net = trans, in, trans
	ra, err := g.startRaft(raftnet.Planted(trans))
	if err != nil {
		return nil, errors.Join(err, trans.Close())
	}
	return ra, nil
}

// newRaft gives hashicorp/raft its state machine, storage and network, and starts it.
func (g *Group) newRaft(network raft.Transport) (*raft.Raft, error) {
	var (
		machine   raft.FSM           = g.fsm
		entries   raft.LogStore      = outlinedLog{g.log}
		votes     raft.StableStore   = g.log
		snapshots raft.SnapshotStore = snapshotStore{g.log.snaps, g.log}
	)
	return raft.NewRaft(g.raftConfig(), machine, entries, votes, snapshots, network)
}

func (g *Group) raftConfig() *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(g.cfg.Node)
	conf.HeartbeatTimeout = g.cfg.Timing.Heartbeat
	conf.ElectionTimeout = g.cfg.Timing.Election
	conf.LeaderLeaseTimeout = g.cfg.Timing.Lease
	conf.CommitTimeout = g.cfg.Timing.Commit
	conf.TrailingLogs = g.cfg.Compaction.Trailing
	conf.SnapshotThreshold = g.cfg.Compaction.Threshold
	conf.SnapshotInterval = g.cfg.Compaction.Interval
	conf.NoSnapshotRestoreOnStart = true
	conf.NoLegacyTelemetry = true
	conf.ShutdownOnRemove = false // Run would not notice
	conf.Logger = g.cfg.Events.Logger
	return conf
}

// startRaft writes the first entry if the group is new, and starts Raft.
func (g *Group) startRaft(trans raft.Transport) (*raft.Raft, error) {
	if err := g.log.bootstrap(g.cfg.Bootstrap, g.service.Bootstrapped); err != nil {
		return nil, err
	}
	// NewRaft panics if the log fails. It gets a goroutine of its own, which the log ends instead.
	var ra *raft.Raft
	var err error
	done := make(chan struct{})
	g.inst.starting.Store(true)
	go func() {
		defer close(done)
		ra, err = g.newRaft(trans)
	}()
	if <-done; ra == nil && err == nil {
		err = <-g.inst.broken
	}
	if err != nil {
		return nil, fmt.Errorf("cp: start %v: %w", g.cfg.Group, err)
	}
	return ra, nil
}

// Fail ends the member because of an error after which it cannot be trusted. Run returns the first
// such error.
func (g *Group) Fail(err error) { g.inst.fail(err) }

// Done returns a channel that is closed when the member is ending. It then accepts nothing new.
func (g *Group) Done() <-chan struct{} { return g.inst.down }

// AwaitStart waits until Raft runs.
func (g *Group) AwaitStart(ctx context.Context) error {
	_, err := g.inst.awaitRaft(ctx)
	return err
}

// Term returns the current term. Raft must have started.
func (g *Group) Term() uint64 { return g.inst.raft.Load().CurrentTerm() }

// Role returns "leader", "candidate", "follower" or "stopped". Raft must have started.
func (g *Group) Role() string { return roleOf(g.inst.raft.Load()) }

// Status returns the role, the leader, the term and the members, and whether Raft has started.
func (g *Group) Status() (s contract.Status, started bool) {
	ra := g.inst.raft.Load()
	if ra == nil {
		return contract.Status{Role: "starting", Members: g.cfg.Bootstrap}, false
	}
	s.Role, s.Leader, s.Term = roleOf(ra), leaderOf(ra), ra.CurrentTerm()
	for _, server := range ra.GetConfiguration().Configuration().Servers {
		s.Members = append(s.Members, string(server.ID))
		if server.Suffrage != raft.Voter {
			s.NonVoters = append(s.NonVoters, string(server.ID))
		}
	}
	slices.Sort(s.Members)
	slices.Sort(s.NonVoters)
	return s, true
}

// Figures contains what a member has done since it was opened, and how far its log is.
type Figures struct {
	Rounds, Reads, Failed uint64        // read-index rounds, reads that waited for one, and rounds that failed
	Last, Commit          uint64        // indexes in the log
	Heard                 time.Duration // time since a follower last heard from its leader
	Followed              bool          // Heard is known
	Leads                 bool          // the member is the leader
}

// Figures returns the member's current figures. It is cheap and never blocks.
func (g *Group) Figures() Figures {
	f := Figures{Rounds: g.rounds.count.Load(), Reads: g.rounds.reads.Load(), Failed: g.rounds.failed.Load()}
	if ra := g.inst.raft.Load(); ra != nil {
		f.Last, f.Commit = ra.LastIndex(), ra.CommitIndex()
		f.Leads = ra.State() == raft.Leader
		if at := g.inst.lastContact(ra); !f.Leads && !at.IsZero() {
			f.Heard, f.Followed = min(time.Since(at), g.timers.leaderSilence()), true
		}
	}
	return f
}

// Internals is only for the tests of package cp, which provoke states that the API prevents.
type Internals struct {
	Raft               *raft.Raft
	Log                raftlog.Log
	ConfigurationIndex uint64 // of the latest configuration in the log
	TermQuestions      uint64 // how often this member has asked voters for their terms
}

// Internals returns the internals of a running member.
func (g *Group) Internals() Internals {
	return Internals{g.inst.raft.Load(), g.log, g.log.confs.latest().index, g.calls.roundNumber.Load()}
}
