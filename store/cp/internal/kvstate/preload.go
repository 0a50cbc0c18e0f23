package kvstate

import (
	"context"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// A key that the index lacks must be read from the engine, with its value unless that has a row of its own. This cost
// differs between replicas, so it cannot count as the work of a command. Instead the leader fills its index before
// it proposes a command with many keys, in steps between which other entries are applied.
const (
	fewKeys     = 16 // a command with no more keys is not preloaded
	preloadKeys = 64 // the keys in one step, unless they exceed maxLoadedSize first
)

// Preload puts the keys of a command into the index, if it has many. It returns an error if ctx ends or a record
// cannot be read.
func (m *Machine) Preload(ctx context.Context, c *logpb.Command) error {
	if m.indexed.Load() {
		return nil
	}
	keys, err := m.keysToPreload(c)
	for err == nil && len(keys) > 0 {
		keys, err = m.preloadStep(ctx, keys)
	}
	return err
}

// keysToPreload returns the keys that a command looks up, or none if they are few.
func (m *Machine) keysToPreload(c *logpb.Command) (keys []string, err error) {
	switch c.Op {
	case logpb.Command_OP_REVOKE, logpb.Command_OP_EXPIRE:
		keys, err = m.leaseKeys(c.Lease)
	case logpb.Command_OP_TRANSACT:
		for _, x := range c.Txn.GetIf() {
			keys = append(keys, x.Key)
		}
		for _, steps := range [...][]*logpb.Step{c.Txn.GetThen(), c.Txn.GetElse()} {
			for _, s := range steps {
				keys = append(keys, s.Key)
			}
		}
	}
	if len(keys) <= fewKeys {
		return nil, err
	}
	return keys, err
}

// leaseKeys returns the keys of a lease in the latest view, or none if they are few.
func (m *Machine) leaseKeys(id uint64) ([]string, error) {
	if err := m.Enter(); err != nil {
		return nil, err
	}
	defer m.Leave()
	v, err := m.Latest()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	l, err := v.leaseRow(id)
	if err != nil || l.GetKeys() <= fewKeys {
		return nil, err
	}
	return v.attachedKeys(id)
}

// preloadStep puts the first keys into the index while nothing is applied, and returns the others.
func (m *Machine) preloadStep(ctx context.Context, keys []string) (rest []string, err error) {
	if err := m.Enter(); err != nil {
		return nil, err
	}
	defer m.Leave()
	select {
	case m.writing <- struct{}{}:
		defer func() { <-m.writing }()
	case <-ctx.Done():
		return nil, contract.Expired(ctx, "the leader to apply earlier writes")
	}
	if m.broken {
		return nil, nil // the command fails when it is proposed
	}
	for n, size := 0, 0; len(keys) > 0 && n < preloadKeys && size < maxLoadedSize; keys = keys[1:] {
		if _, known := m.state.index.get(keys[0]); known {
			continue
		}
		meta, err := m.state.committedMeta(keys[0])
		if err != nil {
			return nil, err
		}
		n++
		size += meta.size
	}
	return keys, nil
}
