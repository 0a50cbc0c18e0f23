package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// KeyspaceConfig describes a keyspace. Name and Mode are required. Other zero fields have the
// defaults of kvctl keyspace create.
type KeyspaceConfig struct {
	Name       string
	Mode       store.Mode
	Groups     uint32           // 1 if zero; kvctl keyspace alter changes it, and the mode
	Replicas   uint32           // replicas of each group; one per node, up to 5, if zero
	Policy     store.Policy     // ap: LWW if zero
	W          store.W          // ap: WLocal if zero
	Durability store.Durability // ap: Fsync if zero
	LeaderZone string           // cp: see Client.SetLeaderZone
	Quota      uint64           // in bytes; none if zero: see Client.SetQuota
	ReadOnly   bool             // set by kvctl keyspace alter --read-only; a new keyspace cannot have it
}

func (k KeyspaceConfig) request() *kvpb.CreateKeyspaceRequest {
	r := &kvpb.CreateKeyspaceRequest{Name: k.Name, Mode: k.Mode.String(), Groups: k.Groups, Replicas: k.Replicas, LeaderZone: k.LeaderZone, QuotaBytes: k.Quota}
	if k.Policy != 0 {
		r.Conflict = k.Policy.String()
	}
	if k.W != store.WDefault {
		r.W = k.W.String()
	}
	if k.Durability != 0 {
		r.Durability = k.Durability.String()
	}
	return r
}

func configOf(k shard.Keyspace) KeyspaceConfig {
	return KeyspaceConfig{
		Name: k.Name, Mode: k.Mode, Groups: k.Groups, Replicas: uint32(len(k.Members(0))),
		Policy: k.Policy, W: k.W, Durability: k.Durability, LeaderZone: k.LeaderZone, Quota: k.Quota, ReadOnly: k.ReadOnly,
	}
}

// keyspaceTimeout bounds the change of a keyspace if its context has no deadline.
const keyspaceTimeout = time.Minute

// CreateKeyspace creates a keyspace, waits until all its groups serve, and returns a handle on it.
// Without a deadline it fails after a minute without progress.
//
// If the name is taken, the error is AlreadyExists. NotReplicated means that the keyspace exists and
// a group does not serve yet, and Unknown that it may exist: see Keyspaces.
func (c *Client) CreateKeyspace(ctx context.Context, cfg KeyspaceConfig) (*Keyspace, error) {
	if cfg.Mode == 0 {
		return nil, &store.Error{Code: store.Invalid, Op: "create", Keyspace: cfg.Name, Msg: "the keyspace has no mode", Try: "store.CP or store.AP"}
	}
	if cfg.ReadOnly {
		return nil, &store.Error{Code: store.Invalid, Op: "create", Keyspace: cfg.Name, Msg: "a new keyspace cannot be read-only", Try: "a KeyspaceConfig without ReadOnly"}
	}
	timed := usualTimeout{length: keyspaceTimeout, soft: true}.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	made := new(kvpb.CreateKeyspaceResponse)
	node, err := c.changeCatalog(ctx, "create", cfg.Name, kvpb.Admin_CreateKeyspace_FullMethodName, cfg.request(), made)
	if err != nil {
		return nil, err
	}
	c.learnChange(ctx, node, func(t *shard.Topology) bool { return listed(t, made.GetKeyspace().GetId()) })
	k := c.Keyspace(cfg.Name)
	if err := k.serves(ctx, made.GetKeyspace().GetGroups()); err != nil {
		return nil, &store.Error{
			Code: store.NotReplicated, Op: "create", Keyspace: cfg.Name, Cause: err,
			Msg: "the keyspace exists, but does not serve yet", Try: "kvctl cluster status",
		}
	}
	return k, nil
}

// serves reads from each group. Denied is no error: who may create a keyspace need not have the
// right to read it.
func (k *Keyspace) serves(ctx context.Context, groups uint32) error {
	for shard := range groups {
		_, err := k.Read(ctx, store.Query{Limit: 1, KeysOnly: true}, InGroup(shard), In(k.c.NewSession()))
		if err != nil && store.AsError(err).Code != store.Denied {
			return err
		}
		deadline.Renew(ctx)
	}
	return nil
}

// Keyspaces returns the keyspaces of the cluster as a node knows them now, in the order of their
// names.
func (c *Client) Keyspaces(ctx context.Context) ([]KeyspaceConfig, error) {
	t, err := c.Topology(ctx)
	if err != nil {
		return nil, err
	}
	var out []KeyspaceConfig
	for _, k := range t.Keyspaces {
		if k.ID != contract.CatalogKeyspace {
			out = append(out, configOf(k))
		}
	}
	return out, nil
}

// AlterKeyspace changes how many replicas each group of a keyspace has, and waits until they have the data. Without a
// deadline it takes a minute at most. If the error is Unknown, the change may still continue.
func (c *Client) AlterKeyspace(ctx context.Context, name string, replicas uint32) error {
	timed := usualTimeout{length: keyspaceTimeout}.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	r := &kvpb.AlterKeyspaceRequest{Name: name, Replicas: replicas}
	node, err := c.changeCatalog(ctx, "alter", name, kvpb.Admin_AlterKeyspace_FullMethodName, r, new(kvpb.AlterKeyspaceResponse))
	if err != nil {
		return err
	}
	c.learnChange(ctx, node, func(t *shard.Topology) bool {
		k, _ := t.Keyspace(name)
		return len(k.Members(0)) == int(replicas)
	})
	return nil
}

