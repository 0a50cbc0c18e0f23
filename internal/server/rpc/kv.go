package rpc

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

type kv struct {
	kvpb.UnimplementedKVServer
	cfg       Config
	node      Node
	traffic   *Traffic
	admission admission
	writes    writeLoads
	tokens    token.Cache
	began     time.Time
}

func (s *kv) Read(ctx context.Context, r *kvpb.ReadRequest) (*kvpb.ReadResponse, error) {
	if r.GetWaitNs() > 0 {
		limited, cancel := context.WithTimeout(ctx, time.Duration(r.GetWaitNs()))
		defer cancel()
		ctx = limited
	}
	ctx, cancel := protocol.ToAnswer(ctx)
	defer cancel()
	var a protocol.ReadAnswer
	s.read(ctx, r, nil, &a)
	return fit(&a, asResponse), nil
}

// read serves a read within ctx and fills in the empty answer, which may be larger than a message.
// batch is nil for a read that arrived alone.
func (s *kv) read(ctx context.Context, r *kvpb.ReadRequest, batch *store.ReadBatch, a *protocol.ReadAnswer) {
	began, busy := s.begin()
	defer s.traffic.Requests.Add(-1)
	defer s.cfg.Tap.Serve(ctx).Reply()
	key, op := r.GetKey(), "get"
	if r.GetLimit() > 0 || r.GetCount() {
		key, op = "", "scan"
	}
	ctx, traced := s.cfg.begin(ctx, r.GetTrace(), "kv.node.", op)
	var at place
	err := s.admit(ctx, &at, r, busy, false)
	if err == nil {
		at, err = s.find(ctx, r, key)
	}
	var q store.Query
	if err == nil {
		q, err = at.query(r)
		q.Batch = batch
	}
	if err == nil {
		err = s.authorizeRead(ctx, &at, r.GetUser(), q)
	}
	if err == nil && at.readWaits(q) {
		at.wait.limit = time.Duration(r.GetSessionWaitNs())
		err = s.awaitSession(ctx, &at, q.After)
	}
	if err == nil {
		a.Page, err = at.replica.Read(ctx, q)
		a.Deps = s.shorten(&at, a.Deps)
		at.wait.describe(&a.Proof)
	}
	if key != "" && len(a.Items) == 1 {
		s.cfg.Tap.SetAnswer(ctx, a.Items[0])
	}
	if err == nil && a.Context != nil {
		a.Context, err = at.seal(token.OfPage(q, a.Page), a.Context)
	}
	s.done(&at, op, err, began)
	at.traced(traced, err)
	a.Envelope = at.envelope(op, r.GetKeyspace(), err, protocol.ToSpans(ctx, r.GetTrace()))
}

// query returns the query of a request, which the replica checks.
func (p *place) query(r *kvpb.ReadRequest) (store.Query, error) {
	q, err := protocol.FromQuery(r)
	if err != nil {
		return q, err
	}
	p.level = q.Level.Or(p.keyspace.Mode)
	q.After = p.session.For(p.group, q.Level)
	return q, nil
}

func (s *kv) Write(ctx context.Context, r *kvpb.WriteRequest) (*kvpb.WriteResponse, error) {
	ctx, cancel := protocol.ToAnswer(ctx)
	defer cancel()
	var a protocol.WriteAnswer
	s.write(ctx, r, &a)
	return fit(&a, asResponse), nil
}

// write serves a write within ctx and fills in the empty answer, which may be larger than a message.
func (s *kv) write(ctx context.Context, r *kvpb.WriteRequest, a *protocol.WriteAnswer) {
	began, busy := s.begin()
	defer s.traffic.Requests.Add(-1)
	defer s.cfg.Tap.Serve(ctx).Reply()
	var at place
	c, err := protocol.FromCommand(r)
	op := c.Name()
	ctx, traced := s.cfg.begin(ctx, r.GetTrace(), "kv.node.", op)
	if err == nil {
		// A lease that is not kept alive ends, and with it a lock: that goes with the reads.
		err = s.admit(ctx, &at, r, busy, c.Op != store.KeepAlive)
	}
	if err == nil {
		at, err = s.find(ctx, r, c.Key)
	}
	if err == nil {
		s.cfg.setOwner(ctx, r.GetUser(), &c)
		err = s.authorizeWrite(ctx, &at, r.GetUser(), c)
	}
	var deps token.Deps
	if err == nil {
		at.wait.limit = time.Duration(r.GetSessionWaitNs())
		deps, err = s.prepare(ctx, &at, &c)
	}
	var load admittedWrite
	if err == nil && c.Op != store.KeepAlive { // nobody may lose a lock because others write too much
		if load, err = s.writes.begin(ctx, at.group); err != nil {
			at.refused = ByLatency
		}
	}
	defer func() { load.end(err) }()
	if err == nil {
		a.Result, err = s.writeWithDeps(ctx, &at, c, deps)
		a.Deps = s.shorten(&at, a.Deps)
		at.wait.describe(&a.Proof)
		err = at.sealResult(c.Key, &a.Result, err)
	}
	s.done(&at, op, err, began)
	at.traced(traced, err)
	a.Envelope = at.envelope(op, r.GetKeyspace(), err, protocol.ToSpans(ctx, r.GetTrace()))
}

// prepare adds the session's entry to a command, opens its context, and returns its dependencies in
// other groups. The replica checks the rest.
func (s *kv) prepare(ctx context.Context, at *place, c *store.Command) (deps token.Deps, err error) {
	if c.Txn != nil {
		if err := at.checkKeys(*c); err != nil {
			return deps, err
		}
	}
	c.After = at.session.For(at.group, store.LevelDefault)
	if c.Context, err = token.OpenContext(at.topology.Cluster, at.topology.Epoch, at.group, c.Key, c.Context); err != nil {
		return deps, err
	}
	// The leader of a cp group has all writes of the group.
	if at.keyspace.Mode == store.AP && !mutant.M32 {
		if err := s.awaitSession(ctx, at, c.After); err != nil {
			return deps, err
		}
	}
	return s.prove(ctx, at)
}

// sealResult seals the context of a write's result, and returns the write's error, or its own.
func (p *place) sealResult(key string, result *store.Result, err error) error {
	sealed, sealErr := p.seal(token.OfKey(key), result.Context)
	if result.Context = sealed; err == nil && sealErr != nil {
		return &store.Error{Code: store.Unknown, Msg: "the answer cannot be sealed", Cause: sealErr}
	}
	return err
}

func (s *kv) Topology(ctx context.Context, r *kvpb.TopologyRequest) (*kvpb.TopologyResponse, error) {
	ctx, cancel := protocol.ToAnswer(ctx)
	defer cancel()
	var err error
	var asked shard.Keyspace
	if r.GetKeyspace() != "" {
		asked, err = s.node.Keyspace(ctx, 0, r.GetKeyspace())
	}
	topology := s.node.Topology()
	if topology.Cluster == "" {
		return nil, &store.Error{Code: store.Unavailable, Node: topology.Node, Msg: "this node belongs to no cluster yet"}
	}
	if _, ok := topology.KeyspaceByID(asked.ID); asked.ID != 0 && !ok {
		topology.Keyspaces = append(without(topology.Keyspaces, asked.Name), asked)
	}
	response := protocol.ToTopology(topology)
	response.Error = (&place{topology: topology}).explain("topology", r.GetKeyspace(), err)
	return response, nil
}

// without removes the keyspace that had the name before.
func without(keyspaces []shard.Keyspace, name string) []shard.Keyspace {
	return slices.DeleteFunc(slices.Clone(keyspaces), func(k shard.Keyspace) bool { return k.Name == name })
}
