// Package keycopy is the contract between a migration and both kinds of replica (ADR 0027).
package keycopy

import (
	"context"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// Replica is the part of a replica that a migration uses.
type Replica interface {
	// Export calls read with the latest view. With convert, its keys have only a value and a remaining TTL.
	Export(convert bool, read func(View) error) error
	// Import replaces the state of keys, and returns an entry that includes the change.
	Import(ctx context.Context, batch *logpb.Import) (store.Entry, error)
}

// View is one state of a replica, with the log that has led to it.
type View interface {
	// Position returns the end of the log. Two positions are comparable only if their history is the same.
	Position() (history string, position uint64)
	// Changes passes the keys of each change after a position to yield, until that returns false. It returns
	// ErrGap if the log does not list all of them. A large prefix delete has the range that it has cleared instead of keys.
	Changes(after uint64, yield func(position uint64, cleared *scan.Range, keys ...string) bool) error
	// Keys passes the existing keys of a range to yield in order, until that returns false.
	Keys(keys scan.Range, yield func(*logpb.KeyCopy) bool) error
}

// ErrGap reports that a migration has missed changes.
var ErrGap = &store.Error{
	Code: store.Compacted, Try: "the same command again",
	Msg: "the copy cannot follow the changes: writes were too fast, or a replica was restarted or restored",
}

// Paused is the reason of the error of a paused replica. The node repeats such a write.
const Paused store.Reason = "Paused"

// Rejection returns the error of a write at a gate that is not open.
func Rejection(g logpb.Gate) *store.Error {
	if g == logpb.Gate_GATE_READ_ONLY {
		return &store.Error{Code: store.Denied, Reason: store.ReadOnly, Msg: "the keyspace is read-only"}
	}
	return &store.Error{Code: store.Unavailable, Reason: Paused, Msg: "the keyspace is paused while its groups or its mode change"}
}
