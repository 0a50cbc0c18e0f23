package raftgroup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// instance is the life cycle of one member's Raft, which starts once and ends once. All parts of the
// member share it.
type instance struct {
	group store.GroupID
	node  string

	raft     atomic.Pointer[raft.Raft] // nil until Run has started it
	starting atomic.Bool               // Raft has been given the log
	running  chan struct{}             // closed when raft is set
	broken   chan error                // the first error that makes the member untrustworthy
	down     chan struct{}             // closed when the member is ending
	changed  wake.Broadcast            // leader or role changed
	futures  futures
	progress stall.Progress

	onTransfer func(store.GroupID) // Events.Transfer; may be nil

	// The terms in which the member last became a candidate, and was last told to campaign.
	candidateIn, transferIn atomic.Uint64
	// ledAt is when the member last began or ceased to lead, or nil.
	ledAt atomic.Pointer[time.Time]
}

func newInstance(group store.GroupID, node string) *instance {
	return &instance{group: group, node: node, running: make(chan struct{}), broken: make(chan error, 1), down: make(chan struct{})}
}

// Stopping returns the error for a request to a member that is ending. The request has changed nothing.
func Stopping(group store.GroupID, node string) *store.Error {
	return &store.Error{Code: store.Unavailable, Group: group, Node: node, Msg: "the replica is stopping"}
}

func (in *instance) stopping() *store.Error { return Stopping(in.group, in.node) }

// reportTransfer calls Events.Transfer. It must precede the step that makes Raft forget its leader.
func (in *instance) reportTransfer() {
	if in.onTransfer != nil {
		in.onTransfer(in.group)
	}
}

// leads reports whether Raft runs and is the leader.
func (in *instance) leads() bool {
	ra := in.raft.Load()
	return ra != nil && ra.State() == raft.Leader
}

// fail ends the replica because of an error after which it cannot be trusted. Only the first error
// counts.
func (in *instance) fail(err error) {
	select {
	case in.broken <- err:
	default:
	}
}

func (in *instance) ending() bool { return wake.Closed(in.down) }

// awaitRaft waits until Raft runs, and returns it.
func (in *instance) awaitRaft(ctx context.Context) (*raft.Raft, error) {
	if in.ending() {
		return nil, in.stopping()
	}
	if wake.Closed(in.running) { // only otherwise is ctx worth its timer
		return in.raft.Load(), nil
	}
	select {
	case <-in.down:
		return nil, in.stopping()
	case <-in.running:
		return in.raft.Load(), nil
	case <-ctx.Done():
		return nil, contract.Expired(ctx, "the replica to start")
	}
}

// leading returns Raft if this replica leads, and otherwise the error NotLeader.
func (in *instance) leading(ctx context.Context) (*raft.Raft, error) {
	ra, err := in.awaitRaft(ctx)
	if err != nil {
		return nil, err
	}
	if ra.State() != raft.Leader {
		return nil, &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	return ra, nil
}

func (in *instance) corrupt(msg string, cause error) *store.Error {
	return &store.Error{Code: store.Corrupt, Group: in.group, Msg: msg, Cause: cause, Try: engine.DamageAdvice}
}

// whileLeading calls do each time this replica becomes leader, and cancels its context when the
// replica stops leading. It returns when ctx ends.
func (in *instance) whileLeading(ctx context.Context, do func(context.Context)) {
	for ctx.Err() == nil {
		in.awaitRole(ctx, true)
		if ctx.Err() != nil {
			return
		}
		leading, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { do(leading) })
		in.awaitRole(ctx, false)
		end()
		running.Wait()
	}
}

// awaitRole waits until this replica leads, or does not, or until ctx ends.
func (in *instance) awaitRole(ctx context.Context, leads bool) {
	for {
		changed := in.changed.Next()
		if in.leads() == leads {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// awaitChange waits until done returns true, which it checks at each change of the leader or the role. It gives up
// after limit, or when ctx or the replica ends.
func (in *instance) awaitChange(ctx context.Context, limit time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for changed := in.changed.Next(); !done(); changed = in.changed.Next() {
		select {
		case <-changed:
		case <-in.down:
			return
		case <-ctx.Done():
			return
		}
	}
}

// endOrAbandon calls end, which stops what Run has started, and returns err together with the error
// of end. If the disk does not answer, end may hang. endOrAbandon then returns without it: after
// drainTimeout if err is ErrStuck, or as soon as the watchdog reports ErrStuck.
func (in *instance) endOrAbandon(err error, end func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- end() }()
	var limit <-chan time.Time
	if errors.Is(err, ErrStuck) {
		limit = time.After(drainTimeout)
	}
	for {
		select {
		case late := <-ended:
			return errors.Join(err, late)
		case late := <-in.broken:
			err = errors.Join(err, late)
			if errors.Is(late, ErrStuck) {
				return err
			}
		case <-limit:
			return err
		}
	}
}

func roleOf(ra *raft.Raft) string {
	switch ra.State() {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Follower:
		return "follower"
	}
	return "stopped"
}

func leaderOf(ra *raft.Raft) string {
	_, id := ra.LeaderWithID()
	return string(id)
}
