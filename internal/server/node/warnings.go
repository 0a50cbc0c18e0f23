package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// logOverload records a request that was rejected as Overloaded, and ignores other errors. During an overload it logs
// one line every few seconds for each protocol, with the number of requests since the previous line.
func (n *Node) logOverload(protocol string, err error) {
	if !errors.Is(err, store.Overloaded) {
		return
	}
	n.metrics.lastRejected.Store(new(time.Now()))
	if count := n.metrics.rejected.Count(protocol); count > 0 {
		n.cfg.Logger.Warn("requests are rejected as Overloaded",
			"node", n.cfg.Node, "protocol", protocol, "requests", count, "reason", store.AsError(err).Msg)
	}
}

// logFullQuota logs one line every few seconds while writes are rejected because of a quota. It ignores other errors.
func (n *Node) logFullQuota(err error) {
	if !errors.Is(err, store.QuotaExceeded) {
		return
	}
	if count := n.metrics.rejected.Count("quota"); count > 0 {
		n.cfg.Logger.Warn("writes are rejected as QuotaExceeded", "node", n.cfg.Node, "requests", count, "reason", store.AsError(err).Msg)
	}
}

// overloadMemory is how long the status of a node reports a rejection.
const overloadMemory = 10 * time.Second

// overloadWarnings returns a warning if the node has recently rejected a request as Overloaded.
func (n *Node) overloadWarnings() []problem.Problem {
	last := n.metrics.lastRejected.Load()
	if last == nil || time.Since(*last) > overloadMemory {
		return nil
	}
	what := fmt.Sprintf("requests were rejected as Overloaded in the last %v", overloadMemory)
	return []problem.Problem{{Text: what, Try: "send fewer requests, or raise the limit that the log names"}}
}

const (
	diskCheck = 10 * time.Second
	// The node warns when less than lowDisk of its disk is free. The warning ends at ampleDisk, so that compactions
	// near the limit do not repeat it.
	lowDisk, ampleDisk = 0.10, 0.12
)

// watchDisk warns when the disk has little free space, and again each time that space has halved, until ctx ends.
func (n *Node) watchDisk(ctx context.Context) error {
	warnBelow := lowDisk
	for range sleep.Ticks(ctx, diskCheck) {
		disk := n.engine.DiskSpace()
		if disk.Total == 0 { // it cannot be measured
			continue
		}
		share := float64(disk.Free) / float64(disk.Total)
		attrs := []any{"node", n.cfg.Node, "data", n.cfg.Data, "free", format.Bytes(disk.Free), "percent", fmt.Sprintf("%.1f", 100*share)}
		switch {
		case share < warnBelow:
			n.cfg.Logger.Warn("the disk has little free space, and the node stops if it becomes full", attrs...)
			warnBelow = share / 2
		case share >= ampleDisk && warnBelow < lowDisk:
			n.cfg.Logger.Info("the disk has enough free space again", attrs...)
			warnBelow = lowDisk
		}
	}
	return nil
}
