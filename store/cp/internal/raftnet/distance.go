package raftnet

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"time"

	"github.com/dialkv/dialkv/store"
)

// A node keeps one connection for pipelines to each distant node, even if all groups are idle, because a dial
// would cost a write several round trips. The connection ends with that of the shared heartbeats, so it does not
// outlive the other process.
//
// The protocol is that of appendGroup.
var (
	pipelineGroup = store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32 - 3}
	// bulkGroup names the connection of a single pipeline. It has no sharedHello, which saves a round trip.
	bulkGroup = store.GroupID{Keyspace: math.MaxUint64, Shard: math.MaxUint32 - 4}
)

var errNotDistant = errors.New("cp: the node is no longer distant")

// Spacing returns the pause before another entry or read-index round begins while inFlight of them are in progress.
// A few follow each other almost at once. Under any load about 22 begin in a round trip, so batches grow with the
// load, and a call waits for less than 5 % of a round trip.
func Spacing(trip time.Duration, inFlight int) time.Duration {
	return trip * time.Duration(inFlight) / 512
}

// usePipelines offers conn to pipelines until it ends.
func (s *beatSender) usePipelines(ctx context.Context, conn net.Conn) {
	c := s.mux.newSharedConn(ctx, s.to, maxUnansweredBytes)
	s.pipelines.Store(c)
	defer s.pipelines.Store(nil)
	c.run(conn)
}

// pipelineConn returns the connection for pipelines, or nil if there is none. s may be nil.
func (s *beatSender) pipelineConn() *sharedConn {
	if s == nil {
		return nil
	}
	return s.pipelines.Load()
}

// Distance returns the round trip to a distant member, or 0 for a near one. It returns false if the member is not
// connected, or is distant and takes no pipeline.
func (t *Transport) Distance(member string) (time.Duration, bool) {
	if member == t.cfg.Node {
		return 0, true
	}
	s := t.mux.peer(member).beats
	if s == nil {
		return 0, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pipelineConn() != nil {
		return s.trip.typical, true
	}
	return 0, s.connected && !s.trip.distant
}

// MajorityDistance returns the round trip to the nearest majority of the voters for which Distance is known. It
// returns 0 if that majority is near, or if there is none.
func (t *Transport) MajorityDistance() time.Duration {
	voters, trips := t.cfg.Member.Voters(), make([]time.Duration, 0, 8)
	for _, voter := range voters {
		if trip, ok := t.Distance(voter); ok {
			trips = append(trips, trip)
		}
	}
	if len(trips) <= len(voters)/2 {
		return 0
	}
	slices.Sort(trips)
	return trips[len(voters)/2]
}
