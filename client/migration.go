package client

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// A migration gives a keyspace a new ID. A shard number, a mode or a position is valid only under the ID from which
// it was derived, so calls that rely on one carry that ID: see protocol.WithKeyspaceID. After a migration they fail.
// The code that derived it then starts again, or returns Compacted if its caller has seen a part of the result.

// routed calls do with the keyspace that currently has the name. If do fails because another keyspace has the name
// now, it calls do again.
func (k *Keyspace) routed(ctx context.Context, do func(*shard.Keyspace) error) error {
	for {
		ks, err := k.resolve(ctx)
		if err == nil && k.replacedBy(ks) {
			return k.explain(leaseOfDeleted())
		}
		if err == nil {
			err = do(ks)
			if err == nil {
				return nil
			}
			err = k.findSuccessor(ctx, ks, err)
		}
		if err != nil {
			return k.explain(k.c.forCaller(ctx, err))
		}
	}
}

// resolve returns the keyspace that has the name. It fails if ctx carries an ID from before a migration, or the
// keyspace does not meet the requirement of the handle.
func (k *Keyspace) resolve(ctx context.Context) (*shard.Keyspace, error) {
	id := protocol.KeyspaceIDOf(ctx, k.name)
	ks, err := k.awaitID(ctx, id, k.c.cfg.At)
	if err != nil {
		return ks, err
	}
	// The ID is checked first, because its owner starts again, and may then meet the requirement.
	if id != 0 && ks.MigratedFrom(id) {
		return ks, route.Migrated()
	}
	if id != 0 && id < ks.Origin() && protocol.HasCallersKeyspaceID(ctx, k.name) {
		return ks, protocol.KeyspaceRecreated(k.name)
	}
	return k.meetRequirement(ctx, ks)
}

// awaitID returns the keyspace once the client knows it under at least that ID. If the nearest node lags behind, it
// asks the informed one, which may be "".
func (k *Keyspace) awaitID(ctx context.Context, id uint64, informed string) (*shard.Keyspace, error) {
	ks, err := k.c.resolve(ctx, k.name)
	for wait := time.Duration(0); err == nil && ks.ID < id; wait = backoff(wait) {
		if wait > 0 && informed != "" {
			limit, cancel := health.WithAttemptDeadline(ctx)
			_, _ = k.c.discovery.Ask(limit, transport.Endpoint{Node: informed}, k.name) // lookUp asks the others
			cancel()
		}
		err = k.c.pause(ctx, wait)
		if err == nil {
			ks, err = k.c.lookUp(ctx, k.name)
		}
	}
	return ks, err
}

// findSuccessor returns nil if a call may have failed because ks is out of date, and the client now knows the
// keyspace that has replaced it. Otherwise it returns the error of the call.
func (k *Keyspace) findSuccessor(ctx context.Context, ks *shard.Keyspace, err error) error {
	e := store.AsError(err)
	rejectedHere := e.Node == "" && (e.Code == store.Invalid || e.Code == store.Unsupported || e.Code == store.Conflict)
	switch {
	case isOldGroup(err):
		_, err = k.awaitID(ctx, ks.ID+1, e.Node)
		k.c.switchedAt.Store(new(time.Now()))
		return err
	case e.Code == store.NoSuchKeyspace:
		_ = k.c.contact(ctx, k.name) // err says more
	case e.Code == store.Compacted && e.Reason == store.KeyspaceMigrated, rejectedHere:
		limit, cancel := health.WithAttemptDeadline(ctx)
		defer cancel()
		_ = k.c.discovery.Fetch(limit, k.name) // err says more
	default:
		return err
	}
	if now, ok := k.c.router.Topology().Keyspace(k.name); ok && now.ID != ks.ID {
		return nil
	}
	return err
}

// isOldGroup reports whether a call was not applied because a migration has replaced its group.
func isOldGroup(err error) bool {
	e := store.AsError(err)
	return e != nil && e.Code == store.NoSuchKeyspace && e.Reason == store.KeyspaceMigrated
}

// misfitsMigrated reports whether a keyspace that was migrated has rejected the position of a call.
func misfitsMigrated(ks *shard.Keyspace, err error) bool {
	return ks.OriginID != 0 && (errors.Is(err, store.Invalid) || errors.Is(err, store.Unsupported))
}

// inherit makes a session from before a migration depend on the copied keys of a call's group, so that it learns of their loss.
func (k *Keyspace) inherit(s *Session, a *access) {
	ks := k.c.router.Keyspace(k.name)
	if ks == nil || len(ks.Copied) == 0 {
		return
	}
	group := a.group
	if group == (store.GroupID{}) {
		group = ks.Group(a.keys[0].From)
	}
	if group.Keyspace == ks.ID && group.Shard < uint32(len(ks.Copied)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tok.Inherit(group, ks.FormerIDs, ks.Copied[group.Shard], !a.write)
	}
}

// predatesMigration reports whether a token has entries of the keyspace's earlier groups, and has read nothing of group n.
func (c *Client) predatesMigration(token string, ks *shard.Keyspace, n uint32) bool {
	s, err := c.ResumeSession(token)
	if err != nil || s.tok.For(store.GroupID{Keyspace: ks.ID, Shard: n}, store.Monotonic) != nil {
		return false
	}
	t := c.router.Topology()
	return !s.tok.All().Entries.Select(func(g store.GroupID) bool { return ks.MigratedFrom(g.Keyspace) && !listed(t, g.Keyspace) }).Empty()
}

// backlogTime is how long after a switch the calls that the pause has held may fill a bulkhead.
const backlogTime = 3 * time.Second

// mayBePaused reports whether the client knows that a migration of the keyspace is running, or has just finished.
func (c *Client) mayBePaused(ks *shard.Keyspace) bool {
	_, staged := c.router.Topology().Keyspace(backup.MigrationName(ks.Name))
	switched := c.switchedAt.Load()
	return staged || c.router.WasMigrated(ks) || (ks.OriginID != 0 && switched != nil && time.Since(*switched) < backlogTime)
}
