package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/client/internal/background"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Discovery fetches the topology, measures round trips, and pings nodes, and tells its Router
// the results. It is safe for concurrent use.
type Discovery struct {
	router *Router
	pool   *transport.Pool
	tasks  *background.Group
	seeds  []string
	traced bool // a fetch for a traced call has a span

	takeover takeover
	replaced func(*store.Error)

	fetching   chan struct{}  // held by whoever fetches the topology
	unanswered failedFetch    // the last one; guarded by fetching
	renewing   atomic.Bool    // a task fetches it beside the calls
	pinged     wake.Broadcast // a ping has ended

	mu        sync.Mutex
	refresher *time.Timer // of the next refresh
}

// NewDiscovery returns a Discovery that asks nobody until it is used. Its goroutines are tasks of the
// group. It calls replaced with ClusterReplaced when another cluster has taken the place of the Router's.
func NewDiscovery(
	r *Router, pool *transport.Pool, tasks *background.Group, seeds []string, traced bool, replaced func(*store.Error),
) *Discovery {
	return &Discovery{
		router: r, pool: pool, tasks: tasks, seeds: seeds, traced: traced, replaced: replaced,
		fetching: make(chan struct{}, 1),
	}
}

// endpoints returns the nodes, the likeliest first, and the seeds.
func (d *Discovery) endpoints() (nodes, seeds []transport.Endpoint) {
	var names []string
	for _, n := range d.router.Topology().Nodes {
		names = append(names, n.Name)
	}
	order, due, _ := d.router.Order(nil, &health.Need{}, names, "", time.Now())
	d.Ping(due...)
	for _, node := range order {
		nodes = append(nodes, transport.Endpoint{Node: node})
	}
	for i := range d.seeds {
		seeds = append(seeds, transport.Endpoint{Seed: d.seeds[(d.router.offset+i)%len(d.seeds)]})
	}
	return nodes, seeds
}

// Fetch asks the nodes and then the seeds for the topology, until one knows it and, if a name is given,
// the keyspace with that name. Callers that arrive during a fetch wait for it and use its result.
func (d *Discovery) Fetch(ctx context.Context, keyspace string) (err error) {
	if d.traced {
		var span trace.Span
		ctx, span = tracing.Below(ctx, "kv.topology", trace.SpanKindClient)
		defer func() { tracing.End(span, err) }()
	}
	asked := time.Now()
	stop := deadline.ExtendWhile(ctx, d.pool.Delays)
	acquired := deadline.Acquire(ctx, d.fetching)
	stop()
	if !acquired {
		return contract.Expired(ctx, "the topology")
	}
	defer func() { <-d.fetching }()
	if d.router.lastFetch().After(asked) && (keyspace == "" || d.router.Keyspace(keyspace) != nil) {
		return nil
	}
	if d.unanswered.began.After(asked) {
		return d.unanswered.err
	}
	began := time.Now()
	defer func() {
		if err != nil && ctx.Err() == nil && store.AsError(err).Code == store.Unavailable && !errors.Is(err, errLagging) {
			d.unanswered = failedFetch{began, err}
		}
	}()
	r := race{d: d, keyspace: keyspace, err: contract.Expired(ctx, "the topology")}
	nodes, seeds := d.endpoints()
	for range rounds {
		nodes = r.run(ctx, nodes)
		seeds = d.pool.WithSpare(r.run(ctx, seeds))
	}
	if r.err == nil {
		d.pool.CloseSeeds()
	}
	return r.err
}

// errLagging marks the error of checkListed. It concerns one keyspace, so other callers of Fetch do not get it.
var errLagging = errors.New("a later topology does not list the keyspace")

// checkListed returns Unavailable unless the Router has a keyspace that a node has just confirmed. That node
// may have missed its deletion.
func (d *Discovery) checkListed(keyspace string) error {
	if _, ok := d.router.Topology().Keyspace(keyspace); ok {
		return nil
	}
	return &store.Error{Code: store.Unavailable, Keyspace: keyspace, Msg: "the node that responded knows the keyspace, but lags behind", Cause: errLagging}
}

// failedFetch is a fetch of the topology that no node answered. Callers that waited for it
// return its error instead of asking all nodes again.
type failedFetch struct {
	began time.Time
	err   error
}

