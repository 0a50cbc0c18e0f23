package protocol

import (
	"context"
	"errors"

	"github.com/dialkv/dialkv/store"
)

type keyspaceIDKey struct{}

type keyspaceID struct {
	name string
	id   uint64
}

// WithKeyspaceID returns the context for calls that rely on the groups or the mode that a keyspace has under an ID.
// A client does not repeat them after a migration, but fails with the reason KeyspaceMigrated.
func WithKeyspaceID(ctx context.Context, name string, id uint64) context.Context {
	if id == 0 {
		return ctx
	}
	return context.WithValue(ctx, keyspaceIDKey{}, keyspaceID{name, id})
}

// KeyspaceIDOf returns the ID that WithKeyspaceID has set for the name, or zero.
func KeyspaceIDOf(ctx context.Context, name string) uint64 {
	if k, _ := ctx.Value(keyspaceIDKey{}).(keyspaceID); k.name == name {
		return k.id
	}
	return 0
}

// OldPosition returns the error of a watch or a scan that cannot continue because of a migration.
func OldPosition() error {
	return &store.Error{
		Code: store.Compacted, Reason: store.KeyspaceMigrated, Try: "scan again, and watch from there",
		Msg: "the position is from before a change of the keyspace's groups or mode",
	}
}

// AsOldPosition returns OldPosition if a migration has caused err, and otherwise err.
func AsOldPosition(err error) error {
	if errors.Is(err, store.KeyspaceMigrated) {
		return OldPosition()
	}
	return err
}
