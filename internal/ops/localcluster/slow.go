package localcluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// SlowDisk delays every sync of a node's log by delay, until the next call. 0 ends the delay, also
// for syncs that are waiting. The delay outlasts a restart.
func (m *Memory) SlowDisk(_ context.Context, name string, delay time.Duration) error {
	if _, err := m.get(name); err != nil && delay > 0 {
		return err
	}
	m.diskFaultsOf(name).pace.Set(delay)
	return nil
}

// SlowSyncs returns how many syncs of a node's log SlowDisk has delayed.
func (m *Memory) SlowSyncs(_ context.Context, name string) uint64 {
	return m.diskFaultsOf(name).pace.Waited()
}

// FailDisk makes the writes of a node fail, until the next call; "" ends the failure. It outlasts a
// restart.
func (m *Memory) FailDisk(_ context.Context, name string, failure engine.Failure) error {
	if err := failure.Check(); err != nil {
		return err
	}
	m.diskFaultsOf(name).trouble.Set(failure)
	return nil
}

// FailedWrites returns how many writes and syncs of a node FailDisk has made fail.
func (m *Memory) FailedWrites(_ context.Context, name string) uint64 {
	return m.diskFaultsOf(name).trouble.Met()
}

// diskFaults are the faults of a node's disk. They outlast a restart of the node.
type diskFaults struct {
	pace     engine.Pace
	trouble  engine.Trouble
	capacity capacity
	// damaged is set once the disk was damaged, emptied or set back, and copied once a second process got a copy.
	damaged, copied atomic.Bool
}

func (m *Memory) diskFaultsOf(name string) *diskFaults {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.faults[name] == nil {
		m.faults[name] = new(diskFaults)
	}
	return m.faults[name]
}

// SlowDisk delays every sync of a node's log by delay, until the next call or a restart of the
// node. 0 ends the delay.
func (p *Procs) SlowDisk(ctx context.Context, name string, delay time.Duration) error {
	return p.setDiskFaults(ctx, name, &kvpb.SlowDiskRequest{SyncDelayNs: int64(delay)})
}

func (p *Procs) setDiskFaults(ctx context.Context, name string, r *kvpb.SlowDiskRequest) error {
	_, err := clusterstate.Call(ctx, p, name, faultTimeout, kvpb.AdminClient.SlowDisk, r)
	return err
}

// SlowSyncs returns how many syncs of a node's log SlowDisk has delayed since the node started, or
// 0 if the node does not answer.
func (p *Procs) SlowSyncs(ctx context.Context, name string) uint64 {
	return p.faultsOf(ctx, name).GetSlowSyncs()
}

// faultsOf returns the faults of a node and their counters, or nil if the node does not answer.
func (p *Procs) faultsOf(ctx context.Context, name string) *kvpb.FaultsResponse {
	faults, _ := clusterstate.Faults(ctx, p, name, faultTimeout) // nil after an error
	return faults
}

// FailDisk makes the writes of a node's storage engine fail, until the next call or a restart of
// the node; "" ends the failure. It does not affect Raft logs in files of their own.
func (p *Procs) FailDisk(ctx context.Context, name string, failure engine.Failure) error {
	return p.setDiskFaults(ctx, name, &kvpb.SlowDiskRequest{Failure: string(failure)})
}

// FailedWrites returns how many writes and syncs of a node FailDisk has made fail since the node
// started, or 0 if the node does not answer.
func (p *Procs) FailedWrites(ctx context.Context, name string) uint64 {
	return p.faultsOf(ctx, name).GetFailedWrites()
}

// Skew sets the wall clock of a node ahead, or back if ahead is negative, until the next call or a
// restart of the node. 0 corrects the clock.
func (m *Memory) Skew(ctx context.Context, name string, ahead time.Duration) error {
	return skew(ctx, m, name, ahead)
}

// Skew sets the wall clock of a node ahead, or back if ahead is negative, until the next call or a
// restart of the node. 0 corrects the clock.
func (p *Procs) Skew(ctx context.Context, name string, ahead time.Duration) error {
	return skew(ctx, p, name, ahead)
}

func skew(ctx context.Context, c Cluster, name string, ahead time.Duration) error {
	_, err := clusterstate.Call(ctx, c, name, faultTimeout, kvpb.AdminClient.Skew, &kvpb.SkewRequest{AheadNs: int64(ahead)})
	return err
}
