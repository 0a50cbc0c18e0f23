package scenario

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/liveness"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// maxPhaseGroups limits the groups of a keyspace that is created for the liveness phase.
const maxPhaseGroups = 16

// LivenessByDefault reports whether kvctl check run adds a liveness phase without being told to. It does so for a run
// with faults that is not shorter than the phase, and for the workload application.
func (o Options) LivenessByDefault() bool {
	return o.HasApplication() || (len(o.Faults)+len(o.Events) > 0 && o.Load.Duration >= 30*time.Second)
}

// HasApplication reports whether the run has the workload application, whose users replace the usual load and faults
// of the liveness phase.
func (o Options) HasApplication() bool {
	return o.Load.Workload == workload.Application || o.Beside == workload.Application
}

// checkApplication returns Unsupported if the workload application has no nodes to choose from, or would need tokens.
func (o Options) checkApplication(nodes int) error {
	switch {
	case !o.HasApplication():
	case nodes < 2:
		return &store.Error{Code: store.Unsupported, Try: "--nodes 3", Msg: "the workload application tests the choice of a node, and the cluster has only one"}
	case o.Users && o.Entry.NeedsProtocols():
		return &store.Error{
			Code: store.Unsupported, Try: "the same without --users",
			Msg: fmt.Sprintf("the workload %s has no tokens, which the entry %s needs with --users", workload.Application, o.Entry),
		}
	}
	return nil
}

// applicationConfig returns the settings of the workload application for the liveness phase. Unless the run names an
// entry, the seed chooses among those that the cluster serves.
func (r *run) applicationConfig(ctx context.Context) *liveness.Application {
	a := &liveness.Application{Entries: []workload.Entry{r.Entry}}
	a.Protocols, _ = r.cluster.(workload.Protocols)
	if far, ok := r.cluster.(interface{ Latency() time.Duration }); ok {
		a.Latency = far.Latency()
	}
	if r.Entry != workload.Mixed {
		return a
	}
	a.Entries = []workload.Entry{workload.Client, workload.At}
	if _, inMemory := r.cluster.(memoryCluster); inMemory && !r.Users && checkProtocols(ctx, r.cluster, workload.HTTP) == nil {
		a.Entries = append(a.Entries, workload.HTTP, workload.Redis)
	}
	return a
}

// suitsPhase reports whether the liveness phase may use a keyspace. An application uses only its own.
func (o Options) suitsPhase(k shard.Keyspace) bool {
	return !o.HasApplication() || o.loads()[o.loadOf(k.Name)].Workload == workload.Application
}

// checkLiveness returns Unsupported if the options ask for a liveness phase that the cluster cannot run.
func (o Options) checkLiveness(cluster Cluster) error {
	if _, ok := cluster.(liveness.Cluster); o.Liveness && (!ok || len(cluster.Nodes()) > history.MaxNetworkNodes) {
		return &store.Error{
			Code: store.Unsupported, Try: "--liveness=false",
			Msg: fmt.Sprintf("the liveness phase needs a local cluster of at most %d nodes", history.MaxNetworkNodes),
		}
	}
	return nil
}

// runLiveness runs the liveness phase on a cp and an ap keyspace of the run, in the state in which the faults have left
// them. If the run lacks one of the modes, it creates a keyspace.
func (r *run) runLiveness(ctx context.Context, n *findings) error {
	rng := rand.New(rand.NewPCG(uint64(r.Load.Seed), 0x6b657973))
	var chosen []int
	for _, mode := range []store.Mode{store.CP, store.AP} {
		order := rng.Perm(len(r.keyspaces))
		if i := slices.IndexFunc(order, func(i int) bool { return r.keyspaces[i].Mode == mode && r.suitsPhase(r.keyspaces[i]) }); i >= 0 {
			chosen = append(chosen, order[i])
			continue
		}
		k := shard.Keyspace{Name: "liveness-" + suffix(), Mode: mode, Policy: store.LWW, Groups: cmp.Or(min(r.Groups, maxPhaseGroups), pick[uint32](rng, 1, 4, 8))}
		k, err := r.createKeyspace(ctx, k)
		if err != nil {
			return err
		}
		chosen, r.keyspaces = append(chosen, len(r.keyspaces)), append(r.keyspaces, k)
	}
	if err := cmp.Or(r.await(ctx, settleLimit, r.settled), r.updatePlacement(ctx)); err != nil {
		return fmt.Errorf("the cluster is not healthy before the liveness phase: %w", err)
	}
	_, inMemory := r.cluster.(memoryCluster)
	cfg := liveness.Config{
		CP: r.keyspaces[chosen[0]], AP: r.keyspaces[chosen[1]], Seed: r.Load.Seed, Progress: r.progress,
		Slack: 2 * max(0, r.Load.Timeout-time.Second), OnlyCuts: r.World == "netns", Preset: r.LivenessPreset,
		InMemory: inMemory, CreateCP: r.createServingCP,
	}
	if r.HasApplication() {
		cfg.Application = r.applicationConfig(ctx)
	}
	measured := measureDelays()
	err := liveness.Run(ctx, r.cluster.(liveness.Cluster), cfg, r.rec)
	if d := measured(); d.tooBusy() != "" {
		n.delays = d
	}
	if err != nil {
		return fmt.Errorf("liveness phase: %w", err)
	}
	if err := r.await(ctx, settleLimit, r.settled); err != nil {
		return fmt.Errorf("the cluster is not healthy after the liveness phase: %w", err)
	}
	return nil
}

// createServingCP adds a cp keyspace to the run, and waits until all its groups serve.
func (r *run) createServingCP(ctx context.Context, groups uint32) (shard.Keyspace, error) {
	k, err := r.createKeyspace(ctx, shard.Keyspace{Name: "failover-" + suffix(), Mode: store.CP, Groups: groups})
	if err != nil {
		return k, err
	}
	r.keyspaces = append(r.keyspaces, k)
	return k, r.await(ctx, settleLimit, r.serves)
}
