package rpc

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Limits limit the reads and writes that a node serves. A request above a limit is refused as
// Overloaded before anything is done for it. Reads have priority: writes use at most half of a
// limit. Writes that could not end before their deadline are refused earlier: see writeLoads.
//
// The limits apply to clients only. Requests between nodes, and those to the catalog, which keep
// the cluster together, are always admitted.
type Limits struct {
	// Requests may be in progress at a time, including those that wait for a disk or a majority; 0
	// is no limit. A node that becomes slower reaches it sooner.
	Requests int
	// Rate is how many requests may arrive in a second from one host, as link.Caller identifies it;
	// 0 is no limit. They may all arrive at once.
	Rate int
}

// Limit names a limit that has refused a request.
type Limit string

// The limits.
const (
	ByRequests Limit = "requests"
	ByRate     Limit = "rate"
	ByLatency  Limit = "latency" // a write could not have ended before its deadline
)

// A client that was refused is told to try again after a time between these.
const (
	leastRetryAfter = 50 * time.Millisecond
	mostRetryAfter  = 2 * time.Second
)

// admission enforces the limits of a server.
type admission struct {
	Limits

	mu    sync.RWMutex
	rates map[string]*rate.Limiter // by caller
	most  int                      // number of rates from which on idle ones are dropped
}

// leastRates is how many rates are kept at least, even if they are idle.
const leastRates = 1024

// of returns the rate limiter of a caller.
func (a *admission) of(caller string) *rate.Limiter {
	a.mu.RLock()
	r := a.rates[caller]
	a.mu.RUnlock()
	if r != nil {
		return r
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if r := a.rates[caller]; r != nil {
		return r
	}
	if len(a.rates) >= max(a.most, leastRates) {
		// A limiter with all its tokens is the same as a new one.
		maps.DeleteFunc(a.rates, func(_ string, r *rate.Limiter) bool { return r.Tokens() >= float64(a.Rate) })
		a.most = 2 * len(a.rates)
	}
	if a.rates == nil {
		a.rates = make(map[string]*rate.Limiter)
	}
	r = rate.NewLimiter(rate.Limit(a.Rate), a.Rate)
	a.rates[caller] = r
	return r
}

// overdue returns the limit that the request exceeds, or "". busy is how many are in progress,
// including this one. last is set for requests that may use half of a limit.
func (a *admission) overdue(ctx context.Context, busy int64, last bool) Limit {
	if most := int64(a.Requests); most > 0 && (busy > most || last && busy > (most+1)/2) {
		return ByRequests
	}
	if a.Rate == 0 {
		return ""
	}
	caller := protocol.HostOf(ctx)
	if p, ok := grpcpeer.FromContext(ctx); ok && caller == "" {
		caller = link.Caller(p.Addr)
	}
	r, now := a.of(caller), time.Now()
	if last && r.TokensAt(now) <= float64(a.Rate)/2 || !r.AllowN(now, 1) {
		return ByRate
	}
	return ""
}

func (a *admission) refusal(by Limit) error {
	e := &store.Error{Code: store.Overloaded, RetryAfter: leastRetryAfter}
	switch by {
	case ByRequests:
		e.Msg = fmt.Sprintf("%d reads and writes may be in progress at this node (--max-requests), and writes may take half of them", a.Requests)
		e.Try = "fewer at a time, or more nodes"
	case ByRate:
		e.Msg = fmt.Sprintf("%d reads and writes may come in a second from one host (--client-rate), and writes may take what reads leave of it", a.Rate)
		e.Try = "fewer in a second"
	}
	return e
}

// admit returns an error for a read or a write that exceeds a limit. last is set for requests
// without priority. It never waits, and adds what the node knows of the keyspace to the place, for
// the metrics.
func (s *kv) admit(ctx context.Context, p *place, r request, busy int64, last bool) error {
	if r.GetKeyspaceId() == store.CatalogKeyspace || r.GetKeyspace() == store.CatalogName {
		return nil // the catalog refuses everybody but nodes
	}
	if p.refused = s.admission.overdue(ctx, busy, last); p.refused == "" {
		return nil
	}
	p.topology = s.node.Topology()
	known := false
	if p.keyspace, known = p.topology.KeyspaceByID(r.GetKeyspaceId()); !known {
		p.keyspace, _ = p.topology.Keyspace(r.GetKeyspace())
	}
	group := store.GroupID{Keyspace: p.keyspace.ID, Shard: r.GetShard()}
	_, write := r.(*kvpb.WriteRequest)
	if leader := p.topology.Leaders[group]; write && p.keyspace.Mode == store.CP && leader != p.topology.Node {
		// Another attempt here would fail, too.
		p.refused = ""
		return &store.Error{Code: store.NotLeader, Leader: leader, Msg: "this node does not lead group " + group.String()}
	}
	return s.admission.refusal(p.refused)
}
