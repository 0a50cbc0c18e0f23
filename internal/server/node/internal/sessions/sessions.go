// Package sessions keeps causal sessions correct across groups, and keeps them small (ADR 0013).
//
// A write carries the dependencies of its session on other groups. The [Service] proves that each of them
// is real (prove.go, sign.go, vouch.go), drops those that all members hold (prune.go, formers.go), and moves the
// excess into the catalog's floor, for which a short mark stands (floor.go, marks.go). It also finds out which writes of
// a session cannot be reached, or were lost in the floor (losses.go). For all of that it asks other nodes what their replicas hold (survey.go).
package sessions

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

const (
	// compactSettleWait is how long a compaction waits for groups to tell what is settled.
	compactSettleWait = 50 * time.Millisecond
	// compactSettleRate is how many groups compactions may ask that in a second, and at once. A cp group
	// syncs the disks of all members for it, so beyond this rate the floor is cheaper.
	compactSettleRate = 256
	// checkWait limits the check of a session.
	checkWait = 500 * time.Millisecond
	// maxSmallCluster is the number of nodes up to which each one tracks the floor on its own. That keeps
	// dependencies shortest, but the number of calls grows with the square of the cluster's size.
	maxSmallCluster = 25
)

// Config configures a Service.
type Config struct {
	Node     string
	Catalog  *catalog.Catalog
	Replicas *replicas.Host
	Topology *topology.View
	Members  *membership.Members
	Pool     *rpc.Pool
	Clock    func() time.Time
	Logger   *slog.Logger
	// Distant reports whether another node is far away.
	Distant func(node string) bool
}

// Service proves, stores and drops the dependencies of sessions on one node. It is safe for concurrent
// use.
type Service struct {
	cfg           Config
	deps          *tracker
	formers       formerMembers
	floors        floors
	jobs          jobs
	spills        batcher[token.Mark]    // of writes to the floor
	announcements batcher[token.Entries] // of these writes to the catalog's followers
	settleAsked   *rate.Limiter          // by compactions
	crowded       chan struct{}          // tells dropSettled that a group has little room
	untidy        chan struct{}          // tells tidy the same
	// settling is the revision of the floor that dropSettled has looked at last. Later records are not
	// merged into earlier ones, so that old marks end even while new records arrive.
	settling atomic.Uint64
	// spillFailed is when a write to the floor has failed last, or nil if the last one has succeeded.
	spillFailed atomic.Pointer[time.Time]

	mu    sync.Mutex
	peers map[string]*peerState
}

var _ rpc.Sessions = (*Service)(nil)

// New returns a service. It asks other nodes only while Run is running.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, deps: &tracker{known: make(map[uint64]bool)}, peers: make(map[string]*peerState),
		settleAsked: rate.NewLimiter(compactSettleRate, compactSettleRate), crowded: make(chan struct{}, 1), untidy: make(chan struct{}, 1),
	}
	s.spills.jobs, s.spills.do = &s.jobs, s.writeFloor
	s.announcements.jobs, s.announcements.do = &s.jobs, s.announce
	s.floors.fetches.jobs, s.floors.fetches.do = &s.jobs, s.fetchFloor
	s.floors.wanted = make(chan struct{})
	s.floors.stable.Store(new(catalog.Floor))
	return s
}

// Run drops settled dependencies and compacts the floor until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	defer stage.Start(ctx, nil, s.dropSettled, s.tidy, s.stabilize, s.createKey).Stop()
	return s.jobs.run(ctx)
}

func (s *Service) isLarge() bool { return len(s.cfg.Catalog.Topology().Nodes) > maxSmallCluster }

// Compact returns the part of seen that a session need not keep, if it adds the mark and the receipts. It drops
// only entries that a member holds, and those of deleted keyspaces. The session must learn of the others.
func (s *Service) Compact(ctx context.Context, seen token.Deps) (drop, add token.Deps) {
	slow := s.slowNodes()
	floor := s.cfg.Catalog.Floor() // before the survey, so that the receipts are older than any later loss
	v := s.locate(ctx, seen.Entries, locateWait)
	s.ask(ctx, v, slow, (*finding).isHeld)
	held := v.where(func(f *finding) bool { return f.isHeld() && f.durability == store.Fsync })
	volatile := v.where((*finding).isHeld).Beyond(held) // never settles for a session
	_, settled := s.deps.progress()
	rest := held.Beyond(settled)
	drop.Receipts = maps.Clone(seen.Receipts)
	maps.DeleteFunc(drop.Receipts, func(id, _ uint64) bool { return !s.isDeleted(store.GroupID{Keyspace: id}) })
	if !floor.Needs(seen.Mark) {
		drop.Mark = seen.Mark
		if !rest.Size().IsSmall() && len(slow) == 0 && s.settleAsked.AllowN(time.Now(), rest.Size().Groups) {
			limited, cancel := context.WithTimeout(ctx, compactSettleWait)
			rest = rest.Beyond(s.findSettled(limited, rest, rest, 0))
			cancel()
		}
	}
	drop.Entries = v.deleted.Join(held.Beyond(rest))
	if rest = rest.Join(volatile); rest.Size().IsSmall() {
		return drop, add
	}
	spilled, mark, _ := s.spill(ctx, rest, spillWait) // the session keeps what could not be spilled
	drop.Entries = drop.Entries.Join(spilled)
	return drop, token.Deps{Mark: mark, Receipts: receiptsFor(volatile.Within(spilled), floor)}
}

