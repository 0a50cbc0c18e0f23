package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// A save or a restore of a cluster takes as long as its data needs, so it has no deadline. These limits
// end it when it makes no progress.
const (
	backupPatience = time.Minute      // for a step that no node can serve
	backupSilence  = 30 * time.Second // of a node that has a request
	backupConnect  = 3 * time.Second
	backupPause    = 500 * time.Millisecond // between two rounds over the nodes
)

var errStalled = &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("the node was silent for %v", backupSilence)}

// backupNodes runs the steps of one save or restore. It remembers the nodes that have failed, so that one
// whose disk hangs delays only the first step.
type backupNodes struct {
	c      *Client
	op     string
	failed map[string]time.Time // when each node failed last
}

func (c *Client) newBackupNodes(ctx context.Context, op string) (*backupNodes, error) {
	if c.cfg.At != "" {
		return nil, &store.Error{Code: store.Unsupported, Msg: "a backup needs direct connections, and cannot be routed by an entry node", Try: "a client without At"}
	}
	_, err := c.Topology(ctx)
	return &backupNodes{c: c, op: op, failed: make(map[string]time.Time)}, err
}

// backupStep is a request that any member of a group may serve.
type backupStep struct {
	keyspace shard.Keyspace
	shard    uint32
	leader   bool // ask the leader first, instead of last
	once     bool // it must not be repeated if it may have been applied
	// replicates is set if the node is silent while it receives and replicates the data of the request.
	replicates bool
	// send makes one attempt. again reports that all members were asked before.
	send func(ctx context.Context, cc *transport.Conn, w watchdog, again bool) error
}

// watchdog cancels an attempt whose node is silent.
type watchdog struct{ timer *stall.Timer }

// wait calls a function that waits for the node. The time between such calls is not limited, because
// the caller's own file may be slow.
func (w watchdog) wait(call func() error) error {
	w.timer.Reset()
	defer w.timer.Stop()
	return call()
}

// noteWhile calls advancing at intervals, and notes progress whenever it returns true, until ctx ends.
func noteWhile(ctx context.Context, progress *stall.Progress, advancing func() bool) {
	for sleep.For(ctx, backupSilence/6) == nil {
		if advancing() {
			progress.Note()
		}
	}
}

// isActive reports whether a node says that its replica of a group transfers or stores writes.
func isActive(ctx context.Context, cc *transport.Conn, group store.GroupID) bool {
	status, _ := kvpb.NewAdminClient(cc).Status(ctx, new(kvpb.StatusRequest)) // nil after an error
	return slices.ContainsFunc(status.GetReplicas(), func(r *kvpb.ReplicaStatus) bool { return r.GetActive() && r.GetGroup() == group.String() })
}

// run asks the members of the step's group in rounds, until one serves it or all have failed for backupPatience. It
// returns NoSuchKeyspace if the keyspace was deleted. A backup has one request in progress, so it needs no retry budget.
func (b *backupNodes) run(ctx context.Context, s backupStep) (err error) {
	c, began := b.c, time.Now()
	defer func() { notify(c.cfg.Observe.Call, CallEvent{b.op, s.keyspace.Name, 0, time.Since(began), err}) }()
	kind := call.Inquiry
	if s.once {
		kind = call.Transfer
	}
	k := c.newCall(kind, b.op, &s.keyspace, store.GroupID{Keyspace: s.keyspace.ID, Shard: s.shard})
	done := b.round(ctx, k, s, false)
	for end := time.Now().Add(backupPatience); !done && time.Now().Before(end) && c.pause(ctx, backupPause) == nil; {
		if !c.refresh(ctx, k.Keyspace) {
			return &store.Error{Code: store.NoSuchKeyspace, Op: b.op, Keyspace: k.Keyspace.Name, Msg: "the keyspace " + k.Keyspace.Name + " was deleted"}
		}
		done = b.round(ctx, k, s, true)
	}
	return k.Outcome(ctx)
}

