package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol/shard"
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

// backupNodes chooses the nodes for the steps of one save or restore. It remembers those that have
// failed, so that a dead node delays only the first step.
type backupNodes struct {
	c      *Client
	failed map[string]time.Time // when each node failed last
}

func (c *Client) newBackupNodes(ctx context.Context) (*backupNodes, error) {
	if c.cfg.At != "" {
		return nil, &store.Error{Code: store.Unsupported, Msg: "a backup does not go through the node that calls enter at", Try: "a client without At"}
	}
	_, err := c.Topology(ctx)
	return &backupNodes{c: c, failed: make(map[string]time.Time)}, err
}

// backupStep is a request that any member of a group may serve.
type backupStep struct {
	keyspace shard.Keyspace
	shard    uint32
	leader   bool // ask the leader first, instead of last
	// send makes one attempt. It ends the step by returning nil, an error that is not retryable, or a
	// finalError. round counts how often all members were asked.
	send func(ctx context.Context, cc *transport.Conn, w watchdog, round int) error
}

// finalError ends a step, whatever its code is.
type finalError struct{ error }

// watchdog cancels an attempt whose node is silent.
type watchdog struct{ timer *time.Timer }

// wait calls a function that waits for the node. The time between such calls is not limited, because
// the caller's own file may be slow.
func (w watchdog) wait(call func() error) error {
	w.timer.Reset(backupSilence)
	defer w.timer.Stop()
	return call()
}

// run asks the members in turn until the step ends, or all have failed for backupPatience. It returns
// NoSuchKeyspace if the keyspace was deleted.
func (b *backupNodes) run(ctx context.Context, s backupStep) (err error) {
	var giveUp time.Time
	for round := 0; ; round++ {
		var again bool
		if again, err = b.askMembers(ctx, s, round); !again {
			return err
		}
		if round == 0 {
			giveUp = time.Now().Add(backupPatience)
		}
		if time.Now().After(giveUp) {
			return err
		}
		if b.c.pause(ctx, backupPause) != nil {
			return err
		}
		if s.keyspace, again = b.refresh(ctx, s.keyspace); !again {
			return &store.Error{Code: store.NoSuchKeyspace, Keyspace: s.keyspace.Name, Msg: "the keyspace " + s.keyspace.Name + " was deleted"}
		}
	}
}

// askMembers makes one round, and reports whether another one may succeed.
func (b *backupNodes) askMembers(ctx context.Context, s backupStep, round int) (again bool, last error) {
	last = &store.Error{Code: store.Unavailable, Msg: "no node is known to hold the group"}
	outdated, members := 0, b.order(s)
	for _, node := range members {
		err := b.attempt(ctx, node, s, round)
		var final finalError
		switch e := store.AsError(err); {
		case errors.As(err, &final):
			return false, final.error
		case e == nil:
			delete(b.failed, node)
			return false, nil
		case e.Code == store.Unsupported && e.Node == "": // from gRPC, and not from a handler
			outdated++
			err = &store.Error{Code: store.Unsupported, Node: node, Msg: node + " runs an earlier release, which has no backups", Try: "again when all nodes are upgraded"}
		case !e.Retryable() || ctx.Err() != nil:
			return false, e.WithCall("", "", store.GroupID{}, node)
		case e.Code == store.NotLeader:
			last = &store.Error{Code: store.Unavailable, Node: node, Msg: "the group has no leader that can be reached"}
			continue
		}
		b.failed[node], last = time.Now(), store.AsError(err).WithCall("", "", store.GroupID{}, node)
	}
	return outdated == 0 || outdated < len(members), last
}

func (b *backupNodes) attempt(ctx context.Context, node string, s backupStep, round int) error {
	connecting, cancel := context.WithTimeout(ctx, backupConnect)
	defer cancel()
	cc, err := b.c.pool.Ready(connecting, transport.Endpoint{Node: node})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	w := watchdog{time.AfterFunc(backupSilence, func() { stop(errStalled) })}
	defer w.timer.Stop()
	err = s.send(ctx, cc, w, round)
	if err != nil && context.Cause(ctx) == errStalled && !errors.As(err, new(finalError)) {
		return errStalled
	}
	return err
}

// order returns the members of the group in the order in which they are asked. It begins at another one
// for each group, which spreads the work, and ends with those that have failed.
func (b *backupNodes) order(s backupStep) []string {
	members := b.c.router.Current(s.keyspace).Members(s.shard)
	first := int(s.shard) % max(1, len(members))
	members = slices.Concat(members[first:], members[:first])
	leader := b.c.router.Leader(store.GroupID{Keyspace: s.keyspace.ID, Shard: s.shard})
	rank := func(node string) int {
		if (node == leader) == s.leader {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(members, func(x, y string) int {
		return cmp.Or(b.failed[x].Compare(b.failed[y]), cmp.Compare(rank(x), rank(y)))
	})
	return members
}

// refresh fetches the current members of a keyspace's groups. It returns false if the keyspace was
// deleted. IDs only grow, so a smaller one comes from a node that lags behind.
func (b *backupNodes) refresh(ctx context.Context, k shard.Keyspace) (_ shard.Keyspace, exists bool) {
	ctx, cancel := context.WithTimeout(ctx, backupConnect)
	defer cancel()
	if k.ID == store.CatalogKeyspace {
		_ = b.c.contact(ctx, "") // if no node answers, the known members are asked again
		return k, true
	}
	now, err := b.c.lookUp(ctx, k.Name)
	if err == nil && now.ID == k.ID {
		return now, true
	}
	return k, !errors.Is(err, store.NoSuchKeyspace) && now.ID < k.ID
}

// unary sends a request that may be repeated to the members of the catalog's group.
func (b *backupNodes) unary(ctx context.Context, method string, request, response proto.Message) error {
	catalog, _ := b.c.router.Topology().KeyspaceByID(store.CatalogKeyspace)
	return b.run(ctx, backupStep{keyspace: catalog, leader: true, send: func(ctx context.Context, cc *transport.Conn, _ watchdog, _ int) error {
		_, err := cc.Unary(ctx, method, request, response)
		return err
	}})
}

// change is like unary, for a request that changes the cluster. Once an attempt may have been applied, the
// error is Unknown unless a later attempt succeeds, because a refusal says nothing about earlier attempts.
func (b *backupNodes) change(ctx context.Context, method string, request, response proto.Message) error {
	var unknown error
	send := func(ctx context.Context, cc *transport.Conn, _ watchdog, _ int) error {
		_, err := cc.Unary(ctx, method, request, response)
		if store.OutcomeOf(err) == store.Unclear {
			unknown = err
		}
		return err
	}
	catalog, _ := b.c.router.Topology().KeyspaceByID(store.CatalogKeyspace)
	err := b.run(ctx, backupStep{keyspace: catalog, leader: true, send: send})
	if unknown != nil && store.OutcomeOf(err) == store.Failed {
		return &store.Error{Code: store.Unknown, Msg: "an earlier attempt may have been applied", Cause: unknown, Try: "the same again"}
	}
	return err
}

// union returns the names that are in a or b, in order.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