// SetLeaderZone sets the zone that the leaders of a cp keyspace prefer. "" removes the preference. It returns when
// the zone is recorded, and the leaders move afterwards. Without a deadline it takes a minute at most.
//
// The error is Invalid if no node is in the zone, and Unsupported for an ap keyspace.
func (c *Client) SetLeaderZone(ctx context.Context, name, zone string) error {
	r := &kvpb.AlterKeyspaceRequest{Name: name, LeaderZone: &zone}
	return c.alterSetting(ctx, r, func(k shard.Keyspace) bool { return k.LeaderZone == zone })
}

// SetQuota sets a soft limit on the bytes of the keys and values in a keyspace, counted once for all replicas. 0
// removes it. While the keyspace is at or above its quota, puts, increments and transactions that contain one fail
// with QuotaExceeded and the reason store.KeyspaceFull. Reads and deletes continue.
//
// Without a deadline it takes a minute at most.
func (c *Client) SetQuota(ctx context.Context, name string, bytes uint64) error {
	r := &kvpb.AlterKeyspaceRequest{Name: name, QuotaBytes: &bytes}
	return c.alterSetting(ctx, r, func(k shard.Keyspace) bool { return k.Quota == bytes })
}

// alterSetting sends a request, and waits until the client knows the changed keyspace.
func (c *Client) alterSetting(ctx context.Context, r *kvpb.AlterKeyspaceRequest, changed func(shard.Keyspace) bool) error {
	name := r.GetName()
	timed := usualTimeout{length: keyspaceTimeout}.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	node, err := c.changeCatalog(ctx, "alter", name, kvpb.Admin_AlterKeyspace_FullMethodName, r, new(kvpb.AlterKeyspaceResponse))
	if err == nil {
		c.learnChange(ctx, node, func(t *shard.Topology) bool {
			k, _ := t.Keyspace(name)
			return changed(k)
		})
	}
	return err
}

// DeleteKeyspace deletes a keyspace and everything in it. If there is none, the error is
// NoSuchKeyspace. Without a deadline it takes a minute at most. A node that is disconnected deletes
// its replicas when it learns of this.
func (c *Client) DeleteKeyspace(ctx context.Context, name string) error {
	timed := usualTimeout{length: keyspaceTimeout}.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	k, err := c.lookUp(ctx, name)
	if err != nil {
		return c.Keyspace(name).explain(err)
	}
	r := &kvpb.DeleteKeyspaceRequest{Name: name}
	node, err := c.changeCatalog(ctx, "delete", name, kvpb.Admin_DeleteKeyspace_FullMethodName, r, new(kvpb.DeleteKeyspaceResponse))
	if err != nil {
		return err
	}
	c.learnChange(ctx, node, func(t *shard.Topology) bool { return !listed(t, k.ID) })
	return nil
}

// changeCatalog sends a request of the admin API to the leader of the catalog or, with Config.At, to
// that node, and returns the name of the node. The request is repeated only if it was certainly not
// applied.
func (c *Client) changeCatalog(ctx context.Context, op, keyspace, method string, request, response proto.Message) (node string, err error) {
	if err := c.contact(ctx, ""); err != nil {
		return "", c.Keyspace(keyspace).explain(err)
	}
	catalog, _ := c.router.Topology().KeyspaceByID(contract.CatalogKeyspace)
	k := c.newCall(call.CatalogChange, op, &catalog, contract.CatalogGroup)
	if c.cfg.At != "" {
		k.Pick = func([]string) []string { return []string{c.cfg.At} }
	}
	k.Send = func(ctx context.Context, cc *transport.Conn) (transport.Reach, error) {
		if c.cfg.At == "" {
			if came, err := leadsCatalog(ctx, cc, k.Node); err != nil {
				return came, err
			}
		}
		came, err := cc.Unary(ctx, method, request, response)
		if came == transport.Unanswered {
			came = call.ReachOf(err)
		}
		return came, err
	}
	if err = k.Run(ctx); err == nil {
		return k.Node, nil
	}
	e := storeerr.Copy(err)
	e.Keyspace, e.Group = keyspace, store.GroupID{} // not the catalog's
	return "", e
}

// leadsCatalog returns NotLeader if the node does not lead the catalog. A node that is
// disconnected from the majority also accepts changes of the catalog, and retries them until the deadline.
func leadsCatalog(ctx context.Context, cc *transport.Conn, node string) (transport.Reach, error) {
	ctx, cancel := health.WithAttemptDeadline(ctx)
	defer cancel()
	s := new(kvpb.StatusResponse)
	if _, err := cc.Unary(ctx, kvpb.Admin_Status_FullMethodName, new(kvpb.StatusRequest), s); err != nil {
		return transport.Unsent, transport.AsRead(err)
	}
	for _, r := range s.GetReplicas() {
		if r.GetGroup() == contract.CatalogGroup.String() && r.GetLeader() != node {
			return transport.Answered, &store.Error{Code: store.NotLeader, Node: node, Leader: r.GetLeader()}
		}
	}
	return transport.Answered, nil
}

// learnChange fetches the topology from the node that has made a change until done returns true for
// it, so that later calls of this client see the change. It gives up if the node does not answer.
func (c *Client) learnChange(ctx context.Context, node string, done func(*shard.Topology) bool) {
	ctx, cancel := health.WithAttemptDeadline(ctx)
	defer cancel()
	for {
		_, err := c.discovery.Ask(ctx, transport.Endpoint{Node: node}, "")
		if err != nil || done(c.router.Topology()) || c.pause(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

func listed(t *shard.Topology, id uint64) bool {
	_, ok := t.KeyspaceByID(id)
	return ok
}
