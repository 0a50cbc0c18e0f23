package cp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// Join makes node a voter of the group. This replica must be the leader. The node first catches up
// without a vote, because a voter that lacks the log could cost the group its majority. If node is
// a voter already, nothing changes. After an interrupted call, another one continues where it
// ended.
//
// Join returns Unavailable if node has become at most a member without a vote, and Unknown if ctx
// ended when the change was in the log.
func (r *Replica) Join(ctx context.Context, node string) error {
	ra, err := r.leading(ctx)
	if err != nil {
		return r.opError(err, "join")
	}
	id, addr := raft.ServerID(node), raft.ServerAddress(node)
	conf := r.confs.latest()
	switch member, known := conf.member(id); {
	case known && member.Suffrage == raft.Voter:
		return nil
	case !known:
		if err := r.change(ctx, ra, ra.AddNonvoter(id, addr, conf.index, enqueueTimeout)); err != nil {
			return r.opError(err, "join")
		}
	}
	if err := r.awaitCaughtUp(ctx, ra, node); err != nil {
		return r.opError(err, "join")
	}
	// The members may have changed meanwhile, and node may have been removed.
	conf = r.confs.latest()
	if _, known := conf.member(id); !known {
		return r.opError(interrupted(nil), "join")
	}
	if err := r.change(ctx, ra, ra.AddVoter(id, addr, conf.index, enqueueTimeout)); err != nil {
		return r.opError(err, "join")
	}
	return nil
}

// awaitCaughtUp waits until node has applied everything that is committed now. If node does not
// answer, it may be about to open the group, so it is asked again.
func (r *Replica) awaitCaughtUp(ctx context.Context, ra *raft.Raft, node string) error {
	target := ra.CommitIndex()
	for {
		applied, err := r.askApplied(ctx, node, target)
		if err == nil && applied >= target {
			return nil
		}
		behind := &store.Error{Code: store.Unavailable, Cause: err, Msg: fmt.Sprintf("%s did not catch up with log entry %d", node, target)}
		// A node of another lineage will always refuse to answer.
		if ra.State() != raft.Leader || errors.Is(err, store.Denied) {
			return behind
		}
		again := time.NewTimer(r.heartbeatTimeout())
		select {
		case <-again.C:
		case <-r.down:
			again.Stop()
			return r.stopping()
		case <-ctx.Done():
			again.Stop()
			return behind
		}
	}
}

// Remove removes node from the group. This replica must be the leader. If node is no member,
// nothing changes.
//
// Remove returns Invalid if node is the last member, or if the group would lose its quorum: of the
// voters that remain, no majority answers now. A leader that is to remove itself transfers its
// leadership first and returns NotLeader with the new leader, which can remove it.
func (r *Replica) Remove(ctx context.Context, node string) error {
	err := r.retire(ctx, node, func(ra *raft.Raft, conf configuration, member raft.Server) raft.IndexFuture {
		return ra.RemoveServer(member.ID, conf.index, enqueueTimeout)
	})
	if err != nil {
		return r.opError(err, "remove")
	}
	return nil
}

// Demote takes node's vote away. Node remains a member and still receives the log. If node has no
// vote or is no member, nothing changes. The errors are those of Remove.
func (r *Replica) Demote(ctx context.Context, node string) error {
	err := r.retire(ctx, node, func(ra *raft.Raft, conf configuration, member raft.Server) raft.IndexFuture {
		if member.Suffrage != raft.Voter {
			return nil
		}
		return ra.DemoteVoter(member.ID, conf.index, enqueueTimeout)
	})
	if err != nil {
		return r.opError(err, "demote")
	}
	return nil
}

// retire removes or demotes a member with change, which returns nil if there is nothing to change.
func (r *Replica) retire(ctx context.Context, node string, change func(*raft.Raft, configuration, raft.Server) raft.IndexFuture) error {
	ra, err := r.leading(ctx)
	if err != nil {
		return err
	}
	conf := r.confs.latest()
	member, known := conf.member(raft.ServerID(node))
	if !known {
		return nil
	}
	if err := r.checkQuorumWithout(ctx, conf, node); err != nil {
		return err
	}
	if node == r.cfg.Node {
		if err := r.transfer(ctx, ra, ""); err != nil {
			return err
		}
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	if f := change(ra, conf, member); f != nil {
		return r.change(ctx, ra, f)
	}
	return nil
}

// checkQuorumWithout returns an error if the group could not commit anything without node. It asks
// the other voters now.
func (r *Replica) checkQuorumWithout(ctx context.Context, conf configuration, node string) error {
	if len(conf.servers) == 1 {
		return &store.Error{
			Code: store.Invalid, Msg: node + " is the last member of the group",
			Try: "delete the keyspace, or let another node join first",
		}
	}
	member, _ := conf.member(raft.ServerID(node))
	if member.Suffrage != raft.Voter {
		return nil
	}
	stay := slices.DeleteFunc(conf.voters(), func(v string) bool { return v == node })
	healthy, deaf := r.askHealth(ctx, stay)
	if len(stay) == 0 || len(healthy) <= len(stay)/2 {
		return &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("without %s, %d of %d voters would answer, which is no majority", node, len(healthy), len(stay)),
			Try:  fmt.Sprintf("bring %s back, or remove %[1]s first", strings.Join(deaf, ", ")),
		}
	}
	return nil
}

