package transfer

import (
	"bytes"
	"context"
	"errors"
	"math/big"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/store"
)

// write is one attempt to write a batch. Each of its methods makes a key equal to a row, whatever the
// key held before.
type write struct {
	*Keyspace
	session *client.Session
	changed bool // a command was applied, or may have been
}

func (w *write) send(ctx context.Context, c store.Command) error {
	_, err := w.handle.Write(ctx, c, client.In(w.session), client.WithTimeout(w.Timeout))
	w.changed = w.changed || store.OutcomeOf(err) != store.Failed
	return err
}

func (w *write) get(ctx context.Context, key string) (client.Item, error) {
	return w.handle.Get(ctx, key, client.In(w.session), client.WithTimeout(w.Timeout))
}

func putOf(key string, v rowfile.Value) store.Command {
	return store.Command{Op: store.Put, Key: key, Field: v.Name, Value: v.Data, TTL: v.TTL}
}

// batch writes the rows of a batch.
func (w *write) batch(ctx context.Context, rows []rowfile.Row) error {
	switch row := rows[0]; {
	case len(rows) > 1:
		return w.transaction(ctx, rows)
	case w.info.Policy == store.Siblings:
		return w.siblings(ctx, row)
	case w.info.Policy == store.Counter:
		return w.counter(ctx, row)
	case w.info.Policy.Fields() && !row.Partial:
		return w.fields(ctx, row)
	default:
		return w.send(ctx, putOf(row.Key, row.Values[0]))
	}
}

func (w *write) transaction(ctx context.Context, rows []rowfile.Row) error {
	steps := make([]store.Step, len(rows))
	for i, row := range rows {
		steps[i] = store.Step{Op: store.Put, Key: row.Key, Value: row.Values[0].Data, TTL: row.Values[0].TTL}
	}
	return w.send(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{Then: steps}})
}

// siblings replaces all values of the key by the first of the row, and adds the others beside it. A
// put without a context succeeds if the key is absent, so only keys that exist are read.
func (w *write) siblings(ctx context.Context, row rowfile.Row) error {
	first := putOf(row.Key, row.Values[0])
	err := w.send(ctx, first)
	for read := true; read && errors.Is(err, store.Conflict); read = errors.Is(err, store.KeyspaceMigrated) {
		var item client.Item
		if item, err = w.get(ctx, row.Key); err == nil {
			first.Context = item.Context
			err = w.send(ctx, first)
		}
	}
	for _, v := range row.Values[1:] {
		if err != nil {
			break
		}
		put := putOf(row.Key, v)
		put.Blind = true
		err = w.send(ctx, put)
	}
	return err
}

// counter adds the difference between the row and the counter.
func (w *write) counter(ctx context.Context, row rowfile.Row) error {
	want, err := counterOf(row)
	if err != nil {
		return err
	}
	item, err := w.get(ctx, row.Key)
	if err != nil {
		return err
	}
	delta := big.NewInt(want)
	if have, ok := new(big.Int).SetString(string(item.Value), 10); ok {
		delta.Sub(delta, have)
	}
	if item.Found && delta.Sign() == 0 {
		return nil
	}
	if !delta.IsInt64() {
		if err := w.send(ctx, store.Command{Op: store.Delete, Key: row.Key}); err != nil {
			return err
		}
		delta.SetInt64(want)
	}
	return w.send(ctx, store.Command{Op: store.Increment, Key: row.Key, Delta: delta.Int64()})
}

// fields changes the members or fields of the key that differ from those of the row. The others are
// never absent for a reader.
func (w *write) fields(ctx context.Context, row rowfile.Row) error {
	item, err := w.get(ctx, row.Key)
	if err != nil {
		return err
	}
	for _, c := range changes(w.rowOf(item), row) {
		if err := w.send(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// changes returns the commands that turn one set or map into another. Those that free space come
// first, so that no state in between is too large.
func changes(from, to rowfile.Row) []store.Command {
	had := make(map[string]rowfile.Value, len(from.Values))
	for _, v := range from.Values {
		had[v.Name] = v
	}
	var shrinking, growing []store.Command
	for _, v := range to.Values {
		old, found := had[v.Name]
		delete(had, v.Name)
		switch {
		case found && old.TTL == 0 && v.TTL == 0 && bytes.Equal(old.Data, v.Data):
		case found && len(v.Data) <= len(old.Data):
			shrinking = append(shrinking, putOf(to.Key, v))
		default:
			growing = append(growing, putOf(to.Key, v))
		}
	}
	for name := range had {
		shrinking = append(shrinking, store.Command{Op: store.Delete, Key: to.Key, Field: name})
	}
	return slices.Concat(shrinking, growing)
}
