package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/revision"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Limits of a keyspace.
const (
	maxReplicas     = 7
	defaultReplicas = 5
	idAttempts      = 8 // concurrent creations one may lose to before giving up
)

// Spec describes a keyspace to create. Zero fields have defaults.
type Spec struct {
	Name       string
	Mode       store.Mode
	Replicas   int // 0: as many as there are nodes, at most 5
	Groups     int // 0: 1
	Policy     store.Policy
	W          store.W
	Durability store.Durability
	LeaderZone string
	Quota      uint64
}

// CreateKeyspace chooses nodes for the groups and records the keyspace. It returns when a majority
// of the catalog has the record, which may be before the groups serve. A node that is not alive gets
// replicas only if the others are too few.
func (c *Catalog) CreateKeyspace(ctx context.Context, s Spec, alive func(node string) bool) (shard.Keyspace, error) {
	t := c.Topology()
	s = s.withDefaults(CountMembers(t))
	if err := s.check(); err != nil {
		return shard.Keyspace{}, err
	}
	if err := c.checkLeaderZone(ctx, s.Name, s.Mode, s.LeaderZone); err != nil {
		return shard.Keyspace{}, err
	}
	placement, err := shard.Place(t, alive, s.Replicas, s.Groups, s.LeaderZone)
	if err != nil {
		return shard.Keyspace{}, err
	}
	id, nameUsed, err := c.nextID(ctx, s.Name)
	if err != nil {
		return shard.Keyspace{}, err
	}
	k := shard.Keyspace{
		ID: id, Name: s.Name, Mode: s.Mode, Groups: uint32(s.Groups), LeaderZone: s.LeaderZone, Quota: s.Quota,
		Policy: s.Policy, W: s.W, Durability: s.Durability, Placement: placement, Replicas: s.Replicas,
	}
	if nameUsed && k.Mode == store.CP {
		k.FirstRevision = revision.After(0, c.Clock())
	}
	for range idAttempts {
		v, also := c.view.Load(), store.Txn{If: []store.Compare{sameStates(t.Revision)}}
		v.setDefault(&also, v.defaultAfterAdding(k.Name))
		if err := c.putKeyspace(ctx, k, 0, also); !errors.Is(err, store.Conflict) {
			return k, err
		}
		if _, _, err := c.rawRecordOf(ctx, k.Name); !errors.Is(err, store.NoSuchKeyspace) {
			return shard.Keyspace{}, cmp.Or(err, error(hint.NameTaken.On(&store.Error{
				Code: store.AlreadyExists, Keyspace: k.Name, Msg: "there is a keyspace " + k.Name,
			}, k.Name)))
		}
		c.Sync(ctx) // if it fails, so does the next attempt
		t = c.Topology()
		if k.Placement, err = shard.Place(t, alive, s.Replicas, s.Groups, s.LeaderZone); err != nil {
			return shard.Keyspace{}, err
		}
	}
	return shard.Keyspace{}, &store.Error{Code: store.Unavailable, Keyspace: k.Name, Msg: "the nodes changed at the same moment; nothing was changed"}
}

// putKeyspace writes the record of a keyspace, together with the steps of also. It returns Conflict unless the
// record has the revision, which is 0 if there is none, and the conditions of also hold.
func (c *Catalog) putKeyspace(ctx context.Context, k shard.Keyspace, revision uint64, also store.Txn) error {
	value, err := encodeKeyspace(k)
	if err != nil {
		return err
	}
	key := keyspacePrefix + k.Name
	result, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{
		If:   append([]store.Compare{{Key: key, Target: store.TargetChanged, Relation: store.Equal, Number: revision}}, also.If...),
		Then: append([]store.Step{{Op: store.Put, Key: key, Value: value}}, also.Then...),
	}})
	if err == nil && !result.Held {
		return &store.Error{Code: store.Conflict}
	}
	return err
}

// sameStates is the condition that no node has changed its state since a revision of the catalog. A record that gives
// the only replicas of a group to nodes needs it, because one of them may have been removed meanwhile.
func sameStates(seen uint64) store.Compare {
	return store.Compare{Key: statesKey, Target: store.TargetChanged, Relation: store.Less, Number: seen + 1}
}

func (s Spec) withDefaults(nodes int) Spec {
	s.Replicas, s.Groups = cmp.Or(s.Replicas, min(nodes, defaultReplicas)), cmp.Or(s.Groups, 1)
	if s.Mode == store.AP {
		s.Policy, s.W, s.Durability = cmp.Or(s.Policy, store.LWW), cmp.Or(s.W, store.WLocal), cmp.Or(s.Durability, store.Fsync)
	}
	return s
}

