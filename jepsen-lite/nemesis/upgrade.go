package nemesis

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Range of the time from the first call that finishes an upgrade to the next fault. The steps of an upgrade
// take milliseconds, and the conversion of data takes longer.
const (
	minUpgradeLead = 2 * time.Millisecond
	maxUpgradeLead = time.Second
)

// upgradeTimeout limits one call that finishes an upgrade.
const upgradeTimeout = 5 * time.Second

// drawUpgrade returns the step before which the upgrade begins, and by how long. The step is in the first
// half of the plan, so that further faults meet both versions. drawUpgrade has its own random source,
// so that the faults of a seed do not depend on it.
func drawUpgrade(seed int64, steps int) (step int, lead time.Duration) {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x75706772616465))
	const span = float64(maxUpgradeLead / minUpgradeLead)
	return rng.IntN(steps/2 + 1), fraction(minUpgradeLead, math.Pow(span, rng.Float64()))
}

// runWithUpgrade is runSteps for a cluster that finishes its upgrade meanwhile.
func (r *runner) runWithUpgrade(ctx context.Context, steps []Step) {
	began := time.Now()
	at, lead := drawUpgrade(r.cfg.Seed, len(steps))
	due := r.cfg.Duration / 2
	if at < len(steps) {
		due = steps[at].Begin - lead
	}
	if !r.runSteps(ctx, began, steps[:at]) || sleep.For(ctx, due-time.Since(began)) != nil {
		return
	}
	r.progress("finishing the upgrade")
	stop := inBackground(ctx, func(ctx context.Context) { _ = finishUpgrade(ctx, r.view.cluster) }) // checked below
	healed := sleep.For(ctx, lead) == nil && r.runSteps(ctx, began, steps[at:]) && r.finishEvents(ctx)
	stop()
	if !healed {
		return
	}
	// The earlier calls may have reached a node without its disk, which is a cluster of its own.
	limited, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	if err := finishUpgrade(limited, r.view.cluster); err != nil && ctx.Err() == nil {
		r.fail("the upgrade was not finished: %v", err)
	}
}

// finishUpgrade asks one node after the other to finish the upgrade, until it is finished or ctx ends.
func finishUpgrade(ctx context.Context, cluster Cluster) error {
	for i := 0; ; i++ {
		nodes := cluster.Nodes()
		resp, err := callUpgrade(ctx, cluster, nodes[i%len(nodes)], false)
		if resp.GetFinished() {
			return nil
		}
		if sleep.For(ctx, pollInterval) != nil {
			return errors.Join(err, unhealed("its last state is "+resp.String()))
		}
	}
}

func callUpgrade(ctx context.Context, cluster Cluster, node string, dryRun bool) (*kvpb.FinishUpgradeResponse, error) {
	request := &kvpb.FinishUpgradeRequest{DryRun: dryRun}
	return clusterstate.Call(ctx, cluster, node, upgradeTimeout, kvpb.AdminClient.FinishUpgrade, request)
}

// checkOldFormat returns Unsupported unless the cluster has an upgrade to finish.
func checkOldFormat(ctx context.Context, cluster Cluster) error {
	resp, err := callUpgrade(ctx, cluster, cluster.Nodes()[0], true)
	if err == nil && resp.GetFormat() != kvpb.Format_FORMAT_OLD {
		return &store.Error{Code: store.Unsupported, Op: "nemesis", Msg: "the cluster has no upgrade to finish", Try: "a cluster that was started by the previous release"}
	}
	return err
}