// askHealth asks all voters for their term at once. It returns those that answered as running
// voters within two heartbeat time-outs, and the others. This replica counts as healthy.
func (r *Replica) askHealth(ctx context.Context, voters []string) (healthy, deaf []string) {
	ctx, cancel := context.WithTimeout(ctx, 2*r.heartbeatTimeout())
	defer cancel()
	type reply struct {
		voter string
		err   error
	}
	replies := make(chan reply, len(voters))
	for _, v := range voters {
		go func() {
			var err error
			if v != r.cfg.Node {
				_, err = r.askTerm(ctx, v, &logpb.TermRequest{Round: r.roundNumber.Add(1)})
			}
			replies <- reply{v, err}
		}()
	}
	for range voters {
		if got := <-replies; got.err == nil {
			healthy = append(healthy, got.voter)
		} else {
			deaf = append(deaf, got.voter)
		}
	}
	slices.Sort(deaf)
	return healthy, deaf
}

// change waits for a change of membership. Raft's futures take no context, so if one is never
// answered, a goroutine waits for it until Raft stops.
func (r *Replica) change(ctx context.Context, ra *raft.Raft, f raft.IndexFuture) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case strings.HasPrefix(err.Error(), "configuration changed since"):
			return interrupted(err) // raft has no error value for it
		}
		return raftError(ra, err)
	case <-ctx.Done():
		return &store.Error{Code: store.Unknown, Msg: "the deadline came before the change of members was known to be committed", Cause: context.Cause(ctx)}
	}
}

func interrupted(cause error) error {
	return &store.Error{Code: store.Unavailable, Cause: cause, Msg: "another change of members came first; nothing was changed", Try: "the same again"}
}

// configuration is a configuration with the index of the log entry that made it. Each change names
// the index of the configuration on which it is based, and Raft refuses it if there is a later one.
// Raft's own ConfigurationFuture has no index.
type configuration struct {
	index   uint64
	servers []raft.Server
}

func (n configuration) member(id raft.ServerID) (raft.Server, bool) {
	i := slices.IndexFunc(n.servers, func(s raft.Server) bool { return s.ID == id })
	if i < 0 {
		return raft.Server{}, false
	}
	return n.servers[i], true
}

func (n configuration) voters() []string {
	var names []string
	for _, s := range n.servers {
		if s.Suffrage == raft.Voter {
			names = append(names, string(s.ID))
		}
	}
	return names
}

// configurations records the group's configurations when they are stored in the log, which is
// before Raft uses them.
type configurations struct {
	mu    sync.Mutex
	floor configuration   // the configuration of the newest snapshot
	log   []configuration // in the order of their indexes
}

// keptConfigurations is how many configurations are kept from the log. A removed tail can contain
// only uncommitted ones, and these are fewer, because a leader appends one at a time.
const keptConfigurations = 8

func (c *configurations) latest() configuration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := len(c.log); n > 0 && c.log[n-1].index > c.floor.index {
		return c.log[n-1]
	}
	return c.floor
}

// snapshot records the configuration of a completed snapshot.
func (c *configurations) snapshot(meta *raft.SnapshotMeta) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if meta.ConfigurationIndex > c.floor.index {
		c.floor = configuration{index: meta.ConfigurationIndex, servers: meta.Configuration.Servers}
	}
}

// stored records the configurations among new entries.
func (c *configurations) stored(logs []*raft.Log) {
	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			c.append(configuration{index: log.Index, servers: raft.DecodeConfiguration(log.Data).Servers})
		}
	}
}

func (c *configurations) append(n configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = append(c.log, n)
	if len(c.log) > keptConfigurations {
		c.log = slices.Delete(c.log, 0, 1)
	}
}

// cut forgets the configurations in a removed tail of the log, which began at from.
func (c *configurations) cut(from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.log = slices.DeleteFunc(c.log, func(n configuration) bool { return n.index >= from })
}
