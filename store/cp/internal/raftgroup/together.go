package raftgroup

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// togetherPatience is how much longer than its own rounds a group waits for a round of several groups.
const togetherPatience = 10 * time.Millisecond

// runningRounds holds the rounds of the running members of a node.
type runningRounds struct{ byGroup sync.Map }

// add registers the rounds of a member until remove is called.
func (m *runningRounds) add(r *rounds) (remove func()) {
	m.byGroup.Store(r.inst.group, r)
	return func() { m.byGroup.CompareAndDelete(r.inst.group, r) }
}

// confirmation is one group's part in a round of several.
type confirmation struct {
	rounds  *rounds
	raft    *raft.Raft
	members []raft.Server
	term    uint64
	index   uint64
	missing int // answers
}

// ReadIndexes runs one read-index round for those of the groups that this node leads. It proves the same as
// confirmLeader, but asks only as many voters as each group needs, and only once. It returns the indexes that were
// confirmed. The reads of the other groups must call ReadIndex.
func (m *Mux) ReadIndexes(ctx context.Context, groups []store.GroupID) map[store.GroupID]*contract.ReadIndex {
	askedAt := time.Now()
	parts, voters, patience := m.beginConfirmations(groups)
	replies, waiting := make(chan raftnet.TermReply, len(groups)*len(voters)), 0
	for _, c := range parts {
		waiting += c.ask(voters, replies)
	}
	late := time.NewTimer(patience + togetherPatience)
	defer late.Stop()
	for ; waiting > 0; waiting-- {
		select {
		case reply := <-replies:
			if c := parts[reply.Group]; checkTerm(reply, c.term) == nil {
				c.missing--
			}
		case <-late.C:
			waiting = 0
		case <-ctx.Done():
			return nil
		}
	}
	indexes := make(map[store.GroupID]*contract.ReadIndex, len(parts))
	for group, c := range parts {
		if c.missing == 0 && stillLeads(c.raft, c.term, c.members) {
			indexes[group] = &contract.ReadIndex{Index: c.index, AskedAt: askedAt}
			c.rounds.count.Add(1)
			c.rounds.reads.Add(1)
		}
	}
	return indexes
}

// beginConfirmations notes the commit indexes of the groups that can take part. It also returns the voters that were
// fastest in their own rounds, and how long those may take. A group leaves some rounds out, so that its own ones
// notice when another voter has become faster.
func (m *Mux) beginConfirmations(groups []store.GroupID) (parts map[store.GroupID]*confirmation, voters []string, patience time.Duration) {
	parts = make(map[store.GroupID]*confirmation, len(groups))
	for _, group := range groups {
		found, ok := m.running.byGroup.Load(group)
		if !ok {
			continue
		}
		r := found.(*rounds)
		ra, poll := r.inst.raft.Load(), r.poll.Load()
		term := ra.CurrentTerm()
		_, applied := r.machine.Applied()
		if poll == nil || ra.State() != raft.Leader || applied != term || r.tap.Active() || r.joined.Add(1)%surveyEvery == 0 {
			continue
		}
		parts[group] = &confirmation{rounds: r, raft: ra, term: term, index: ra.CommitIndex(), members: ra.GetConfiguration().Configuration().Servers}
		for _, voter := range poll.fastest {
			if !slices.Contains(voters, voter) {
				voters = append(voters, voter)
			}
		}
		patience = max(patience, poll.patience)
	}
	return parts, voters, patience
}

// ask asks as many voters as the group needs, and returns how many it has asked. All groups prefer the first of the
// given nodes, so that their questions share a message.
func (c *confirmation) ask(nodes []string, replies chan<- raftnet.TermReply) (asked int) {
	others, own, voters := c.rounds.electorate(c.members)
	c.missing = voters/2 + 1 - own
	for _, node := range nodes {
		if asked < c.missing && slices.Contains(others, node) && c.rounds.timers.net.AskTerm(node, replies) {
			asked++
		}
	}
	return asked
}
