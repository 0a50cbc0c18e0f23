package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// gatePause is the first wait of a write whose replica is paused although the node's catalog does not say so. It doubles.
const gatePause = 5 * time.Millisecond

// writeThroughGate is writeWithDeps, but waits while the replica is paused for a migration (ADR 0027).
func (s *kv) writeThroughGate(ctx context.Context, at *place, c *store.Command, deps token.Deps, result *store.Result) error {
	for pause := gatePause; ; pause *= 2 {
		err := s.writeWithDeps(ctx, at, c, deps, result)
		if err == nil || (!errors.Is(err, store.ReadOnly) && !errors.Is(err, keycopy.Paused)) {
			return err
		}
		*result = store.Result{}
		if errors.Is(err, store.ReadOnly) {
			lift := advice.Kvctl("keyspace", "alter", at.keyspace.Name, "--read-only=false")
			return advice.Format("%v", lift).On(storeerr.Copy(err))
		}
		if sleep.For(ctx, pause) != nil {
			return err
		}
		if _, err := s.node.Keyspace(ctx, at.keyspace.ID, at.keyspace.Name); err != nil {
			return err
		}
	}
}

var errOldContext = &store.Error{
	Code: store.Conflict, Reason: store.KeyspaceMigrated, Try: "read the key again",
	Msg: "the context is from before a change of the keyspace's groups or mode",
}