// Missing returns the groups for which this node reaches no replica that holds the entry in seen. The
// catalog's group is missing if the mark is, or anything in the floor that it stands for. If a keyspace has lost
// writes since the session's receipt, all its groups are lost, and so is the catalog's.
func (s *Service) Missing(ctx context.Context, seen token.Deps) (missing []*kvpb.MissingWrites) {
	ctx, cancel := context.WithTimeout(ctx, checkWait)
	defer cancel()
	floor := s.cfg.Catalog.Floor()
	var ofFloor *kvpb.MissingWrites
	var asked sync.WaitGroup
	if floor.Needs(seen.Mark) {
		asked.Go(func() { ofFloor = s.missingOfFloor(ctx, floor, seen) })
	}
	entries := seen.Entries
	if !floor.Reached(seen.Mark) {
		entries = entries.Join(seen.Mark.Entries())
	}
	v := s.locate(ctx, entries, locateWait)
	s.ask(ctx, v, nil, (*finding).isHeld)
	asked.Wait()
	for group := range entries.Groups() {
		f := v.groups[group]
		if f == nil || f.isHeld() {
			continue
		}
		m := &kvpb.MissingWrites{
			KeyspaceId: group.Keyspace, Shard: group.Shard, Held: f.held.Of(group), Lost: f.isLost(group), Nodes: f.unreachable(),
		}
		if group == contract.CatalogGroup {
			ofFloor = cmp.Or(ofFloor, m)
		} else {
			missing = append(missing, m)
		}
	}
	lost, receipts := s.lostByReceipts(seen, v, missing)
	if ofFloor != nil {
		held, _ := token.DepsOf(contract.CatalogGroup, ofFloor.GetHeld()) // it was encoded just now
		ofFloor.Held = token.Deps{Mark: held.Mark, Receipts: receipts}.Of(contract.CatalogGroup)
		missing = slices.Insert(missing, 0, ofFloor)
	}
	return append(missing, lost...)
}

// missingOfFloor returns nil if reachable replicas hold everything in the floor that the session waits for. Without
// a receipt, it does not wait for lost writes. With one, the floor counts their loss now, if it can.
func (s *Service) missingOfFloor(ctx context.Context, floor *catalog.Floor, seen token.Deps) *kvpb.MissingWrites {
	v := s.locate(ctx, floor.Deps.Entries, locateWait)
	s.ask(ctx, v, nil, (*finding).isHeld)
	if len(seen.Receipts) > 0 && s.reviseFloor(ctx, floor, v) {
		s.cfg.Catalog.Sync(ctx)
	}
	now := s.cfg.Catalog.Floor().Deps.Entries
	var missing *kvpb.MissingWrites
	for group, f := range v.groups {
		_, receipt := seen.Receipts[group.Keyspace]
		skipped := !receipt || f.lacking.Within(now).Empty()
		// Entries without fsync never settle. If no member answers, giving up the mark would not help with the group.
		silent := f.durability != store.Fsync && len(f.answered) == 0
		if f.isHeld() || f.isLost(group) && skipped || silent {
			continue
		}
		nodes := slices.Concat(missing.GetNodes(), f.unreachable())
		slices.Sort(nodes)
		missing = &kvpb.MissingWrites{KeyspaceId: contract.CatalogKeyspace, Nodes: slices.Compact(nodes)}
	}
	return missing
}

var errStopping = &store.Error{Code: store.Unavailable, Msg: "this node is stopping"}

// jobs runs goroutines that may outlive the request that starts them, but not the node. They act for the
// node, and not for a user.
type jobs struct {
	mu      sync.Mutex
	ctx     context.Context // nil unless run is running
	running sync.WaitGroup
}

// run accepts jobs until ctx ends, and then waits for them.
func (j *jobs) run(ctx context.Context) error {
	j.mu.Lock()
	j.ctx = ctx
	j.mu.Unlock()
	<-ctx.Done()
	j.mu.Lock()
	j.ctx = nil
	j.mu.Unlock()
	j.running.Wait()
	return nil
}

// start starts a job. It returns false if the node is not running.
func (j *jobs) start(job func(context.Context)) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	ctx := j.ctx
	if ctx != nil {
		j.running.Go(func() { job(ctx) })
	}
	return ctx != nil
}

// batcher serves concurrent requests with one call of do at a time, for the join of their dependencies.
type batcher[R any] struct {
	jobs *jobs
	do   func(context.Context, token.Entries) (R, error)

	mu      sync.Mutex
	busy    bool
	wanted  []token.Entries
	waiters []func(R, error)
}

// add adds d to the next call, and passes its result to done, which must not block.
func (b *batcher[R]) add(d token.Entries, done func(R, error)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.busy && !b.jobs.start(b.serve) {
		done(*new(R), errStopping)
		return
	}
	b.busy = true
	b.wanted, b.waiters = append(b.wanted, d), append(b.waiters, done)
}

// serve makes calls until nobody waits.
func (b *batcher[R]) serve(ctx context.Context) {
	for {
		b.mu.Lock()
		wanted, waiters := b.wanted, b.waiters
		b.wanted, b.waiters, b.busy = nil, nil, len(waiters) > 0
		b.mu.Unlock()
		if len(waiters) == 0 {
			return
		}
		result, err := b.do(ctx, token.JoinAll(wanted))
		for _, done := range waiters {
			done(result, err)
		}
	}
}