func (s Spec) check() error {
	if err := contract.CheckName("keyspace", s.Name); err != nil {
		return err
	}
	invalid := func(format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Keyspace: s.Name, Msg: fmt.Sprintf(format, args...)}
	}
	switch {
	case s.Mode != store.CP && s.Mode != store.AP:
		return hint.NeedsMode.On(&store.Error{Code: store.Invalid, Keyspace: s.Name, Msg: "the keyspace has no mode"})
	case s.Mode == store.CP && (s.Policy != 0 || s.W != 0 || s.Durability != 0):
		return hint.OnlyForAP.On(&store.Error{
			Code: store.Unsupported, Keyspace: s.Name,
			Msg: "a conflict policy, w and a durability belong to ap keyspaces: cp has no conflicts, always a majority, and always fsync",
		})
	case s.Replicas < 1 || s.Replicas > maxReplicas:
		return invalid("%d replicas, it must be between 1 and %d", s.Replicas, maxReplicas)
	case s.Groups < 1 || s.Groups > shard.MaxGroups:
		return invalid("%d groups, it must be between 1 and %d", s.Groups, shard.MaxGroups)
	}
	return nil
}

// checkLeaderZone returns an error unless a keyspace may prefer the zone, or the zone is "".
func (c *Catalog) checkLeaderZone(ctx context.Context, keyspace string, mode store.Mode, zone string) error {
	if zone == "" {
		return nil
	}
	if mode != store.CP {
		return &store.Error{Code: store.Unsupported, Keyspace: keyspace, Msg: "an ap keyspace has no leaders", Try: "no leader zone, or a cp keyspace"}
	}
	c.Sync(ctx) // the zone's first node may have just joined
	zones, try := c.Topology().Zones(), "start the nodes with kvnode --zone"
	if slices.Contains(zones, zone) {
		return nil
	}
	if len(zones) > 0 {
		try = "one of the zones " + strings.Join(zones, ", ")
	}
	return &store.Error{Code: store.Invalid, Keyspace: keyspace, Msg: fmt.Sprintf("no node is in the zone %.64q", zone), Try: try}
}

// Settings has the settings of a keyspace that change in place. Zero fields stay as they are.
type Settings struct {
	Replicas   int // the catalog's leader then plans the changes, one member of a group at a time
	LeaderZone *string
	Quota      *uint64
	W          store.W
	ReadOnly   *bool
}

// AlterKeyspace records settings of a keyspace.
func (c *Catalog) AlterKeyspace(ctx context.Context, name string, s Settings) (shard.Keyspace, error) {
	return c.changeKeyspace(ctx, name, func(k *shard.Keyspace) (bool, error) {
		if err := c.checkSettings(ctx, *k, s); err != nil {
			return false, err
		}
		before := *k
		k.Replicas, k.W = cmp.Or(s.Replicas, k.Replicas), cmp.Or(s.W, k.W)
		k.LeaderZone, k.Quota, k.ReadOnly = *cmp.Or(s.LeaderZone, &k.LeaderZone), *cmp.Or(s.Quota, &k.Quota), *cmp.Or(s.ReadOnly, &k.ReadOnly)
		return !reflect.DeepEqual(*k, before), nil
	})
}

func (c *Catalog) checkSettings(ctx context.Context, k shard.Keyspace, s Settings) (err error) {
	if s.Replicas != 0 || s == (Settings{}) {
		err = c.checkAlter(k, s.Replicas)
	}
	if err == nil && s.LeaderZone != nil {
		err = c.checkLeaderZone(ctx, k.Name, k.Mode, *s.LeaderZone)
	}
	if err == nil && s.W != store.WDefault && k.Mode == store.CP {
		return hint.WNeedsAP.On(&store.Error{Code: store.Unsupported, Keyspace: k.Name, Msg: "w belongs to ap keyspaces: cp always writes to a majority"})
	}
	return err
}

// changeKeyspace passes the record of a keyspace to change, and writes it if change returns true. It
// begins again if others have changed the record meanwhile, or if one of the further conditions does not hold.
func (c *Catalog) changeKeyspace(ctx context.Context, name string, change func(*shard.Keyspace) (bool, error), also ...store.Compare) (shard.Keyspace, error) {
	for range idAttempts {
		k, revision, err := c.recordOf(ctx, name)
		if err != nil {
			return k, err
		}
		if changed, err := change(&k); !changed {
			return k, err
		}
		if err := c.putKeyspace(ctx, k, revision, store.Txn{If: also}); !errors.Is(err, store.Conflict) {
			return k, err
		}
	}
	return shard.Keyspace{}, &store.Error{Code: store.Unavailable, Keyspace: name, Msg: "others changed the keyspace's record at the same moment"}
}

