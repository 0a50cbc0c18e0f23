package cp

import (
	"context"

	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// Gate returns which writes the group accepts, and a channel that is closed when that changes.
func (r *Replica) Gate() (gate logpb.Gate, changed <-chan struct{}) {
	changed = r.machine.GateChanged()
	if v := r.machine.Current(); v != nil {
		gate = v.Gate
	}
	return gate, changed
}

// SetGate replicates the gate that the catalog has at a revision, unless the group has that of a later one. This
// replica must be the leader. When SetGate returns, it has applied all writes that have passed an earlier gate.
func (r *Replica) SetGate(ctx context.Context, gate logpb.Gate, revision uint64) error {
	_, err := r.submit(ctx, &logpb.Command{Op: logpb.Command_OP_SET_GATE, Gate: gate, ExpectRevision: revision})
	return r.opError(err, "alter")
}

// HeldLeases returns the number of leases that a migration cannot copy: those with keys, except plain TTLs.
func (r *Replica) HeldLeases() uint64 { return r.machine.HeldLeases() }

// Export calls read with the latest view. With convert, its keys have no revisions.
func (r *Replica) Export(convert bool, read func(keycopy.View) error) error {
	return r.opError(r.machine.Export(convert, read), "export")
}

// Import replaces the state of keys, and returns an entry that includes the change. This replica must be the leader.
func (r *Replica) Import(ctx context.Context, batch *logpb.Import) (store.Entry, error) {
	answer, err := r.submit(ctx, &logpb.Command{Op: logpb.Command_OP_IMPORT, Import: batch})
	return kvstate.EntryOf(answer.GetEpoch(), answer.GetRevision()), r.opError(err, "import")
}

// submit replicates a command that belongs to no client.
func (r *Replica) submit(ctx context.Context, c *logpb.Command) (*logpb.Answer, error) {
	if err := r.group.CheckLeader(ctx); err != nil {
		return nil, err
	}
	answer, err := r.proposer.submit(ctx, c)
	if err == nil && answer.Code != "" {
		err = &store.Error{Code: store.Code(answer.Code), Msg: answer.Msg}
	}
	return answer, err
}
