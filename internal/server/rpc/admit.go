package rpc

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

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
	// WriteBytes is how many bytes the large writes in progress may have, in all groups together; 0
	// is no limit. It must not be below the size of the largest write.
	WriteBytes int64
}

// Limit names a limit that has refused a request.
type Limit string

// The limits.
const (
	ByRequests Limit = "requests"
	ByRate     Limit = "rate"
	ByMemory   Limit = "memory"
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
	writeBytes atomic.Int64 // of the large writes in progress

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
	case ByMemory:
		e.Msg = fmt.Sprintf("the large writes in progress at this node may have %d MiB, a share of its --memory", a.WriteBytes>>20)
		e.Try = "fewer large writes at a time, or more --memory"
	}
	return e
}

// admit returns an error for a read or a write that exceeds a limit. last is set for requests
// without priority. It never waits, and adds what the node knows of the keyspace to the place, for
// the metrics.
func (s *kv) admit(ctx context.Context, p *place, r request, busy int64, last bool) error {
	if forCatalog(r) {
		return nil
	}
	if p.refused = s.admission.overdue(ctx, busy, last); p.refused == "" {
		return nil
	}
	return s.refuse(p, r)
}

// forCatalog reports whether a request is for the catalog, which refuses everybody but nodes.
func forCatalog(r request) bool {
	return r.GetKeyspaceId() == store.CatalogKeyspace || r.GetKeyspace() == store.CatalogName
}

// smallWrite is the size in bytes up to which a write does not count toward Limits.WriteBytes. So large
// writes do not displace small ones, which Limits.Requests limits well enough.
const smallWrite = 4 << 10

// largeWrite is a write that counts toward Limits.WriteBytes. The zero value is none.
type largeWrite struct {
	size        int64
	node, group *atomic.Int64 // the bytes in progress
}

// end must be called when the write has ended.
func (w largeWrite) end() {
	if w.size > 0 {
		w.node.Add(-w.size)
		w.group.Add(-w.size)
	}
}

// admitBytes counts a write to the group p.group toward Limits.WriteBytes, or returns an error as admit
// does. The writes of a group without a majority wait until their deadlines, and may use up the limit. So
// groups with few bytes in progress may exceed it by a quarter.
func (s *kv) admitBytes(p *place, r *kvpb.WriteRequest) (largeWrite, error) {
	size := int64(len(r.GetValue()))
	if txn := r.GetTxn(); txn != nil {
		size += int64(proto.Size(txn))
	}
	if size <= smallWrite || s.admission.WriteBytes == 0 || forCatalog(r) {
		return largeWrite{}, nil
	}
	w, limit := largeWrite{size, &s.admission.writeBytes, &s.writes.of(p.group).bytes}, s.admission.WriteBytes
	if w.group.Add(size) <= limit/4 {
		limit += limit / 4
	}
	if w.node.Add(size) > limit {
		w.end()
		p.refused = ByMemory
		return largeWrite{}, s.refuse(p, r)
	}
	return w, nil
}

// refuse returns the error for a request that exceeds the limit p.refused.
func (s *kv) refuse(p *place, r request) error {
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

// Served describes a read or a write that was answered.
type Served struct {
	Keyspace string // "" if it does not exist
	Op       string // get, scan, or store.Command.Name; "" if unknown
	// Level is that of a read, with the default filled in. It is LevelDefault for a write, and for
	// a request that was refused before its keyspace was known.
	Level store.Level
	Err   error
	Limit Limit // that has refused it; "" if none has
	Took  time.Duration
}

// Traffic holds the figures of a server that the metrics of the node read. These count what it is
// serving now; a total, such as that of refused requests, belongs here too.
type Traffic struct {
	Requests    atomic.Int64 // reads and writes
	Streams     atomic.Int64 // of clients, for many reads and writes
	Watches     atomic.Int64
	PeerStreams atomic.Int64 // that other nodes have opened
}

// begin counts a read or a write. It returns the time since the server began, which is cheaper than
// the time of day, and how many requests are in progress, including this one.
func (s *kv) begin() (began time.Duration, busy int64) {
	busy = s.traffic.Requests.Add(1)
	return time.Since(s.began), busy
}

// done reports a read or a write that has been served.
func (s *kv) done(p *place, op string, err error, began time.Duration) {
	if s.cfg.Served != nil {
		s.cfg.Served(Served{Keyspace: p.keyspace.Name, Op: op, Level: p.level, Err: err, Limit: p.refused, Took: time.Since(s.began) - began})
	}
}

// writeLoads refuse writes that could not end before their deadline, for each group by what
// it was measured to do.
type writeLoads struct{ groups sync.Map } // store.GroupID to *writeLoad

// writeLoad is how busy a group is with writes at this node. By Little's law a write takes as
// long as the number of writes in progress times the time between two that end.
type writeLoad struct {
	inProgress atomic.Int64
	bytes      atomic.Int64 // of the large writes in progress
	interval   atomic.Int64 // average time between two writes that end while many are in progress, in nanoseconds
}

const (
	// alwaysAdmitted is how many writes of a group may be in progress whatever was measured.
	// They fit into a log entry or two, so fewer would not be quicker.
	alwaysAdmitted = 64
	// spareTime is by how much the estimate is exceeded by the slowest of the writes, in
	// percent.
	spareTime = 25
)

// admittedWrite is an admitted write. The zero value is none.
type admittedWrite struct {
	load  *writeLoad
	busy  int64 // writes in progress when it began, including itself
	began time.Time
}

func (l *writeLoads) of(group store.GroupID) *writeLoad {
	found, ok := l.groups.Load(group)
	if !ok {
		found, _ = l.groups.LoadOrStore(group, new(writeLoad))
	}
	return found.(*writeLoad)
}

// begin admits a write, or refuses it as Overloaded. The caller must call end for an admitted one.
func (l *writeLoads) begin(ctx context.Context, group store.GroupID) (admittedWrite, error) {
	load := l.of(group)
	busy := load.inProgress.Add(1)
	if expected := load.expected(busy); expected > 0 {
		if deadline, ok := ctx.Deadline(); ok && expected > time.Until(deadline) {
			load.inProgress.Add(-1)
			return admittedWrite{}, tooMany(busy, expected)
		}
	}
	return admittedWrite{load, busy, time.Now()}, nil
}

// end notes how an admitted write has ended.
func (w admittedWrite) end(err error) {
	if w.load != nil {
		w.load.inProgress.Add(-1)
		w.load.note(time.Since(w.began), w.busy, err)
	}
}

// expected estimates how long a write takes with so many in progress; 0 if it is admitted
// in any case.
func (l *writeLoad) expected(busy int64) time.Duration {
	if busy <= alwaysAdmitted {
		return 0
	}
	return time.Duration(busy*l.interval.Load()) * (100 + spareTime) / 100
}

// note takes in a write that began with so many in progress. What was refused elsewhere, or
// has another error, says nothing about the group's speed.
func (l *writeLoad) note(took time.Duration, busy int64, err error) {
	if busy <= alwaysAdmitted/2 || err != nil && store.AsError(err).Code != store.Unknown {
		return
	}
	// An update that another one overwrites does not matter.
	average := l.interval.Load()
	l.interval.Store(average + (int64(took)/busy-average)/16)
}

func tooMany(busy int64, expected time.Duration) error {
	return &store.Error{
		Code: store.Overloaded, RetryAfter: min(max(expected/2, leastRetryAfter), mostRetryAfter),
		Msg: fmt.Sprintf("%d writes are in progress, and another one would take about %v", busy-1, expected.Round(time.Millisecond)),
		Try: "fewer writes at a time, or a longer deadline",
	}
}
