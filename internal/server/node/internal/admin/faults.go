package admin

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/linkrules"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/store"
)

// Faults holds the faults that are injected into the disk and the clock of a node. The zero value has none.
type Faults struct {
	disk         engine.Pace
	diskFailures engine.Trouble
	skew         atomic.Int64 // nanoseconds
}

// Disk returns fs with the delays and the failures that SlowDisk sets.
func (f *Faults) Disk(fs vfs.FS) vfs.FS {
	return engine.Slow(engine.Failing(fs, &f.diskFailures), &f.disk)
}

// Clock returns now with the offset that Skew sets.
func (f *Faults) Clock(now func() time.Time) func() time.Time {
	return func() time.Time {
		if skew := f.skew.Load(); skew != 0 {
			return now().Add(time.Duration(skew))
		}
		return now()
	}
}

// maxRules limits SetFaults, because the rules are searched for each write to a link. It allows a rule for each
// link among 100 nodes.
const maxRules = 10_000

// SetFaults replaces the fault rules of this node's links.
func (a *Server) SetFaults(_ context.Context, r *kvpb.SetFaultsRequest) (*kvpb.SetFaultsResponse, error) {
	if !a.cfg.AllowFaults && len(r.Rules) > 0 {
		return nil, a.noFaults()
	}
	if len(r.Rules) > maxRules {
		return nil, &store.Error{
			Code: store.TooLarge, Op: "faults", Node: a.cfg.Node, Msg: fmt.Sprintf("%d fault rules were sent, the limit is %d", len(r.Rules), maxRules),
			Try: "fewer rules",
		}
	}
	rules, err := linkrules.Decode(r.Rules)
	if err != nil {
		return nil, err
	}
	if err := a.cfg.Endpoint.Rules().Set(rules); err != nil {
		return nil, err
	}
	a.cfg.Logger.Warn("link rules set", "node", a.cfg.Node, "rules", len(rules))
	return &kvpb.SetFaultsResponse{}, nil
}

func (a *Server) noFaults() *store.Error {
	return &store.Error{
		Code: store.Denied, Op: "faults", Node: a.cfg.Node,
		Msg: "this node does not take fault rules", Try: "start it with --allow-faults",
	}
}

// maxSyncDelay limits SlowDisk. Nobody waits for longer.
const maxSyncDelay = time.Hour

// SlowDisk delays each sync of this node's log, or makes its writes fail.
func (a *Server) SlowDisk(_ context.Context, r *kvpb.SlowDiskRequest) (*kvpb.SlowDiskResponse, error) {
	delay := time.Duration(r.SyncDelayNs)
	if delay < 0 || delay > maxSyncDelay {
		return nil, &store.Error{Code: store.Invalid, Op: "faults", Node: a.cfg.Node, Msg: fmt.Sprintf("a sync cannot take %v longer, the limit is %v", delay, maxSyncDelay)}
	}
	failure := engine.Failure(r.Failure)
	if err := failure.Check(); err != nil {
		return nil, err
	}
	if !a.cfg.AllowFaults && (delay > 0 || failure != "") {
		return nil, a.noFaults()
	}
	a.cfg.Faults.disk.Set(delay)
	a.cfg.Faults.diskFailures.Set(failure)
	return &kvpb.SlowDiskResponse{}, nil
}

// maxSkew limits Skew.
const maxSkew = 24 * time.Hour

// Skew sets this node's wall clock ahead or back.
func (a *Server) Skew(_ context.Context, r *kvpb.SkewRequest) (*kvpb.SkewResponse, error) {
	ahead := time.Duration(r.AheadNs)
	if ahead.Abs() > maxSkew {
		return nil, &store.Error{Code: store.Invalid, Op: "faults", Node: a.cfg.Node, Msg: fmt.Sprintf("a clock cannot be set %v ahead, the limit is %v either way", ahead, maxSkew)}
	}
	if !a.cfg.AllowFaults && ahead != 0 {
		return nil, a.noFaults()
	}
	a.cfg.Faults.skew.Store(int64(ahead))
	return &kvpb.SkewResponse{}, nil
}

// Faults returns the rules of this node's links and their effects so far. If the request names
// another node, it first checks that that node answers.
func (a *Server) Faults(ctx context.Context, r *kvpb.FaultsRequest) (*kvpb.FaultsResponse, error) {
	if to := r.GetReach(); to != "" && to != a.cfg.Node && !(slices.Contains(catalog.NodeNames(a.cfg.Catalog.Topology()), to) && a.cfg.Peers.Answers(ctx, to)) {
		return nil, &store.Error{Code: store.Unavailable, Op: "faults", Node: a.cfg.Node, Msg: fmt.Sprintf("%q does not respond to this node", to)}
	}
	resp := new(kvpb.FaultsResponse)
	resp.Held, resp.Delayed = a.cfg.Endpoint.Rules().Counts()
	resp.SlowSyncs, resp.FailedWrites, resp.SkewNs = a.cfg.Faults.disk.Waited(), a.cfg.Faults.diskFailures.Met(), a.cfg.Faults.skew.Load()
	resp.Rules = linkrules.Encode(a.cfg.Endpoint.Rules().List())
	return resp, nil
}
