package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// Closure records that actors of an ap group have ended. Only the group's replicas read its value;
// the catalog keeps closures in order.
type Closure struct {
	Group  store.GroupID
	Number uint64
	Value  []byte
}

func (c Closure) key() string {
	return fmt.Sprintf("%s%d/%d/%016x", closedPrefix, c.Group.Keyspace, c.Group.Shard, c.Number)
}

func decodeClosure(item store.Item) (c Closure, err error) {
	parts := strings.Split(strings.TrimPrefix(item.Key, closedPrefix), "/")
	if len(parts) != 3 {
		return c, &store.Error{Code: store.Corrupt, Msg: "the key names no keyspace, shard and number"}
	}
	keyspace, err := strconv.ParseUint(parts[0], 10, 64)
	if err != nil {
		return c, err
	}
	s, err := strconv.ParseUint(parts[1], 10, 32)
	if err != nil {
		return c, err
	}
	c.Group = store.GroupID{Keyspace: keyspace, Shard: uint32(s)}
	c.Number, err = strconv.ParseUint(parts[2], 16, 64)
	c.Value = item.Values[0]
	return c, err
}

// SearchClosure returns the position that a number has or would have among the closures of a group.
func SearchClosure(closures []Closure, number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(closures, number, func(c Closure, n uint64) int { return cmp.Compare(c.Number, n) })
}

// applyToClosures returns the closures after some changes of the catalog. It appends
// to the lists of the argument, so that must be the newest state.
func applyToClosures(closed map[store.GroupID][]Closure, changes []contract.Change) (map[store.GroupID][]Closure, error) {
	closed = maps.Clone(closed)
	for _, change := range changes {
		for _, e := range change.Events {
			if !strings.HasPrefix(e.Key, closedPrefix) {
				continue
			}
			c, err := decodeClosure(store.Item{Key: e.Key, Values: [][]byte{e.Value}})
			if err != nil {
				return nil, fmt.Errorf("catalog: %s: %w", e.Key, err)
			}
			if closed[c.Group] = withClosure(closed[c.Group], c, e.Deleted); len(closed[c.Group]) == 0 {
				delete(closed, c.Group)
			}
		}
	}
	return closed, nil
}

// withClosure returns the list with or without a closure. It changes no element of the list.
func withClosure(list []Closure, c Closure, deleted bool) []Closure {
	switch i, found := SearchClosure(list, c.Number); {
	case found != deleted:
		return list
	case deleted:
		return slices.Concat(list[:i], list[i+1:])
	case i < len(list):
		return slices.Insert(slices.Clip(list), i, c)
	}
	return append(list, c)
}

// Closed returns the closures of a group that this node knows, in order. The result is shared and
// must not be changed.
func (c *Catalog) Closed(group store.GroupID) []Closure { return c.view.Load().closed[group] }

// numbersOfEpoch is how many closures of a group each epoch of the catalog has, because a catalog
// that was forced to go on without its majority may lack some that replicas know.
const numbersOfEpoch = 1 << 32

// Close records a closure after the one with the given number. If there is another already, it
// returns Conflict.
func (c *Catalog) Close(ctx context.Context, group store.GroupID, after uint64, value []byte) error {
	number := max(after, c.local.Status().Epoch*numbersOfEpoch) + 1
	return c.RecordClosed(ctx, Closure{group, number, value})
}

// RecordClosed records a closure that a replica knows and the catalog lacks, under its old number.
func (c *Catalog) RecordClosed(ctx context.Context, closure Closure) error {
	return c.remote.Put(ctx, closure.key(), closure.Value, store.Condition{Kind: store.IfAbsent})
}

// mostForgotten is how many closures of deleted keyspaces are dropped at a time.
const mostForgotten = 64

// ForgetClosed drops closures of deleted keyspaces, and reports whether there are more.
func (c *Catalog) ForgetClosed(ctx context.Context) (more bool, err error) {
	v := c.view.Load()
	dropped := 0
	for group, closures := range v.closed {
		if _, there := v.KeyspaceByID(group.Keyspace); there {
			continue
		}
		for _, closure := range closures {
			if dropped == mostForgotten {
				return true, nil
			}
			dropped++
			_, revision, err := c.remote.Get(ctx, closure.key())
			if err == nil && revision != 0 {
				err = c.remote.Delete(ctx, closure.key(), revision)
			}
			if err != nil {
				return true, retryable(err)
			}
		}
	}
	return false, nil
}
