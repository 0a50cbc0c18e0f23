package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// request is a read, a write or a watch.
type request interface {
	GetCluster() string
	GetKeyspace() string
	GetKeyspaceId() uint64
	GetShard() uint32
	GetToken() []byte
	GetUser() string
}

// place is where a request is served, with the session that it carries.
type place struct {
	topology shard.Topology
	keyspace shard.Keyspace
	group    store.GroupID
	session  token.Token
	replica  Replica
	level    store.Level // of a read
	refused  Limit       // that has refused the request
	wait     sessionWait
}

var errNoCluster = &store.Error{Code: store.Unavailable, Msg: "this node belongs to no cluster yet"}

// find fills an empty place with where the request is served. key is empty if the request concerns the whole group,
// or several keys, which holds must check. After an error the place has what was found until then,
// for explain.
func (s *kv) find(ctx context.Context, p *place, r request, key string) (err error) {
	p.topology = s.node.Topology()
	if p.topology.Cluster == "" {
		return errNoCluster
	}
	if err := checkIncarnation(ctx, p.topology.Incarnation()); err != nil {
		return err
	}
	if asked := r.GetCluster(); asked != "" && asked != p.topology.Cluster {
		// Clients in other languages may name their cluster only here.
		return &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("this node belongs to cluster %.8s, not %s", p.topology.Cluster, format.ID(asked))}
	}
	if err := s.cfg.authorize(ctx, r.GetUser(), 0, auth.Target{}); err != nil {
		return err // before it learns what there is
	}
	if p.session, err = s.tokens.Decode(r.GetToken()); err != nil {
		return err
	}
	if err := cmp.Or(p.session.Check(p.topology.Cluster, p.topology.Epoch), s.node.Sessions().CheckMark(p.session.Spilled().Mark)); err != nil {
		return err
	}
	keyspace, err := s.node.Keyspace(ctx, r.GetKeyspaceId(), r.GetKeyspace())
	if keyspace != nil {
		p.keyspace = *keyspace
	}
	if err != nil {
		return err
	}
	p.group = store.GroupID{Keyspace: p.keyspace.ID, Shard: r.GetShard()}
	if p.group.Shard >= p.keyspace.Groups || (key != "" && p.keyspace.Shard(key) != p.group.Shard) {
		return p.wrongGroup()
	}
	replica, ok := s.node.Replica(p.group)
	if !ok && p.keyspace.Move(p.group.Shard).Recovering {
		return &store.Error{
			Code: store.Unavailable, Try: "kvctl doctor",
			Msg: "group " + p.group.String() + " has lost all replicas, and its recovery is not finished",
		}
	}
	if !ok && p.keyspace.Mode == store.CP {
		// The group has moved. NotLeader costs the client no attempt.
		return &store.Error{Code: store.NotLeader, Leader: p.topology.Leaders[p.group], Msg: "this node holds no replica of group " + p.group.String()}
	}
	if !ok {
		return &store.Error{Code: store.Unavailable, Msg: "this node holds no replica of group " + p.group.String(), Try: "one of its members"}
	}
	if p.lacksRestore(replica) && !backup.IsStaging(r.GetKeyspace()) { // the restore itself waits until the empty group serves
		refusal := &store.Error{Code: store.Unavailable, Msg: "this replica has not applied the restore of its keyspace yet"}
		if p.keyspace.Mode == store.CP {
			refusal.Code, refusal.Leader = store.NotLeader, p.topology.Leaders[p.group]
		}
		return refusal
	}
	p.replica = replica
	return nil
}

// firstRestore is the beginning of the epoch that the first restore gives a cp group.
var firstRestore = token.EncodeEntry([]token.Component{{ID: 1, N: 1}})

// lacksRestore reports whether the replica may lack data of the backup that was restored into its group. The
// keyspace gets its name when a majority has the data, and never had an empty or partial state under it.
func (p *place) lacksRestore(r Replica) bool {
	if !p.keyspace.FromBackup {
		return false
	}
	move := p.keyspace.Move(p.group.Shard)
	// A group that was lost and recovered has other epochs, and none of its replicas serves too early.
	if move.Generation > 0 {
		return false
	}
	if p.keyspace.Mode == store.AP {
		// The catalog makes such a member a joining one before the keyspace gets its name. The replica learns
		// that a moment later than the node.
		return !mutant.ServeRestoreEarly && (backup.IsStaging(p.keyspace.Name) || slices.Contains(move.Joining, p.topology.Node))
	}
	h, _ := r.Holding(firstRestore)
	return h.Lacks != nil && !h.Lost
}

// wrongGroup returns the error for a key that is not in the group. A client that computes shards
// differently must not write a key where no other client reads it.
func (p *place) wrongGroup() error {
	return &store.Error{
		Code: store.Invalid,
		Msg:  fmt.Sprintf("group %d of the %d in keyspace %q does not hold the key", p.group.Shard, p.keyspace.Groups, p.keyspace.Name),
	}
}

// checkKeys returns an error if a key of the transaction is not in the group.
func (p *place) checkKeys(c *store.Command) error {
	if p.keyspace.Groups == 1 {
		return nil
	}
	first, other := "", ""
	c.Keys(func(key string) bool {
		if first == "" {
			first = key
		}
		if p.keyspace.Shard(key) != p.keyspace.Shard(first) {
			other = key
		}
		return other == ""
	})
	switch {
	case other != "":
		return apart(first, other)
	case first != "" && p.keyspace.Shard(first) != p.group.Shard:
		return p.wrongGroup()
	}
	return nil
}

func apart(first, other string) error {
	return &store.Error{
		Code: store.Invalid,
		Msg:  fmt.Sprintf("the keys of a transaction must share a group, and %.60q and %.60q do not", first, other),
		Try:  "use one group, or the same {tag} in all keys",
	}
}

// explain adds the operation, keyspace, group and node to an error that lacks them.
func (p *place) explain(op, keyspace string, err error) *kvpb.Error {
	if err == nil {
		return nil
	}
	if op == "watch" {
		err = protocol.AsOldPosition(err)
	}
	return protocol.ToError(store.AsError(err).WithCall(op, keyspace, p.group, p.topology.Node))
}

// envelope returns the envelope of the answer to a request that has ended with err.
func (p *place) envelope(op, keyspace string, err error, spans []*kvpb.Span) protocol.Envelope {
	return protocol.Envelope{Error: p.explain(op, keyspace, err), Mode: p.mode(), Group: p.group, Spans: spans}
}

// otherLeader returns the leader of the group, or "" if it is unknown or this node.
func (p *place) otherLeader() string {
	if leader := p.topology.Leaders[p.group]; leader != p.topology.Node {
		return leader
	}
	return ""
}

func (p *place) mode() string {
	if p.keyspace.ID == 0 {
		return ""
	}
	return p.keyspace.Mode.String()
}

func (p *place) seal(of token.Scope, context store.Entry) ([]byte, error) {
	return token.SealContext(p.topology.Cluster, p.topology.Epoch, p.group, of, context)
}
