package rpc

import (
	"context"
	"fmt"

	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// The IDs of exactly-once sessions and of leases on cp are revisions, which others can guess. So the
// group notes to whom they belong. On ap the numbers of sessions are random.

// owners is a replica that knows to whom sessions and leases belong.
type owners interface {
	ConfirmedSessionOwner(ctx context.Context, id uint64) (string, error)
	LeaseOwner(ctx context.Context, id uint64) (owner string, keys []string, err error)
}

// sessionOwner returns the name under which the caller owns sessions. A node's own client uses one
// session for all its users, so it belongs to the node.
func sessionOwner(ctx context.Context) string {
	who := callerOf(ctx)
	if who.node != "" {
		return "node/" + who.node // no user can have this name
	}
	return who.user
}

// leaseOwner returns the name under which the caller owns leases. user is for whom a node asks.
func leaseOwner(ctx context.Context, user string) string {
	if who := callerOf(ctx); who.node == "" {
		return who.user
	}
	return user
}

// setOwner adds the owner of what a command creates.
func (c Config) setOwner(ctx context.Context, user string, command *store.Command) {
	switch {
	case c.Access == nil:
	case command.Op == store.OpenSession:
		command.Owner = sessionOwner(ctx)
	case command.Op == store.Grant, command.Op == store.Put && command.TTL > 0:
		command.Owner = leaseOwner(ctx, user)
	}
}

// checkSession returns an error if the command uses the exactly-once session of another caller. Its kept
// answers may have values that the caller has no right to, and its next numbers are for others.
func checkSession(ctx context.Context, at *place, c store.Command) error {
	replica, ok := at.replica.(owners)
	if !ok || c.Request.Session == 0 || mutant.M59 {
		return nil
	}
	owner, err := replica.ConfirmedSessionOwner(ctx, c.Request.Session)
	if err != nil {
		return err
	}
	if owner != "" && owner != sessionOwner(ctx) {
		return &store.Error{Code: store.Denied, Msg: fmt.Sprintf("write session %d belongs to another client", c.Request.Session)}
	}
	return nil
}

// leasesOf returns the leases that a command uses.
func leasesOf(c store.Command) (list []uint64) {
	if c.Lease != 0 {
		list = append(list, c.Lease)
	}
	if c.Txn != nil {
		for _, steps := range [][]store.Step{c.Txn.Then, c.Txn.Else} {
			for _, s := range steps {
				if s.Lease != 0 {
					list = append(list, s.Lease)
				}
			}
		}
	}
	return list
}

// authorizeLeases returns an error if a lease belongs to another user, unless the caller may write to
// the whole keyspace. Whoever uses a lease without an owner must have the right to write to all its
// keys, which a revoke deletes.
func (s *kv) authorizeLeases(ctx context.Context, at *place, user string, leases []uint64) error {
	replica, ok := at.replica.(owners)
	if !ok || len(leases) == 0 || mutant.M58 || s.cfg.authorize(ctx, user, auth.Write, at.target()) == nil {
		return nil
	}
	for _, id := range leases {
		owner, keys, err := replica.LeaseOwner(ctx, id)
		if err != nil {
			return err
		}
		refused := owner != "" && owner != leaseOwner(ctx, user)
		of := at.target()
		for _, of.Key = range keys {
			refused = refused || owner == "" && s.cfg.authorize(ctx, user, auth.Write, of) != nil
		}
		if refused { // without the keys, which the caller may not know
			return &store.Error{Code: store.Denied, Msg: fmt.Sprintf("lease %d belongs to another user", id), Try: "a lease of your own"}
		}
	}
	return nil
}
