package transfer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/store"
)

// Export calls emit with a row for each key with the Prefix, in key order. It returns the first error of
// emit as it is.
//
// The rows include every write that was acknowledged before the call, unless AllowStale is set. Each
// group is read at one instant. If a node fails or has dropped its view, Export warns and goes on
// after the last key, at a later instant.
func (k *Keyspace) Export(ctx context.Context, emit func(rowfile.Row) error) error {
	e := &export{Keyspace: k, session: k.client.NewSession(), emit: emit}
	if k.info.Mode == store.AP && !k.AllowStale {
		shards := k.info.Shards(k.Prefix)
		err := k.eachGroup(ctx, func(ctx context.Context, shard uint32) error {
			if !slices.Contains(shards, shard) {
				return nil
			}
			return k.catchUp(ctx, e.session, store.Query{Prefix: k.Prefix, Limit: 1, KeysOnly: true}, client.InGroup(shard))
		})
		if err != nil {
			return withStaleHint(err, "again when all replicas run; or --allow-stale, which may miss recent writes")
		}
	}
	var retry backoff
	for {
		from, began := e.last, time.Now()
		err := e.scan(ctx)
		if err == nil || e.emitFailed || !errors.Is(err, store.Compacted) && !store.AsError(err).Retryable() {
			return err
		}
		if e.last != from {
			// The call for a page of a dead node has used the whole timeout, so the next scan gets its own.
			retry, began = backoff{}, time.Now()
			k.Warn(fmt.Sprintf("the keys after %.60q are read at a later instant: %v", e.last, err))
		}
		if !retry.wait(ctx, began, k.Timeout) {
			return err
		}
	}
}

// export is an Export in progress.
type export struct {
	*Keyspace
	session *client.Session
	emit    func(rowfile.Row) error

	last       string // the last key that was handled
	emitFailed bool
}

func (e *export) callOptions(more ...client.Option) []client.Option {
	return append(more, client.In(e.session), client.WithTimeout(e.Timeout))
}

// scan emits the keys after the last one.
func (e *export) scan(ctx context.Context) error {
	scanner, err := e.handle.BeginScan(ctx, store.Query{Prefix: e.Prefix, Key: e.last}, e.callOptions()...)
	if err != nil {
		return err
	}
	defer scanner.Close()
	for item, err := range scanner.Items(ctx) {
		if err == nil && item.Key != e.last {
			err = e.emit(e.rowOf(item))
			e.emitFailed = err != nil
		}
		if err != nil {
			return err
		}
		e.last = item.Key
	}
	return nil
}

// rowOf returns the row of an item that was found.
func (k *Keyspace) rowOf(item client.Item) rowfile.Row {
	row := rowfile.Row{Key: item.Key, Kind: k.Kind(), Values: make([]rowfile.Value, len(item.Values))}
	for i, data := range item.Values {
		v := &row.Values[i]
		switch row.Kind {
		case rowfile.Members:
			v.Name = string(data)
		case rowfile.Fields:
			v.Name, v.Data = item.Fields[i], data
		default:
			v.Data = data
		}
		if item.Remaining != nil {
			v.TTL = item.Remaining[i]
		}
	}
	if row.Kind == rowfile.Single && len(row.Values) > 1 {
		row.Kind = rowfile.Siblings
		// A replica orders siblings by their writers, which differ between keyspaces with equal data.
		slices.SortFunc(row.Values, func(a, b rowfile.Value) int { return cmp.Or(bytes.Compare(a.Data, b.Data), cmp.Compare(a.TTL, b.TTL)) })
	}
	return row
}