func (c *Catalog) checkAlter(k shard.Keyspace, replicas int) error {
	nodes := CountMembers(c.Topology())
	switch {
	case replicas < 1 || replicas > maxReplicas:
		return hint.ReplicaCount.On(&store.Error{Code: store.Invalid, Op: "alter", Keyspace: k.Name, Msg: fmt.Sprintf("%d replicas, it must be between 1 and %d", replicas, maxReplicas)})
	case replicas > nodes:
		return advice.Format("%v first, or fewer replicas", advice.AddNode()).On(&store.Error{
			Code: store.Invalid, Op: "alter", Keyspace: k.Name, Msg: fmt.Sprintf("%d replicas need as many nodes, and the cluster has %d", replicas, nodes),
		})
	}
	return nil
}

// DeleteKeyspace deletes the record, even if it cannot be decoded. The nodes drop their replicas when they
// learn of it.
//
// It also ends a restore of that name. The restore has begun before the keyspace was created, so it would
// continue at lower revisions than the keyspace has used.
func (c *Catalog) DeleteKeyspace(ctx context.Context, name string) error {
	if _, _, err := c.rawRecordOf(ctx, name); err != nil {
		return err
	}
	if err := c.deleteRecord(ctx, backup.StagingName(name), 0); err != nil && !errors.Is(err, store.NoSuchKeyspace) {
		return err
	}
	return c.deleteRecord(ctx, name, 0)
}

// deleteRecord deletes the keyspace with the name if its ID is meant, or if that is 0.
func (c *Catalog) deleteRecord(ctx context.Context, name string, meant uint64) error {
	for attempt := range idAttempts { // moves of replicas change the record too
		b, revision, err := c.rawRecordOf(ctx, name)
		if err != nil {
			return err
		}
		k, _ := decodeKeyspace(b) // a damaged record has the ID 0
		if (attempt > 0 || meant != 0) && k.ID != meant {
			return noSuch(name) // it was deleted, and another keyspace has the name now
		}
		meant = k.ID
		if err = c.remote.Delete(ctx, keyspacePrefix+name, revision); !errors.Is(err, store.Conflict) {
			return err
		}
	}
	return &store.Error{Code: store.Unavailable, Keyspace: name, Msg: "others changed the keyspace's record at the same moment"}
}

// Begin records that a member of a group changes. It returns Conflict if the record of the group
// has changed since the step was planned.
func (c *Catalog) Begin(ctx context.Context, step shard.Step) error {
	return c.changeGroup(ctx, step.Keyspace, step.Shard, func(shard.Move) ([]string, shard.Move) { return step.Members, step.Move })
}

// Settle records that a cp group has its intended members, once its configuration says so. Until
// then leaving members stay in the record, so that nobody drops a replica that still counts.
func (c *Catalog) Settle(ctx context.Context, k shard.Keyspace, s uint32) error {
	return c.changeGroup(ctx, k, s, func(m shard.Move) ([]string, shard.Move) { return k.Target(s), shard.Move{Changes: m.Changes + 1} })
}

// Entered records that a joining member of an ap group has caught up. It counts from the next epoch
// on.
func (c *Catalog) Entered(ctx context.Context, k shard.Keyspace, s uint32, node string) error {
	return c.changeGroup(ctx, k, s, func(m shard.Move) ([]string, shard.Move) {
		if mutant.DropSourceEarly {
			return k.Target(s), shard.Move{Changes: m.Changes + 1}
		}
		return k.Members(s), shard.Move{Joining: shard.Without(m.Joining, []string{node}), Leaving: m.Leaving, Changes: m.Changes + 1}
	})
}

// Left records that a leaving member of an ap group is gone.
func (c *Catalog) Left(ctx context.Context, k shard.Keyspace, s uint32, node string) error {
	return c.changeGroup(ctx, k, s, func(m shard.Move) ([]string, shard.Move) {
		gone := []string{node}
		return shard.Without(k.Members(s), gone), shard.Move{Joining: shard.Without(m.Joining, gone), Leaving: shard.Without(m.Leaving, gone), Changes: m.Changes + 1}
	})
}

// changeGroup changes the record of one group, if that is still as in k. Other groups of the
// keyspace may change at the same time.
func (c *Catalog) changeGroup(ctx context.Context, k shard.Keyspace, s uint32, change func(shard.Move) ([]string, shard.Move)) error {
	_, err := c.changeKeyspace(ctx, k.Name, func(now *shard.Keyspace) (bool, error) {
		if err := checkUnchanged(k, *now, s); err != nil {
			return false, err
		}
		before := now.Move(s)
		now.Placement[s], now.Moves[s] = change(before)
		now.Moves[s].Generation = before.Generation
		return true, nil
	})
	return err
}

