package catalog

import (
	"context"
	"errors"
	"strings"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/store"
)

// DefaultKeyspace returns the name of the keyspace that is database 0 of the Redis protocol, or "" if there is none.
//
// The catalog records the name of the first keyspace. The record outlives that keyspace, so that its clients get
// errors, and not the keys of another application. Earlier releases and restores may leave no record. Then the
// default is the only keyspace, and it is recorded when a second one is added.
func (c *Catalog) DefaultKeyspace() string {
	v := c.view.Load()
	if names := v.defaultCandidates(); v.defaultName == "" && len(names) == 1 {
		return names[0]
	}
	return v.defaultName
}

// canBeDefault reports whether a keyspace can be database 0. One whose name is a positive number is the database
// with that number.
func canBeDefault(name string) bool {
	numbered := strings.Trim(name, "0123456789") == "" && !strings.HasPrefix(name, "0")
	return !numbered && !backup.IsStaging(name)
}

// defaultCandidates returns the names of the keyspaces that can be the default.
func (v *view) defaultCandidates() (names []string) {
	for _, k := range v.Keyspaces {
		if canBeDefault(k.Name) {
			names = append(names, k.Name)
		}
	}
	return names
}

// defaultAfterAdding returns what the record of the default must be once a keyspace with the name is added.
func (v *view) defaultAfterAdding(name string) string {
	switch others := v.defaultCandidates(); {
	case !canBeDefault(name):
	case len(others) == 0:
		return name
	case len(others) == 1 && v.defaultName == "":
		return others[0]
	}
	return v.defaultName
}

// defaultAfterRestoring is defaultAfterAdding for a keyspace of a backup. A backup does not say which of its
// keyspaces was the default, so the order in which they are restored must not decide that.
func (c *Catalog) defaultAfterRestoring(ctx context.Context, v *view, r KeyspaceRestore) (string, error) {
	switch name := v.defaultAfterAdding(r.Name); name {
	case v.defaultName:
		return name, nil
	case r.Name:
		return "", nil
	default:
		_, err := c.RestoredFrom(ctx, r.Backup, name)
		if errors.Is(err, store.AlreadyExists) { // it is not of this backup
			return name, nil
		}
		return "", err
	}
}

// setDefault extends a transaction so that it records the default, or deletes the record if name is "". The
// transaction then fails if the record has changed since the view.
func (v *view) setDefault(t *store.Txn, name string) {
	if name == v.defaultName {
		return
	}
	step := store.Step{Op: store.Put, Key: defaultKey, Value: []byte(name)}
	if name == "" {
		step = store.Step{Op: store.Delete, Key: defaultKey}
	}
	t.If = append(t.If, store.Compare{Key: defaultKey, Target: store.TargetChanged, Relation: store.Less, Number: v.Revision + 1})
	t.Then = append(t.Then, step)
}
