package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// world is a cluster in virtual time, usually of three nodes. Its sessions call the nodes without a client, so
// that a test chooses the replica and the token of each request.
type world struct {
	*localcluster.Memory
	t *testing.T
	// leader leads the catalog at the start. near and far are the others.
	leader, near, far string
	topology          shard.Topology
}

func newWorld(t *testing.T) *world { return newWorldOf(t, 3) }

func newWorldOf(t *testing.T, nodes int) *world {
	t.Helper()
	c, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: nodes, Seed: 1, Latency: 500 * time.Microsecond})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	w := &world{Memory: c, t: t}
	w.topology = w.topologyAt("n1")
	w.leader = w.topology.Leaders[contract.CatalogGroup]
	others := slices.DeleteFunc(c.Nodes(), func(name string) bool { return name == w.leader })
	w.near, w.far = others[0], others[1]
	return w
}

func (w *world) context() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	w.t.Cleanup(cancel)
	return ctx
}

func (w *world) kv(node string) kvpb.KVClient {
	w.t.Helper()
	kv, err := w.KV(node)
	must(w.t, err)
	return kv
}

func (w *world) admin() kvpb.AdminClient {
	w.t.Helper()
	admin, err := w.Admin(w.leader)
	must(w.t, err)
	return admin
}

func (w *world) topologyAt(node string) shard.Topology {
	w.t.Helper()
	r, err := w.kv(node).Topology(w.context(), &kvpb.TopologyRequest{})
	must(w.t, err)
	t, err := protocol.FromTopology(r)
	must(w.t, err)
	return t
}

// create creates keyspaces with that many groups in all, and returns the groups once they serve.
func (w *world) create(mode string, groups, replicas int) (list []store.GroupID) {
	w.t.Helper()
	for len(list) < groups {
		name := fmt.Sprint(mode, len(w.topology.Keyspaces))
		_, err := w.admin().CreateKeyspace(w.context(), &kvpb.CreateKeyspaceRequest{
			Name: name, Mode: mode, Groups: uint32(min(groups-len(list), 16)), Replicas: uint32(replicas),
		})
		must(w.t, err)
		w.topology = w.topologyAt(w.leader)
		k, _ := w.topology.Keyspace(name)
		for s := range k.Groups {
			list = append(list, store.GroupID{Keyspace: k.ID, Shard: s})
		}
	}
	time.Sleep(time.Second)
	return list
}

// createNear returns a new group that far does not lead.
func (w *world) createNear(mode string) store.GroupID {
	w.t.Helper()
	for {
		for _, group := range w.create(mode, 3, 3) {
			if w.topologyAt(w.leader).Leaders[group] != w.far {
				return group
			}
		}
	}
}

// key returns a key of the group.
func (w *world) key(group store.GroupID) string {
	k, _ := w.topology.KeyspaceByID(group.Keyspace)
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); k.Shard(key) == group.Shard {
			return key
		}
	}
}

// cut drops the messages of some kinds, or of all, between a node and the others.
func (w *world) cut(node string, kinds ...link.Kind) {
	w.t.Helper()
	if len(kinds) == 0 {
		kinds = make([]link.Kind, 1)
	}
	var rules []link.Rule
	for _, other := range slices.DeleteFunc(w.Nodes(), func(name string) bool { return name == node }) {
		for _, kind := range kinds {
			rules = append(rules, link.Rule{From: node, To: other, Kind: kind, Action: link.Hole}, link.Rule{From: other, To: node, Kind: kind, Action: link.Hole})
		}
	}
	must(w.t, w.SetFaults(w.t.Context(), rules))
}

func (w *world) heal() { must(w.t, w.SetFaults(w.t.Context(), nil)) }

func (w *world) kill(node string) { must(w.t, w.Kill(w.t.Context(), node)) }

// session is a session whose requests go to one node, or to the leader that it names.
type session struct {
	*world
	node string
	seen token.Token
	wait time.Duration // for what the token names
	// request numbers the next write.
	request store.Request
}

func (w *world) sessionAt(node string) *session {
	return &session{world: w, node: node, seen: token.Token{Cluster: w.topology.Cluster, Epoch: w.topology.Epoch}, wait: 300 * time.Millisecond}
}

// at returns a copy of the session that calls another node.
func (s *session) at(node string) *session {
	moved := *s
	moved.node, moved.seen = node, s.seen.Clone()
	return &moved
}

func (s *session) encoded(t *token.Token) []byte {
	s.t.Helper()
	b, err := t.Encode()
	must(s.t, err)
	return b
}