// checkUnchanged returns an error unless a group has the same record in both states of its keyspace.
func checkUnchanged(before, now shard.Keyspace, s uint32) error {
	if now.ID != before.ID {
		return noSuch(before.Name)
	}
	if now.Move(s).Changes != before.Move(s).Changes || !slices.Equal(now.Members(s), before.Members(s)) {
		return &store.Error{Code: store.Conflict, Keyspace: now.Name, Msg: "the group's members changed at the same moment"}
	}
	return nil
}

// Fresh returns the keyspace as the majority has it now. If it was deleted, or created again under
// its name, the error is NoSuchKeyspace.
func (c *Catalog) Fresh(ctx context.Context, k shard.Keyspace) (shard.Keyspace, error) {
	now, _, err := c.recordOf(ctx, k.Name)
	if err == nil && now.ID != k.ID {
		err = noSuch(k.Name)
	}
	return now, err
}

func (c *Catalog) recordOf(ctx context.Context, name string) (shard.Keyspace, uint64, error) {
	b, revision, err := c.rawRecordOf(ctx, name)
	if err != nil {
		return shard.Keyspace{}, 0, err
	}
	k, err := decodeKeyspace(b)
	return k, revision, err
}

// rawRecordOf reads the record of a keyspace from the majority, and does not decode it.
func (c *Catalog) rawRecordOf(ctx context.Context, name string) ([]byte, uint64, error) {
	if err := contract.CheckName("keyspace", name); err != nil {
		return nil, 0, err
	}
	b, revision, err := c.remote.Get(ctx, keyspacePrefix+name)
	if err == nil && b == nil {
		err = noSuch(name)
	}
	return b, revision, err
}

func decodeKeyspace(b []byte) (shard.Keyspace, error) {
	r := new(logpb.CatalogKeyspace)
	if err := proto.Unmarshal(b, r); err != nil {
		return shard.Keyspace{}, err
	}
	k := shard.Keyspace{ID: r.Id, Name: r.Name, Groups: r.Groups, Replicas: int(r.Replicas), FirstRevision: r.FirstRevision, LeaderZone: r.LeaderZone, Quota: r.QuotaBytes}
	k.ReadOnly, k.OriginID, k.FormerIDs, k.Copied, k.WasCP = r.ReadOnly, r.OriginId, r.FormerIds, r.Copied, r.WasCp
	if r.SourceId != 0 {
		k.Migration = &shard.Migration{SourceID: r.SourceId, Coordinator: r.Coordinator, SourcePaused: r.SourcePaused}
	}
	for _, g := range r.Placement {
		k.Placement = append(k.Placement, g.Members)
		k.Moves = append(k.Moves, shard.Move{
			Joining: g.Joining, Leaving: g.Leaving, Changes: g.Changes, Generation: g.Generation, Recovering: g.Recovering,
		})
	}
	if k.Replicas == 0 && len(k.Placement) > 0 {
		k.Replicas = len(k.Target(0))
	}
	var errs [4]error
	k.Mode, errs[0] = store.ParseMode(r.Mode)
	k.Policy, errs[1] = store.ParsePolicy(r.Conflict)
	k.W, errs[2] = store.ParseW(r.W)
	k.Durability, errs[3] = store.ParseDurability(r.Durability)
	return k, errors.Join(errs[:]...)
}

func encodeKeyspace(k shard.Keyspace) ([]byte, error) {
	r := &logpb.CatalogKeyspace{
		Id: k.ID, Name: k.Name, Mode: k.Mode.String(), Groups: k.Groups, Replicas: uint32(k.Replicas), FirstRevision: k.FirstRevision,
		LeaderZone: k.LeaderZone, QuotaBytes: k.Quota, ReadOnly: k.ReadOnly, OriginId: k.OriginID, FormerIds: k.FormerIDs, Copied: k.Copied, WasCp: k.WasCP,
	}
	if m := k.Migration; m != nil {
		r.SourceId, r.Coordinator, r.SourcePaused = m.SourceID, m.Coordinator, m.SourcePaused
	}
	if k.Mode == store.AP {
		r.Conflict, r.W, r.Durability = k.Policy.String(), k.W.String(), k.Durability.String()
	}
	for i, members := range k.Placement {
		m := k.Move(uint32(i))
		r.Placement = append(r.Placement, &logpb.CatalogGroup{
			Members: members, Joining: m.Joining, Leaving: m.Leaving, Changes: m.Changes,
			Generation: m.Generation, Recovering: m.Recovering,
		})
	}
	return proto.Marshal(r)
}
