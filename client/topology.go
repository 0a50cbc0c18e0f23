package client

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// endpoints returns everybody who might know the topology, the likeliest first.
func (c *Client) endpoints(ctx context.Context) []endpoint {
	t, _ := c.router.currentTopology()
	var nodes []string
	for _, n := range t.Nodes {
		nodes = append(nodes, n.Name)
	}
	var out []endpoint
	order, due, _ := c.router.order(nil, store.AP, nodes, "")
	c.probe(ctx, due)
	for _, node := range order {
		out = append(out, endpoint{node: node})
	}
	for i := range c.cfg.Seeds {
		out = append(out, endpoint{seed: c.cfg.Seeds[(c.router.offset+i)%len(c.cfg.Seeds)]})
	}
	return out
}

// resolve returns the keyspace with the name. If it is unknown here, a node is asked: it may have
// been created since the topology was fetched.
func (c *Client) resolve(ctx context.Context, name string) (shard.Keyspace, error) {
	t, _ := c.router.currentTopology()
	if k, ok := t.Keyspace(name); ok {
		return k, nil
	}
	return c.lookUp(ctx, name)
}

func (c *Client) lookUp(ctx context.Context, name string) (shard.Keyspace, error) {
	if err := c.contact(ctx, name); err != nil {
		return shard.Keyspace{}, err
	}
	t, _ := c.router.currentTopology()
	if k, ok := t.Keyspace(name); ok {
		return k, nil
	}
	return shard.Keyspace{}, &store.Error{Code: store.Unavailable, Keyspace: name, Msg: "the node that answered knows the keyspace, but lags behind"}
}

// contact fetches the topology for a call that cannot go on without it. While no node answers,
// it tries again until ctx ends.
func (c *Client) contact(ctx context.Context, keyspace string) error {
	for wait := time.Duration(0); ; {
		err := c.fetch(ctx, keyspace)
		if err == nil || store.AsError(err).Code != store.Unavailable || errors.As(err, new(otherCluster)) {
			return c.forCaller(ctx, err)
		}
		wait = backoff(wait)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait || c.pause(ctx, wait) != nil {
			return c.forCaller(ctx, err)
		}
	}
}

// fetch asks one node after the other for the topology, until one knows it and, if a name is given,
// the keyspace with that name. Callers that arrive during a fetch wait for it and use its result.
func (c *Client) fetch(ctx context.Context, keyspace string) (err error) {
	ctx, traced := c.childSpan(ctx, "kv.topology")
	defer func() { tracing.End(traced, err) }()
	asked := time.Now()
	if !acquire(ctx, c.refresh) {
		return store.Expired(ctx, "the topology")
	}
	defer func() { <-c.refresh }()
	if t, fetched := c.router.currentTopology(); fetched.After(asked) {
		if _, ok := t.Keyspace(keyspace); ok || keyspace == "" {
			return nil
		}
	}
	if c.unanswered.began.After(asked) {
		return c.unanswered.err
	}
	began := time.Now()
	defer func() {
		if err != nil && ctx.Err() == nil && store.AsError(err).Code == store.Unavailable {
			c.unanswered = failedFetch{began, err}
		}
	}()
	var last error = store.Expired(ctx, "the topology")
	ask := c.endpoints(ctx)
	for range rounds {
		var late []endpoint
		for _, e := range ask {
			if ctx.Err() != nil {
				break
			}
			began := time.Now()
			err := c.fetchFrom(ctx, e, keyspace)
			if err == nil || store.AsError(err).Code == store.NoSuchKeyspace {
				return err
			}
			if store.AsError(last).Code != store.Unauthenticated { // it says more than that others are unreachable
				last = err
			}
			if time.Since(began) >= leastShare {
				late = append(late, e)
			}
		}
		ask = late
	}
	return last
}

// failedFetch is a fetch of the topology that no node answered. Callers that waited for it
// return its error instead of asking all nodes again.
type failedFetch struct {
	began time.Time
	err   error
}

// rounds is how often fetch asks a node that does not answer in time. Over a distant link the first
// request may take all its time to connect.
const rounds = 2

// fresh is the age up to which a topology is used without asking again.
const fresh = time.Second

// renewSoon fetches the topology in the background, unless it is fresh or being fetched. A node that
// refuses to serve may be about to leave the cluster, and calls must not be there when it ends.
func (c *Client) renewSoon(ctx context.Context) {
	if _, fetched := c.router.currentTopology(); time.Since(fetched) <= fresh || !c.renewing.CompareAndSwap(false, true) {
		return
	}
	if !c.inBackground(func() {
		defer c.renewing.Store(false)
		ctx, cancel := context.WithTimeout(tracing.Apart(context.WithoutCancel(ctx)), mostShare)
		defer cancel()
		_ = c.fetch(ctx, "") // on failure the old topology remains in use
	}) {
		c.renewing.Store(false)
	}
}

const (
	// refreshEvery is the mean time between two refreshes of the topology. A client loses the cluster
	// only if all nodes that it knows, and its seeds, leave between two of them.
	refreshEvery   = 5 * time.Second
	refreshTimeout = 2 * time.Second
)