func (s *session) decoded(b []byte) token.Deps {
	s.t.Helper()
	d, err := token.DecodeDeps(b)
	must(s.t, err)
	return d
}

func (s *session) tryWrite(group store.GroupID, op kvpb.Op, value string) (*kvpb.WriteResponse, error) {
	s.t.Helper()
	request := &kvpb.WriteRequest{
		KeyspaceId: group.Keyspace, Shard: group.Shard, Op: op, Token: s.encoded(&s.seen), SessionWaitNs: int64(s.wait),
		Session: s.request.Session, Number: s.request.Number,
	}
	if op == kvpb.Op_OP_PUT {
		request.Key, request.Value = s.key(group), []byte(value)
	}
	for node := s.node; ; {
		r, err := s.kv(node).Write(s.context(), request)
		must(s.t, err)
		switch e := protocol.FromError(r.GetError()); {
		case e == nil:
			s.seen.Learn(group, s.decoded(r.GetDeps()))
			return r, s.seen.Wrote(group, r.GetEntry())
		case e.Code != store.NotLeader || e.Leader == "":
			return r, e
		default:
			node = e.Leader
		}
	}
}

func (s *session) tryPut(group store.GroupID, value string) error {
	s.t.Helper()
	return second(s.tryWrite(group, kvpb.Op_OP_PUT, value))
}

func (s *session) put(value string, groups ...store.GroupID) {
	s.t.Helper()
	for _, group := range groups {
		must(s.t, s.tryPut(group, value))
	}
}

// tryGet returns the value of the group's key, and the dependencies in the answer.
func (s *session) tryGet(group store.GroupID, level store.Level) (value string, deps token.Deps, err error) {
	s.t.Helper()
	r, err := s.kv(s.node).Read(s.context(), &kvpb.ReadRequest{
		KeyspaceId: group.Keyspace, Shard: group.Shard, Key: s.key(group), Level: level.String(),
		Token: s.encoded(s.seen.Only(group)), SessionWaitNs: int64(s.wait),
	})
	must(s.t, err)
	if r.GetError() != nil {
		return "", deps, protocol.FromError(r.GetError())
	}
	if deps = s.decoded(r.GetDeps()); len(r.GetItems()) > 0 {
		value = string(r.GetItems()[0].GetValues()[0])
	}
	s.seen.Learn(group, deps)
	return value, deps, s.seen.Read(group, r.GetEntry())
}

func (s *session) mustGet(group store.GroupID, level store.Level, want string) token.Deps {
	s.t.Helper()
	got, deps, err := s.tryGet(group, level)
	if err != nil || got != want {
		s.t.Fatalf("%v get of group %v at %s: %q, %v; want %q", level, group, s.node, got, err, want)
	}
	return deps
}

func (s *session) mustWait(group store.GroupID, level store.Level) {
	s.t.Helper()
	if got, _, err := s.tryGet(group, level); !errors.Is(err, store.SessionUnreachable) {
		s.t.Fatalf("%v get of group %v at %s: %q, %v; want SessionUnreachable", level, group, s.node, got, err)
	}
}

func (s *session) question() *kvpb.SessionRequest {
	return &kvpb.SessionRequest{Cluster: s.seen.Cluster, Epoch: s.seen.Epoch, Entries: s.seen.All().Encode()}
}

func (s *session) compact() {
	s.t.Helper()
	r, err := s.kv(s.node).CompactSession(s.context(), s.question())
	if err != nil || r.GetError() != nil {
		s.t.Fatal(err, r.GetError())
	}
	s.seen.Drop(s.decoded(r.GetDrop()))
	s.seen.Learn(store.GroupID{}, s.decoded(r.GetAdd()))
}

func (s *session) missing() []*kvpb.MissingWrites {
	s.t.Helper()
	r, err := s.kv(s.node).CheckSession(s.context(), s.question())
	if err != nil || r.GetError() != nil {
		s.t.Fatal(err, r.GetError())
	}
	return r.GetMissing()
}

func (s *session) groups() int { return s.seen.All().Len() }

func (s *session) marked() bool { return !s.seen.Spilled().Mark.Empty() }

// putAll puts, and has the session compacted beyond 24 groups. It returns how often.
func (s *session) putAll(value string, groups []store.GroupID) (compactions int) {
	s.t.Helper()
	for _, group := range groups {
		if s.put(value, group); s.groups() <= 24 {
			continue
		}
		compactions++
		if s.compact(); s.groups() > 10 {
			s.t.Fatalf("the session has %d groups after a compaction", s.groups())
		}
	}
	return compactions
}
