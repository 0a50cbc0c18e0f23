package scenario

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// restoredKeys is how many keys a keyspace holds when it is saved.
const restoredKeys = 20

// checkRestorable returns Invalid if none of the keyspaces can be saved and restored.
func checkRestorable(keyspaces []shard.Keyspace) error {
	if slices.ContainsFunc(keyspaces, func(k shard.Keyspace) bool { return k.Mode == store.CP }) {
		return nil
	}
	return &store.Error{Code: store.Invalid, Msg: "the workload has no cp keyspace, and only those can be restored", Try: "the workload register"}
}

// restore saves and restores each cp keyspace, so that the load runs on restored groups.
func (r *run) restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, serveLimit)
	defer cancel()
	for _, k := range r.keyspaces {
		if k.Mode != store.CP {
			continue
		}
		r.progress("saving and restoring the keyspace %s", k.Name)
		if err := r.restoreKeyspace(ctx, k.Name); err != nil {
			return fmt.Errorf("save and restore %s: %w", k.Name, err)
		}
	}
	for { // a follower may not have applied the last deletes yet
		err := workload.Empty(ctx, r.cluster, r.keyspaces)
		if err == nil || sleep.For(ctx, pollInterval) != nil {
			return err
		}
	}
}

// restoreKeyspace saves keys, deletes them, and restores them. It returns an error if they are not
// as they were. It leaves the keyspace empty.
func (r *run) restoreKeyspace(ctx context.Context, name string) error {
	var saved bytes.Buffer
	err := r.withKeyspace(ctx, name, func(k *client.Keyspace) error {
		put := func(key string) error {
			_, err := k.Put(ctx, key, []byte(key))
			return err
		}
		if err := forEachKey(put); err != nil {
			return err
		}
		if err := k.Save(ctx, &saved); err != nil {
			return err
		}
		return deleteKeys(ctx, k)
	})
	if err != nil {
		return err
	}
	return r.withKeyspace(ctx, name, func(k *client.Keyspace) error {
		if _, err := k.Restore(ctx, bytes.NewReader(saved.Bytes())); err != nil {
			return err
		}
		verify := func(key string) error {
			item, err := k.Get(ctx, key)
			if err == nil && string(item.Value) != key {
				err = fmt.Errorf("after the restore, %s is %q", key, item.Value)
			}
			return err
		}
		if err := forEachKey(verify); err != nil {
			return err
		}
		if err := deleteKeys(ctx, k); err != nil {
			return err
		}
		absent, err := k.Get(ctx, "absent")
		r.configs[r.loadOf(name)].Unwatched = absent.Revision
		return err
	})
}

func deleteKeys(ctx context.Context, k *client.Keyspace) error {
	return forEachKey(func(key string) error {
		_, err := k.Delete(ctx, key)
		return err
	})
}

// forEachKey calls do for all saved keys at the same time, and returns all errors.
func forEachKey(do func(key string) error) error {
	errs := make([]error, restoredKeys)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { errs[i] = do(fmt.Sprintf("restored/%d", i)) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// withKeyspace calls do with a keyspace of a new client, whose session has seen nothing.
func (r *run) withKeyspace(ctx context.Context, name string, do func(*client.Keyspace) error) error {
	c, err := r.cluster.Client(ctx, "")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return do(c.Keyspace(name))
}
