// Package rpctest helps tests to serve a fake replica through package rpc.
package rpctest

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// Permissive makes a contract.Replica that embeds it an rpc.Replica. No session waits for it, and nothing in it
// has an owner.
type Permissive struct{}

func (Permissive) Holds(store.Entry) bool                                        { return true }
func (Permissive) ReachesMajority() bool                                         { return true }
func (Permissive) Lag() time.Duration                                            { return 0 }
func (Permissive) CheckLag(store.Query, time.Duration) error                     { return nil }
func (Permissive) CheckDisk(time.Duration) error                                 { return nil }
func (Permissive) Await(context.Context, store.Entry) error                      { return nil }
func (Permissive) AwaitRemaining(context.Context, store.Entry) error             { return nil }
func (Permissive) Holding(store.Entry) (token.Holding, bool)                     { return token.Holding{}, true }
func (Permissive) ConfirmedSessionOwner(context.Context, uint64) (string, error) { return "", nil }
func (Permissive) LeaseOwner(context.Context, uint64) (string, []string, error)  { return "", nil, nil }
