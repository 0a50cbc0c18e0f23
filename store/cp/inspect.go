package cp

import (
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// Inspect returns the replica's role, term and vote, and the last entries of its log, for display. It asks no other
// node and does not wait. It returns Unavailable unless the replica runs.
func (r *Replica) Inspect() (inside.Replica, error) {
	if err := r.machine.Enter(); err != nil {
		return inside.Replica{}, r.opError(err, "inspect")
	}
	defer r.machine.Leave()
	s, started := r.group.Status()
	if !started {
		return inside.Replica{}, r.opError(&store.Error{Code: store.Unavailable, Msg: "the replica is starting"}, "inspect")
	}
	tail, commit, err := r.group.Tail(inside.MaxEntries)
	if err != nil {
		return inside.Replica{}, r.opError(err, "inspect")
	}
	out := inside.Replica{
		Node: r.cfg.Node, Mode: store.CP.String(), Role: s.Role, PreVote: r.group.AwaitsPreVotes(s),
		Term: s.Term, VotedFor: r.group.VotedFor(s.Term), Commit: commit,
	}
	for _, e := range tail {
		shown := describeEntry(e)
		shown.Index, shown.Term, shown.Committed = e.Index, e.Term, e.Index <= commit
		out.Log = append(out.Log, shown)
	}
	return out, nil
}

// describeEntry describes the first command of an entry that has a key, or else its first command.
// Commands that change nothing do not count.
func describeEntry(e raftgroup.TailEntry) inside.Entry {
	var batch logpb.Batch
	switch {
	case e.Members:
		return inside.Entry{Op: "members"}
	case e.Proposed && logcodec.ParseBatch(e.Data, &batch) != nil:
		return inside.Entry{Op: "unreadable"}
	}
	commands := slices.DeleteFunc(batch.Commands, func(c *logpb.Command) bool { return c.Op == logpb.Command_OP_OPEN_TERM })
	if len(commands) == 0 {
		return inside.Entry{Op: "no-op"}
	}
	c := commands[max(0, slices.IndexFunc(commands, func(c *logpb.Command) bool { return c.Key != "" }))]
	return inside.Entry{Op: opName(c), Key: inside.Shorten(c.Key), Value: inside.Shorten(c.Value), More: len(commands) - 1}
}

func opName(c *logpb.Command) string {
	switch conditional := c.Condition != logpb.Command_CONDITION_ALWAYS; {
	case conditional && c.Op == logpb.Command_OP_PUT:
		return "cas"
	case conditional && c.Op == logpb.Command_OP_DELETE:
		return "delete if"
	}
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(c.Op.String(), "OP_"), "_", " "))
}
