package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// DefaultKeyspace returns the name of the keyspace that is database 0 of the Redis protocol, or "" if there is none.
//
// The catalog records the name of the first keyspace. The record outlives that keyspace, so that its clients get
// errors, and not the keys of another application. Catalogs of older releases may lack it. Then the default is the
// only keyspace, and it is recorded when a second one is added.
func (c *Catalog) DefaultKeyspace() string {
	if name := c.view.Load().currentDefault(); name != backup.NoDefault {
		return name
	}
	return ""
}

// currentDefault returns the record of the default, or else the result of backup.ImpliedDefault.
func (v *view) currentDefault() string {
	if v.defaultName != "" {
		return v.defaultName
	}
	return backup.ImpliedDefault(v.keyspaceNames())
}

func (v *view) keyspaceNames() (names []string) {
	for _, k := range v.Keyspaces {
		names = append(names, k.Name)
	}
	return names
}

// defaultAfterAdding returns what the record of the default must be once a keyspace with the name is created.
func (v *view) defaultAfterAdding(name string) string {
	others := v.keyspaceNames()
	switch implied := backup.ImpliedDefault(others); {
	case !backup.CanBeDefault(name), implied == backup.NoDefault:
		return v.defaultName
	case implied == "" && !slices.ContainsFunc(others, backup.IsStaging): // a restore may bring the default back
		return name
	}
	return cmp.Or(v.currentDefault(), name)
}

// defaultForRestore returns what the record of the default must be before a backup with the saved default is restored.
func (v *view) defaultForRestore(saved string) string { return cmp.Or(v.currentDefault(), saved) }

// PinDefault records the default before a restore, so that it does not depend on which keyspaces exist. The saved
// default of the backup applies only if the cluster has neither a record nor a keyspace that can be the default.
func (c *Catalog) PinDefault(ctx context.Context, saved string) error {
	if saved != "" && saved != backup.NoDefault {
		if err := contract.CheckName("keyspace", saved); err != nil {
			return err
		}
	}
	v, pin := c.view.Load(), new(store.Txn)
	if v.setDefault(pin, v.defaultForRestore(saved)); len(pin.Then) == 0 {
		return nil
	}
	// If the condition fails, another call has just recorded a default, which stays.
	_, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: pin})
	return err
}

// setDefault extends a transaction so that it records the default. The transaction then fails if the record has
// changed since the view.
func (v *view) setDefault(t *store.Txn, name string) {
	if name == v.defaultName {
		return
	}
	t.If = append(t.If, store.Compare{Key: defaultKey, Target: store.TargetChanged, Relation: store.Less, Number: v.Revision + 1})
	t.Then = append(t.Then, store.Step{Op: store.Put, Key: defaultKey, Value: []byte(name)})
}
