package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// maxFormerIDs limits Keyspace.FormerIDs. A restarted node asks the catalog's majority about tokens with an older ID.
const maxFormerIDs = 64

// deriveGates sets the gates of all keyspaces. A staging keyspace is always paused, and says whether its source is.
func (l *layout) deriveGates() {
	l.gates = make(map[uint64]logpb.Gate, len(l.Keyspaces))
	paused := make(map[uint64]bool)
	for _, k := range l.Keyspaces {
		if m := k.Migration; m != nil {
			paused[k.ID], paused[m.SourceID] = true, paused[m.SourceID] || m.SourcePaused
		}
	}
	for i := range l.Keyspaces {
		k := &l.Keyspaces[i]
		switch k.Paused = paused[k.ID]; {
		case k.Paused:
			l.gates[k.ID] = logpb.Gate_GATE_PAUSED
		case k.ReadOnly:
			l.gates[k.ID] = logpb.Gate_GATE_READ_ONLY
		default:
			l.gates[k.ID] = logpb.Gate_GATE_OPEN
		}
	}
}

// Gate returns which writes the replicas of a keyspace may accept, and the revision of the catalog that says so. If the
// keyspace was deleted or replaced, it is paused and exists is false.
func (c *Catalog) Gate(keyspace uint64) (gate logpb.Gate, revision uint64, exists bool) {
	v := c.view.Load()
	if gate, exists = v.gates[keyspace]; !exists {
		gate = logpb.Gate_GATE_PAUSED
	}
	return gate, v.Revision, exists
}

// ErrStaging rejects a call that names a staging keyspace.
var ErrStaging = &store.Error{Code: store.Invalid, Msg: "the keyspace is an unfinished copy of another one", Try: "the name of the original keyspace"}

func migrated(name string) error {
	return &store.Error{
		Code: store.NoSuchKeyspace, Reason: store.KeyspaceMigrated, Keyspace: name,
		Msg: "the groups or the mode of keyspace " + name + " have changed", Try: "the same call again",
	}
}

// PlanMigration returns the copy of a keyspace with another layout, without an ID. w applies to a conversion to ap.
func PlanMigration(t shard.Topology, from shard.Keyspace, mode store.Mode, groups uint32, w store.W, alive func(string) bool) (shard.Keyspace, error) {
	s := Spec{Name: from.Name, Mode: mode, Groups: int(groups), Replicas: min(from.Replicas, CountMembers(t)), W: w}
	switch {
	case from.Mode == store.AP && mode == store.AP:
		s.Policy, s.Durability = from.Policy, from.Durability
	case from.Mode == store.AP && from.Policy != store.LWW:
		return shard.Keyspace{}, &store.Error{
			Code: store.Unsupported, Try: "kvctl export, and import the converted values into a new cp keyspace",
			Msg: fmt.Sprintf("only an lww keyspace can become cp: cp stores one plain value for each key, and has no conflict policy %v", from.Policy),
		}
	}
	s = s.withDefaults(s.Replicas)
	err := s.check()
	if err != nil {
		return shard.Keyspace{}, err
	}
	to := inherit(shard.Keyspace{Mode: mode, Groups: groups, Policy: s.Policy, W: s.W, Durability: s.Durability}, from)
	to.Placement, err = shard.Place(t, alive, s.Replicas, s.Groups, to.LeaderZone)
	return to, err
}

// inherit returns a copy with the name and the settings of its source.
func inherit(k, source shard.Keyspace) shard.Keyspace {
	k.Name, k.OriginID, k.Migration, k.WasCP = source.Name, source.Origin(), nil, source.WasCP || source.Mode == store.CP
	k.Replicas, k.Quota, k.ReadOnly = source.Replicas, source.Quota, source.ReadOnly
	k.FormerIDs = append([]uint64{source.ID}, source.FormerIDs[:min(len(source.FormerIDs), maxFormerIDs-1)]...)
	if k.Mode == source.Mode {
		k.W, k.LeaderZone = source.W, source.LeaderZone
	}
	return k
}

// BeginMigration records the result of PlanMigration as the staging keyspace name, and returns that. t is the topology of the plan.
func (c *Catalog) BeginMigration(ctx context.Context, t shard.Topology, k shard.Keyspace, name string, m shard.Migration) (_ shard.Keyspace, err error) {
	if k.ID, _, err = c.nextID(ctx, k.Name); err != nil {
		return k, err
	}
	k.Name, k.Migration = name, &m
	if err = c.putKeyspace(ctx, k, 0, store.Txn{If: []store.Compare{sameStates(t.Revision)}}); errors.Is(err, store.Conflict) {
		err = &store.Error{Code: store.Conflict, Msg: "another change of the keyspace or of the nodes began at the same moment", Try: "the same command again"}
	}
	return k, err
}

// PauseSource begins or ends the pause of a migration. It always writes the record, so that no earlier request can
// take effect afterwards.
func (c *Catalog) PauseSource(ctx context.Context, staging shard.Keyspace, paused bool) error {
	_, err := c.changeKeyspace(ctx, staging.Name, func(k *shard.Keyspace) (bool, error) {
		if k.ID != staging.ID {
			return false, noSuch(staging.Name)
		}
		k.Migration.SourcePaused = paused
		return true, nil
	})
	return err
}

// Switch replaces a keyspace by its copy. It returns Unavailable if either has changed since a revision of the catalog.
func (c *Catalog) Switch(ctx context.Context, source, staging shard.Keyspace, revision uint64) error {
	record, err := encodeKeyspace(inherit(staging, source))
	if err != nil {
		return err
	}
	txn := &store.Txn{Then: []store.Step{
		{Op: store.Delete, Key: keyspacePrefix + staging.Name},
		{Op: store.Put, Key: keyspacePrefix + source.Name, Value: record},
	}}
	for _, step := range txn.Then {
		txn.If = append(txn.If,
			store.Compare{Key: step.Key, Target: store.TargetVersion, Relation: store.Greater},
			store.Compare{Key: step.Key, Target: store.TargetChanged, Relation: store.Less, Number: revision + 1})
	}
	result, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: txn})
	if err == nil && !result.Held {
		err = &store.Error{Code: store.Unavailable, Msg: "the keyspace was changed during the pause"}
	}
	return err
}

// AbortMigration deletes a staging keyspace, which ends the pause of its source. It does nothing after the switch.
func (c *Catalog) AbortMigration(ctx context.Context, staging shard.Keyspace) error {
	if err := c.deleteRecord(ctx, staging.Name, staging.ID); !errors.Is(err, store.NoSuchKeyspace) {
		return err
	}
	return nil
}