// scheduleRefresh sets the timer of the next refreshTopology, unless the client is closed. The time
// varies, so that clients that started together do not ask together.
func (c *Client) scheduleRefresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed() {
		return
	}
	c.refresher = time.AfterFunc(refreshEvery*9/10+rand.N(refreshEvery/5), func() {
		if !c.inBackground(c.refreshTopology) {
			c.scheduleRefresh()
		}
	})
}

// refreshTopology fetches the topology, so that a client that makes no calls learns of new nodes. It
// also starts the survey, because the node that it asks may be cut off from the changes.
func (c *Client) refreshTopology() {
	defer c.scheduleRefresh()
	ctx, cancel := context.WithTimeout(c.life, refreshTimeout)
	defer cancel()
	if _, fetched := c.router.currentTopology(); time.Since(fetched) > fresh && c.fetch(ctx, "") != nil {
		return // the old topology remains in use
	}
	if c.router.surveyDue() {
		c.survey(ctx)
	}
}

// cloneTopology returns a copy that shares no memory with t.
func cloneTopology(t shard.Topology) shard.Topology {
	t.Nodes, t.Keyspaces, t.Leaders = slices.Clone(t.Nodes), slices.Clone(t.Keyspaces), maps.Clone(t.Leaders)
	for i := range t.Keyspaces {
		k := &t.Keyspaces[i]
		k.Placement = slices.Clone(k.Placement)
		for n, members := range k.Placement {
			k.Placement[n] = slices.Clone(members)
		}
	}
	return t
}

// renew returns the current state of the keyspace. If the topology is not fresh, it is fetched first,
// for at most a quarter of the time that is left.
func (c *Client) renew(ctx context.Context, k shard.Keyspace) shard.Keyspace {
	if _, fetched := c.router.currentTopology(); time.Since(fetched) > fresh {
		deadline, _ := ctx.Deadline()
		part, cancel := context.WithTimeout(ctx, time.Until(deadline)/4)
		defer cancel()
		_ = c.fetch(part, "") // on failure the old topology remains in use
	}
	return c.current(k)
}

// current returns the keyspace as the last topology has it, or k if it is not there any more.
func (c *Client) current(k shard.Keyspace) shard.Keyspace {
	t, _ := c.router.currentTopology()
	if now, ok := t.KeyspaceByID(k.ID); ok {
		return now
	}
	return k
}

// fetchFrom asks one node, even if its circuit is open: the client needs a topology.
func (c *Client) fetchFrom(ctx context.Context, e endpoint, keyspace string) error {
	ctx, cancel := share(ctx)
	defer cancel()
	var m health.Permit
	if n := c.router.node(e.node); n != nil {
		m, _ = n.Admit()
	}
	began := time.Now()
	v, err := c.ask(ctx, e, keyspace)
	switch {
	case v != health.Answered:
		v = verdictOf(ctx.Err(), began)
	case !m.IsProbe():
		v = health.None // a node that knows the topology need not serve calls
	}
	m.Done(v)
	return err
}

func (c *Client) ask(ctx context.Context, e endpoint, keyspace string) (health.Verdict, error) {
	cc, err := c.conns.ready(ctx, e)
	if err != nil {
		return health.TimedOut, err
	}
	response, began := &kvpb.TopologyResponse{}, time.Now()
	if _, err := cc.invoke(ctx, kvpb.KV_Topology_FullMethodName, &kvpb.TopologyRequest{Keyspace: keyspace}, response); errors.Is(err, store.Unsupported) {
		return health.TimedOut, cc.unreachable(errNoNode) // every node has this call
	} else if err != nil {
		return health.TimedOut, asRead(store.AsError(err))
	}
	took := time.Since(began)
	t, err := protocol.FromTopology(response)
	if err != nil {
		return health.Answered, err
	}
	if err := c.router.learn(t); err != nil {
		return health.Answered, err
	}
	if keyspace == "" { // otherwise the node may have asked others, which takes longer
		c.router.noteRoundTrip(t.Node, took)
	}
	if e.seed != "" && c.router.addr(t.Node) != "" {
		c.conns.identify(e, t.Node)
	}
	c.conns.forget(func(node string) bool { return c.router.addr(node) != "" })
	if response.GetError() != nil {
		return health.Answered, protocol.FromError(response.GetError())
	}
	return health.Answered, nil
}

// probe finds out in the background whether these nodes, which were silent or whose circuits were
// open, are back.
func (c *Client) probe(ctx context.Context, due []string) {
	for _, node := range due {
		n := c.router.node(node)
		if !c.inBackground(func() {
			if !n.Probe(func() health.Verdict { return c.probeOnce(ctx, node) }) {
				c.renewSoon(ctx) // it may have left the cluster
			}
		}) {
			n.SkipProbe()
		}
	}
}

func (c *Client) probeOnce(ctx context.Context, node string) health.Verdict {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leastShare)
	defer cancel()
	v, _ := c.ask(ctx, endpoint{node: node}, "")
	return v
}
