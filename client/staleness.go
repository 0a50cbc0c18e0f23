package client

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// StalenessEvent describes a read that Config.SampleStaleness has selected.
type StalenessEvent struct {
	Keyspace string
	Node     string      // that served the read
	Level    store.Level // at which it was served
	Began    time.Time
	// Stale reports that the read has missed a write of its key that was acknowledged before the read began.
	// The acknowledgement must also have had the time to travel to this client.
	Stale bool
	// Age is a lower bound of how long before the read that write was acknowledged.
	Age time.Duration
	// Err is set if too few replicas have responded to decide. The read is then neither stale nor fresh.
	Err error
}

// maxSamples limits the samples in progress. Further reads are not sampled.
const maxSamples = 256

// sample is a read of one key whose staleness is being measured. DESIGN.md explains the method.
type sample struct {
	StalenessEvent
	group           store.GroupID
	key             string
	entry, keyEntry store.Entry
	digest          uint64
	mayExpire       bool
}

// ackReport is the response of one replica to a sample.
type ackReport struct {
	*kvpb.MissedWritesResponse
	delay time.Duration // from the beginning of the read until the response arrived
}

// beforeRead converts an age in the report to a lower bound of the age when the read began. It is negative if the
// event may have happened later.
func (r ackReport) beforeRead(ageNs int64) time.Duration { return time.Duration(ageNs) - r.delay }

// wasBusy reports whether the node may have had a write of the key in progress since the read began.
func (r ackReport) wasBusy() bool { return r.beforeRead(r.GetQuietNs()) <= 0 }

// samples decides whether to sample a read.
func (c *Client) samples(q *store.Query) bool {
	return c.cfg.SampleStaleness > 0 && !q.Scan() && rand.Float64() < c.cfg.SampleStaleness
}

// startSample measures a successful read in the background, unless it was strong.
func (k *Keyspace) startSample(key string, began time.Time, page *store.Page) {
	if page.Proof.Served == store.Strong {
		return
	}
	s := &sample{
		StalenessEvent: StalenessEvent{Keyspace: k.name, Node: page.Proof.Node, Level: page.Proof.Served, Began: began},
		group:          page.Proof.Group, key: key, entry: bytes.Clone(page.Entry), keyEntry: bytes.Clone(page.KeyEntry),
		digest:    protocol.DigestOfValues(page.Items),
		mayExpire: slices.ContainsFunc(page.Items, func(i store.Item) bool { return i.Lease != 0 || i.Remaining != nil }),
	}
	c := k.c
	started := c.sampling.Add(1) <= maxSamples && c.tasks.TryGo(func() {
		defer c.sampling.Add(-1)
		if s.Err = c.measure(s); !c.tasks.Closed() {
			c.cfg.Observe.Staleness(s.StalenessEvent)
		}
	})
	if !started {
		c.sampling.Add(-1)
	}
}

// measure sets Stale and Age of a sample, or returns why it cannot.
func (c *Client) measure(s *sample) error {
	ctx, cancel := c.backgroundContext()
	defer cancel()
	ks, err := c.resolve(ctx, s.Keyspace)
	if err != nil {
		return err
	}
	if ks.ID != s.group.Keyspace {
		return &store.Error{Code: store.NoSuchKeyspace, Keyspace: s.Keyspace, Msg: "the keyspace was replaced"}
	}
	reports, err := c.askReplicas(ctx, ks, s)
	if s.Age = oldestMissed(reports, ks.Mode == store.AP && ks.Policy == store.LWW); s.Age > 0 {
		s.Stale = true
		return nil
	}
	if len(reports) <= len(ks.Members(s.group.Shard))/2 {
		return err
	}
	if s.mayExpire || !slices.ContainsFunc(reports, s.isOlderThan) || slices.ContainsFunc(reports, ackReport.wasBusy) {
		return nil
	}
	// A replica has a newer value whose write no node lists. That write is old, unless it began at a node that had
	// responded already.
	if err == nil {
		reports, err = c.askReplicas(ctx, ks, s)
	}
	s.Stale = err == nil && !slices.ContainsFunc(reports, ackReport.wasBusy)
	return err
}

// isOlderThan reports whether a replica has replaced the value that the read has returned.
func (s *sample) isOlderThan(r ackReport) bool {
	covered := token.Covers(r.GetEntry(), s.entry) || s.keyEntry != nil && token.Covers(r.GetEntry(), s.keyEntry)
	return covered && r.GetDigest() != s.digest
}

// oldestMissed returns how long before the read the oldest missed write was acknowledged, or 0. If the last writer
// wins, it ignores the writes before one that the read has seen.
func oldestMissed(reports []ackReport, lastWriterWins bool) (oldest time.Duration) {
	for _, r := range reports {
		for _, ns := range r.GetMissedNs() {
			age := r.beforeRead(ns)
			sawLater := func(other ackReport) bool { return other.SeenNs != nil && other.beforeRead(other.GetSeenNs()) < age }
			if !lastWriterWins || !slices.ContainsFunc(reports, sawLater) {
				oldest = max(oldest, age)
			}
		}
	}
	return oldest
}

// askReplicas returns the reports of the members that respond, and an error if one does not. It uses the connections
// directly, so that samples affect no session, circuit breaker, bulkhead or retry budget.
func (c *Client) askReplicas(ctx context.Context, ks *shard.Keyspace, s *sample) (reports []ackReport, err error) {
	var mu sync.Mutex
	members := ks.Members(s.group.Shard)
	err = parallel(len(members), func(i int) error {
		request := &kvpb.MissedWritesRequest{Cluster: c.router.Cluster(), Keyspace: ks.Name, KeyspaceId: ks.ID, Shard: s.group.Shard, Key: s.key, Entry: s.entry}
		response := new(kvpb.MissedWritesResponse)
		conn, err := c.pool.Ready(ctx, transport.Endpoint{Node: members[i]})
		if err == nil {
			_, err = conn.Unary(ctx, kvpb.KV_MissedWrites_FullMethodName, request, response)
		}
		if err != nil {
			return store.AsError(transport.AsRead(err)).WithCall("sample", ks.Name, s.group, members[i])
		}
		mu.Lock()
		defer mu.Unlock()
		reports = append(reports, ackReport{response, time.Since(s.Began)})
		return nil
	})
	return reports, err
}
