package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// maxLatency is the largest --latency. A round trip then takes two seconds, the longest for which
// time-outs are extended.
const maxLatency = time.Second

func checkLatency(world string, latency time.Duration) error {
	switch {
	case latency < 0 || latency > maxLatency:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a latency of %v, it must be between 0 and %v", latency, maxLatency), Try: "--latency 150ms"}
	case latency > 0 && world == "netns":
		return &store.Error{Code: store.Unsupported, Msg: "--world netns has no --latency: the kernel only cuts links there", Try: "--world procs"}
	}
	return nil
}

// operationTimeout returns the time-out for the operations of a check. A write needs up to four
// round trips, if a follower forwards it and its session has to be opened first.
func operationTimeout(latency time.Duration) time.Duration { return time.Second + 8*latency }

// withLatency returns the configuration of a cluster in memory whose nodes are at distant sites, with
// the time-outs of production.
func withLatency(cfg localcluster.MemoryConfig, latency time.Duration) localcluster.MemoryConfig {
	cfg.Latency, cfg.Jitter = latency, latency/20
	cfg.Timing = node.Timing{Membership: membership.LAN}
	cfg.Timing.Raft.Heartbeat = 300 * time.Millisecond
	return cfg
}

// farProcs is a cluster of processes whose links always have a latency, in addition to the faults
// that are set.
type farProcs struct {
	*localcluster.Procs
	latency time.Duration
}

func (f farProcs) rule() link.Rule {
	return link.Rule{From: link.Any, To: link.Any, Delay: f.latency}
}

// SetFaults sets the rules and the rule for the latency.
func (f farProcs) SetFaults(ctx context.Context, rules []link.Rule) error {
	return f.Procs.SetFaults(ctx, append(slices.Clone(rules), f.rule()))
}

// Admin returns the admin API of a node. Its list of faults leaves out the rule for the latency.
func (f farProcs) Admin(name string) (kvpb.AdminClient, error) {
	admin, err := f.Procs.Admin(name)
	return farAdmin{admin, f.rule()}, err
}

type farAdmin struct {
	kvpb.AdminClient
	always link.Rule
}

func (a farAdmin) Faults(ctx context.Context, r *kvpb.FaultsRequest, opts ...grpc.CallOption) (*kvpb.FaultsResponse, error) {
	f, err := a.AdminClient.Faults(ctx, r, opts...)
	if err == nil {
		f.Rules = slices.DeleteFunc(f.Rules, func(r *kvpb.LinkRule) bool {
			return r.GetFrom() == a.always.From && r.GetTo() == a.always.To && r.GetDelayNs() == int64(a.always.Delay)
		})
	}
	return f, err
}
