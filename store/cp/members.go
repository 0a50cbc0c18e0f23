package cp

import "context"

// Join makes node a voter of the group. This replica must be the leader. The node first catches up
// without a vote, because a voter that lacks the log could cost the group its majority. If node is
// a voter already, nothing changes. After an interrupted call, another one continues where it
// ended.
//
// Join returns Unavailable if node has become at most a member without a vote, and Unknown if ctx
// ended when the change was in the log.
func (r *Replica) Join(ctx context.Context, node string) error {
	return r.opError(r.group.Join(ctx, node), "join")
}

// Remove removes node from the group. This replica must be the leader. If node is no member,
// nothing changes.
//
// Remove returns Invalid if node is the last member, or if the group would lose its quorum: of the
// voters that remain, no majority answers now. A leader that is to remove itself transfers its
// leadership first and returns NotLeader with the new leader, which can remove it.
func (r *Replica) Remove(ctx context.Context, node string) error {
	return r.opError(r.group.Remove(ctx, node), "remove")
}

// Demote takes node's vote away. Node remains a member and still receives the log. If node has no
// vote or is no member, nothing changes. The errors are those of Remove.
func (r *Replica) Demote(ctx context.Context, node string) error {
	return r.opError(r.group.Demote(ctx, node), "demote")
}

// Transfer transfers leadership to the voter to. If to is "", it chooses the voter with the most
// log entries applied, of those that answer. It returns when this replica sees that voter lead.
// Writes are refused meanwhile, and a refused write has changed nothing.
//
// Transfer returns Invalid if to is no other voter, and NotLeader if this replica does not lead. It
// returns Unavailable if the voter does not answer or has not won the election; leadership may
// still change.
func (r *Replica) Transfer(ctx context.Context, to string) error {
	return r.opError(r.group.Transfer(ctx, to), "transfer")
}

// Drain transfers leadership to another voter if this replica leads, so that the group need not
// wait for an election time-out when the node stops. If there is no other voter, it does nothing.
func (r *Replica) Drain(ctx context.Context) error {
	return r.opError(r.group.Drain(ctx), "drain")
}

// LeaderChanged returns a channel that is closed at the next change of the leader or of this
// replica's role. Call it before Status.
func (r *Replica) LeaderChanged() <-chan struct{} { return r.group.LeaderChanged() }

// Snapshot takes a snapshot of the state now. Raft then removes old entries from the log.
func (r *Replica) Snapshot(ctx context.Context) error {
	return r.opError(r.group.Snapshot(ctx), "snapshot")
}

// ServeCall answers another replica of the group. A replica that is not running,
// or is not a voter, answers with an error, never with a term.
func (r *Replica) ServeCall(ctx context.Context, from string, payload []byte) ([]byte, error) {
	if err := r.machine.Enter(); err != nil { // some calls write to the engine
		return nil, r.opError(err, "peer")
	}
	defer r.machine.Leave()
	answer, err := r.group.ServeCall(ctx, from, payload)
	return answer, r.opError(err, "peer")
}

// ServeAtOnce answers a request for the term of a running replica. It returns false for all other
// requests. These may have to wait, or are errors, and ServeCall answers them.
func (r *Replica) ServeAtOnce(_ string, payload []byte) (answer []byte, ok bool) {
	return r.group.ServeAtOnce(payload)
}