// rounds is how often Fetch asks a node that does not answer in time. Over a distant link the first
// request may take all its time to connect.
const rounds = 2

// fresh is the age up to which a topology is used without asking again.
const fresh = time.Second

// RenewSoon fetches the topology in the background, unless it is fresh or being fetched. A node that
// refuses to serve may be about to leave the cluster, and calls must not be there when it ends.
func (d *Discovery) RenewSoon(ctx context.Context) {
	if time.Since(d.router.lastFetch()) <= fresh || !d.renewing.CompareAndSwap(false, true) {
		return
	}
	if !d.tasks.TryGo(func() {
		defer d.renewing.Store(false)
		ctx, cancel := deadline.WithSoft(tracing.Apart(context.WithoutCancel(ctx)), health.MaxWait)
		defer cancel()
		_ = d.Fetch(ctx, "") // on failure the old topology remains in use
	}) {
		d.renewing.Store(false)
	}
}

const (
	// refreshEvery is the mean time between two refreshes of the topology. A client loses the cluster
	// only if all nodes that it knows, and its seeds, leave between two of them.
	refreshEvery   = 5 * time.Second
	refreshTimeout = 2 * time.Second
)

// ScheduleRefresh makes the Discovery fetch the topology every few seconds, until its tasks are closed.
// The time varies, so that clients that started together do not ask together.
func (d *Discovery) ScheduleRefresh() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tasks.Closed() {
		return
	}
	d.refresher = time.AfterFunc(refreshEvery*9/10+rand.N(refreshEvery/5), func() {
		if !d.tasks.TryGo(d.refresh) {
			d.ScheduleRefresh()
		}
	})
}

// Stop stops the timer of the next refresh. The tasks must have been closed.
func (d *Discovery) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.refresher != nil {
		d.refresher.Stop()
	}
}

// refresh fetches the topology, so that a client that makes no calls learns of new nodes. It
// also starts the survey, because the node that it asks may be cut off from the changes.
func (d *Discovery) refresh() {
	defer d.ScheduleRefresh()
	ctx, cancel := deadline.WithSoft(d.tasks.Context(), refreshTimeout)
	defer cancel()
	if time.Since(d.router.lastFetch()) > fresh && d.Fetch(ctx, "") != nil {
		return // the old topology remains in use
	}
	d.SurveyIfDue(time.Now())
}

// Renew returns the current state of the keyspace. If the topology is suspect or not fresh, it is fetched
// first, for at most a quarter of the time that is left.
func (d *Discovery) Renew(ctx context.Context, k *shard.Keyspace, suspect bool) *shard.Keyspace {
	if suspect || time.Since(d.router.lastFetch()) > fresh {
		deadline, _ := ctx.Deadline()
		part, cancel := context.WithTimeout(ctx, time.Until(deadline)/4)
		defer cancel()
		_ = d.Fetch(part, "") // on failure the old topology remains in use
	}
	return d.router.Current(k)
}

// fetchFrom asks one node, even if its circuit is open: the client needs a topology.
func (d *Discovery) fetchFrom(ctx context.Context, e transport.Endpoint, keyspace string) error {
	ctx, cancel := health.WithAttemptDeadline(ctx)
	defer cancel()
	var m health.Permit
	if n := d.router.Node(e.Node); n != nil {
		m, _ = n.Admit()
	}
	m.Began = time.Now()
	v, err := d.Ask(ctx, e, keyspace)
	if v != health.Answered {
		m.Done(health.VerdictOf(ctx.Err(), m.Began))
	} else if m.Probe { // a node that knows the topology need not serve calls
		m.Done(health.Excused)
	}
	return err
}

