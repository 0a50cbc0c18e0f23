package raftgroup

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// EnqueueTimeout limits how long Raft may take to accept an entry.
const EnqueueTimeout = 2 * time.Second

// Proposal is an entry that was passed to Raft.
type Proposal struct {
	// Applying is closed when the state machine next begins to apply entries. From then on the disks
	// are free for another proposal.
	Applying <-chan struct{}

	future raft.ApplyFuture
}

// Propose passes an entry to Raft and returns without waiting for its result. The spans in traced,
// which may be nil, get an event at each stage. The caller must pass each proposal to Result, in order.
func (g *Group) Propose(data []byte, traced *[]*tracing.Origin) Proposal {
	g.fsm.spans.Store(traced)
	return Proposal{Applying: g.fsm.applying.Next(), future: g.inst.raft.Load().ApplyLog(raft.Log{Data: data}, EnqueueTimeout)}
}

// Result waits until a majority has the entry on disk and this member has applied it, and returns the
// result of the state machine. After NotLeader and Overloaded the entry is not in the log. After
// Unknown it may be committed.
func (g *Group) Result(p Proposal) (any, error) {
	err := p.future.Error()
	g.noteProposal(err)
	if err == nil {
		err, _ = p.future.Response().(error)
	}
	if err != nil {
		return nil, raftError(g.inst.raft.Load(), err)
	}
	return p.future.Response(), nil
}

// EntryID returns the ID under which the transport reports an entry to the tap.
func EntryID(data []byte) tap.WriteID { return raftnet.EntryID(data) }

// Grown returns a channel that is closed when entries are next stored in this member's log.
func (g *Group) Grown() <-chan struct{} { return g.log.grown.Next() }

// noteProposal must be called with the result of each proposal. If a leader refuses proposals
// because of a transfer for longer than any transfer takes, its transfer flag is stuck, and it
// would refuse them forever (hashicorp/raft#696). This can happen if the leader steps down, or the
// other member disappears, during a transfer. Only a restart of Raft helps, so noteProposal ends
// the replica with ErrStuck.
func (g *Group) noteProposal(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		g.refusedSince.Store(0)
		return
	}
	now := int64(g.dog.ran()) + 1
	if g.refusedSince.CompareAndSwap(0, now) {
		wake.Notify(g.refused) // otherwise it might be long until the next proposal
		return
	}
	// A transfer waits for one election time-out until the member has caught up, then for one
	// request, and then for another election time-out until the member is elected.
	limit := 2*g.timers.electionTimeout() + raftnet.RequestTimeout
	if took := time.Duration(now - g.refusedSince.Load()); took > limit {
		g.inst.fail(fmt.Errorf("%w: the leader has been handing its seat over for %v", ErrStuck, took))
	}
}

// raftError converts an error of Raft. It is Unknown unless Raft has refused the entry before it
// was in the log.
func raftError(ra *raft.Raft, err error) *store.Error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return &store.Error{Code: store.Overloaded, Msg: "the log took nothing for " + EnqueueTimeout.String(), RetryAfter: EnqueueTimeout, Cause: err}
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return &store.Error{Code: store.NotLeader, Msg: "leadership is being handed over", Cause: err}
	}
	return &store.Error{Code: store.Unknown, Msg: "the leader lost its seat or its disk with the command in its log", Cause: err}
}