// round asks each member once, and a named leader next. It reports whether the step is over. k has the result.
func (b *backupNodes) round(ctx context.Context, k *call.Call, s backupStep, again bool) (done bool) {
	k.Keyspace = b.c.router.Current(&s.keyspace)
	if (again || s.once) && b.c.router.WasMigrated(k.Keyspace) {
		k.Abort(route.Migrated())
		return true
	}
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		return s.attempt(ctx, cc, k.Group, again)
	}
	return k.Round(ctx, b.order(k.Keyspace, k.Group, s.leader), backupConnect, func(e *store.Error) {
		switch {
		case e == nil:
			delete(b.failed, k.Node)
		case e.Code != store.NotLeader:
			b.failed[k.Node] = time.Now()
		}
	})
}

// attempt sends the request of the step to one node, and cancels it if the node is silent.
func (s backupStep) attempt(ctx context.Context, cc *transport.Conn, group store.GroupID, again bool) (transport.Reach, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	progress, began := new(stall.Progress), time.Now()
	w := watchdog{progress.AfterFunc(backupSilence, func() { stop(errStalled) })}
	defer w.timer.Stop()
	if s.replicates {
		go noteWhile(ctx, progress, func() bool { return cc.Transfers.Delays(began) })
		go noteWhile(ctx, progress, func() bool { return isActive(ctx, cc, group) })
	}
	err := s.send(ctx, cc, w, again)
	if err != nil && context.Cause(ctx) == errStalled {
		return transport.Unanswered, errStalled
	}
	return call.ReachOf(err), err
}

// order returns the members of a group in the order in which they are asked. It begins at another one
// for each group, which spreads the work, and ends with those that have failed or are silent.
func (b *backupNodes) order(ks *shard.Keyspace, group store.GroupID, leaderFirst bool) []string {
	members, leader := ks.Members(group.Shard), b.c.router.Leader(group)
	first := int(group.Shard) % max(1, len(members))
	members = slices.Concat(members[first:], members[:first])
	rank := func(node string) int {
		switch {
		case b.c.router.Rank(node) != health.Good:
			return 2
		case (node == leader) != leaderFirst:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(members, func(x, y string) int {
		return cmp.Or(b.failed[x].Compare(b.failed[y]), cmp.Compare(rank(x), rank(y)))
	})
	return members
}

// refresh fetches the current members of a keyspace's groups. It returns false if the keyspace was
// deleted. IDs only grow, so a smaller one comes from a node that lags behind.
func (c *Client) refresh(ctx context.Context, k *shard.Keyspace) (exists bool) {
	ctx, cancel := context.WithTimeout(ctx, backupConnect)
	defer cancel()
	if k.ID == contract.CatalogKeyspace {
		_ = c.contact(ctx, "") // if no node answers, the known members are asked again
		return true
	}
	now, err := c.lookUp(ctx, k.Name)
	if err != nil {
		return !errors.Is(err, store.NoSuchKeyspace)
	}
	return now.ID <= k.ID
}

// unary sends a request that may be repeated to the members of a group. Once an attempt may have been applied, the
// error is Unknown unless a later attempt succeeds, because a refusal says nothing about earlier attempts.
func (b *backupNodes) unary(ctx context.Context, ks shard.Keyspace, n uint32, method string, request, response proto.Message) error {
	var unknown error
	send := func(ctx context.Context, cc *transport.Conn, _ watchdog, _ bool) error {
		_, err := cc.Unary(ctx, method, request, response)
		if store.OutcomeOf(err) == store.Unclear && method != kvpb.Backup_BeginBackup_FullMethodName { // that only reads
			unknown = err
		}
		return err
	}
	err := b.run(ctx, backupStep{keyspace: ks, shard: n, leader: true, send: send})
	if unknown != nil && store.OutcomeOf(err) == store.Failed {
		return &store.Error{Code: store.Unknown, Msg: "an earlier attempt may have been applied", Cause: unknown, Try: "the same again"}
	}
	return err
}

// catalog is unary for the group of the catalog.
func (b *backupNodes) catalog(ctx context.Context, method string, request, response proto.Message) error {
	return b.unary(ctx, shard.Keyspace{ID: contract.CatalogKeyspace}, 0, method, request, response)
}

// union returns the names that are in a or b, in order.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