// Ask fetches the topology from one endpoint, and gives it to the Router.
func (d *Discovery) Ask(ctx context.Context, e transport.Endpoint, keyspace string) (health.Verdict, error) {
	cc, err := d.pool.Ready(ctx, e)
	if err != nil {
		return health.TimedOut, err
	}
	known := d.router.Topology()
	request := &kvpb.TopologyRequest{Keyspace: keyspace, Known: protocol.TopologyDigest(*known)}
	response, began := &kvpb.TopologyResponse{}, time.Now()
	if _, err := cc.Unary(ctx, kvpb.KV_Topology_FullMethodName, request, response); errors.Is(err, store.Unsupported) {
		return health.TimedOut, cc.Unreachable(transport.ErrNoNode) // every node has this call
	} else if err != nil {
		return health.TimedOut, transport.AsRead(err)
	}
	took, delayed := time.Since(began), cc.Transfers.Delays(began)
	if delayed { // the time says nothing about the distance
		took = -1
	}
	t, err := protocol.FromTopologyUpdate(response, *known)
	if err != nil {
		return health.Answered, err
	}
	foreign := known.Cluster != "" && t.Incarnation() != known.Incarnation() // such a node sends no version
	if !foreign && protocol.CheckVersion(t.Version) != nil {
		t.Version, err = confirmVersion(ctx, cc)
		if err != nil {
			return health.Answered, err
		}
	}
	if err := d.router.learn(t); err != nil {
		d.noteOtherCluster(e, t)
		return health.Answered, err
	}
	d.takeover.reset()
	report := health.Report{NotServing: groupSet(response.GetNotServing()), NoMajority: groupSet(response.GetNoMajority())}
	d.router.noteReport(cmp.Or(e.Node, t.Node), t.Leaders, report, began, took)
	if keyspace == "" && !delayed { // with a keyspace the node may have asked others, which takes longer
		d.router.noteRoundTrip(t.Node, took)
	}
	if e.Seed != "" && d.router.Addr(t.Node) != "" {
		d.pool.Identify(e, t.Node)
	}
	d.pool.Prune()
	if response.GetError() != nil {
		return health.Answered, protocol.FromError(response.GetError())
	}
	return health.Answered, nil
}

func groupSet(list []*kvpb.GroupRef) map[store.GroupID]bool {
	groups := make(map[store.GroupID]bool)
	for _, g := range list {
		groups[store.GroupID{Keyspace: g.GetKeyspaceId(), Shard: g.GetShard()}] = true
	}
	return groups
}

// confirmVersion returns the cluster version of a node's data directory, or Unsupported if that is too low. The
// version in a topology is that of the catalog, which lags in a cluster that has just been founded or raised.
func confirmVersion(ctx context.Context, cc *transport.Conn) (clusterversion.Version, error) {
	s := new(kvpb.StatusResponse)
	if _, err := cc.Unary(ctx, kvpb.Admin_Status_FullMethodName, new(kvpb.StatusRequest), s); err != nil {
		return 0, transport.AsRead(err)
	}
	v := protocol.StepOf(s).Version()
	return v, protocol.CheckVersion(v)
}

// noteOtherCluster records that a node of another cluster has answered at the endpoint.
func (d *Discovery) noteOtherCluster(e transport.Endpoint, other shard.Topology) {
	own := d.router.Topology()
	if own.Cluster == "" {
		return // the client waits for the cluster of Config.Cluster, and has nothing of it yet
	}
	addr := cmp.Or(e.Seed, d.router.Addr(e.Node))
	if d.takeover.note(addr, other.Node, *own, d.seeds) {
		d.replaced(&store.Error{
			Code: store.ClusterReplaced,
			Msg: fmt.Sprintf("no node of the client's cluster responds, and the node at %s belongs to %s",
				addr, other.Incarnation().Versus(own.Incarnation())),
			Try: "a new client or a restart of the program, without the sessions, locks and watch positions of before",
		})
	}
}

// SurveyIfDue measures the round trips to the nodes in the background, if it is time for that.
func (d *Discovery) SurveyIfDue(now time.Time) {
	if !d.router.surveyDue(now) {
		return
	}
	nodes := d.router.toSurvey(now)
	if len(nodes) == 0 {
		return
	}
	d.tasks.TryGo(func() {
		defer d.router.surveyDone()
		for _, n := range nodes {
			if d.tasks.Closed() {
				return
			}
			limit := health.ShortestAttempt(d.router.Node(n.Name).RoundTrip())
			v := d.ping(n.Name, limit)
			if v != health.Answered { // the first request may have taken all its time to connect
				v = d.ping(n.Name, limit)
			}
			if v != health.Answered {
				d.router.noteRoundTrip(n.Name, health.MinWait) // or more
			}
		}
	})
}
