package scenario

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// Time limits of the parts of a run, in addition to the planned load. runLimit is longer than all
// others together. A run that exceeds it has many slow heals, or hangs in a call that ignores its
// context.
const (
	serveLimit  = 30 * time.Second
	settleLimit = 30 * time.Second
	equalLimit  = 60 * time.Second
	runLimit    = 5 * time.Minute
	// operatorLimit is added to runLimit if there is an operator.
	operatorLimit = 15 * time.Minute
	// livenessLimit is added to runLimit if there is a liveness phase.
	livenessLimit = 30 * time.Minute

	pollInterval  = 100 * time.Millisecond
	statusTimeout = time.Second
)

// run is the state of one run.
type run struct {
	Options
	cluster   Cluster
	configs   []workload.Config // of the workloads, with their tokens
	keyspaces []shard.Keyspace  // of all workloads
	rec       *history.Recorder
}

// performSafely performs the run. It returns even if the run crashes or hangs, and then leaves a
// hanging goroutine behind.
func (r *run) performSafely(ctx context.Context) findings {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the load and the faults of a run that exceeds its limit
	done := make(chan findings, 1)
	go func() {
		var n findings
		defer func() {
			if v := recover(); v != nil {
				n.wrong = fmt.Sprintf("the run crashed: %v\n%s", v, debug.Stack())
			}
			done <- n
		}()
		err := r.perform(ctx, &n)
		if err == nil && r.Liveness && !n.faults.Stopped && (n.settled || n.faults.Wrong == "") {
			err = r.runLiveness(ctx, &n)
		}
		if err != nil && ctx.Err() != nil { // whichever call failed because of it
			err = fmt.Errorf("the run was interrupted: %w", context.Cause(ctx))
		}
		if err != nil {
			n.wrong = err.Error()
		}
		r.findExits(ctx, &n)
	}()
	longest := r.Load.Duration + runLimit
	if len(r.Events) > 0 {
		longest += operatorLimit
	}
	if r.Liveness {
		longest += livenessLimit
	}
	limit := time.NewTimer(longest)
	defer limit.Stop()
	select {
	case n := <-done:
		return n
	case <-limit.C:
		return findings{wrong: fmt.Sprintf("the run did not finish within %v", longest)}
	}
}

// memoryCluster is a cluster in this process, which knows why each of its nodes has exited.
type memoryCluster interface {
	WrongCache() error
	UnexpectedExit() error
}

// findExits looks for a node that has exited without an injected cause. Among processes, it finds only those that
// are down although all faults were healed.
func (r *run) findExits(ctx context.Context, n *findings) {
	switch c := r.cluster.(type) {
	case memoryCluster:
		n.wrongCache, n.exit = c.WrongCache(), c.UnexpectedExit()
	case nemesis.Disks:
		if ctx.Err() == nil && n.load.OK > 0 && n.faults.Wrong == "" && !n.faults.Stopped {
			n.exit = clusterstate.TryEach(r.cluster.Nodes(), c.Ended)
		}
	}
	if n.exit != nil {
		r.progress("a node has exited: %v", n.exit)
	}
}

// perform carries out the parts of the run. It returns an error if the run proves nothing.
func (r *run) perform(ctx context.Context, n *findings) error {
	if err := r.create(ctx); err != nil {
		return err
	}
	if err := r.await(ctx, serveLimit, r.serves); err != nil {
		return fmt.Errorf("the new keyspaces are not ready: %w", err)
	}
	if r.Restored {
		if err := r.restore(ctx); err != nil {
			return err
		}
	}
	if err := workload.Empty(ctx, r.cluster, r.keyspaces); err != nil {
		return err
	}
	if r.Users {
		if err := r.addUsers(ctx); err != nil {
			return err
		}
	}
	mirrors, err := r.startMirrors(ctx)
	if err != nil {
		return err
	}
	defer mirrors.stop()
	backups, err := r.loadWithBackups(ctx, n)
	if err != nil {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if n.faults.Stopped { // the result of the faults says why
		return nil
	}
	unsettled := r.await(ctx, settleLimit, r.settled)
	if n.settled = unsettled == nil; !n.settled {
		r.progress("the cluster has not settled: %v", unsettled)
	}
	if err := r.dumpWithMirrors(ctx, mirrors, n); err != nil {
		return err
	}
	if backups == nil {
		return nil
	}
	return r.judgeBackups(ctx, backups, n)
}

// create creates the keyspaces of the workloads.
func (r *run) create(ctx context.Context) (err error) {
	for i, k := range r.keyspaces {
		if r.keyspaces[i], err = r.createKeyspace(ctx, k); err != nil {
			return err
		}
	}
	if nodes := r.cluster.Nodes(); r.needsSpare(len(nodes)) {
		spare := &kvpb.CreateKeyspaceRequest{Name: "spare-" + suffix(), Mode: store.AP.String(), Replicas: uint32(len(nodes))}
		if _, err := clusterstate.Call(ctx, r.cluster, nodes[0], serveLimit, kvpb.AdminClient.CreateKeyspace, spare); err != nil {
			return fmt.Errorf("create %s: %w", spare.Name, err)
		}
	}
	return nil
}

// createKeyspace creates a keyspace, by default with a replica on every node. It returns it with its ID and placement.
func (r *run) createKeyspace(ctx context.Context, k shard.Keyspace) (shard.Keyspace, error) {
	r.progress("creating the keyspace %s (%s)", k.Name, k.Mode)
	nodes := r.cluster.Nodes()
	request := &kvpb.CreateKeyspaceRequest{Name: k.Name, Mode: k.Mode.String(), Replicas: uint32(cmp.Or(r.Replicas, len(nodes))), Groups: k.Groups}
	if k.Mode == store.AP {
		request.Conflict = k.Policy.String()
		if r.Durability != 0 {
			request.Durability = r.Durability.String()
		}
	}
	made, err := clusterstate.Call(ctx, r.cluster, nodes[0], serveLimit, kvpb.AdminClient.CreateKeyspace, request)
	if err == nil {
		k, err = protocol.FromKeyspace(made.GetKeyspace())
	}
	if err != nil {
		return k, fmt.Errorf("create %s: %w", request.Name, err)
	}
	return k, nil
}

// load runs the workload and the nemesis at the same time. The availability checker needs operations
// after the last heal, so a late heal prolongs the load by its delay.
func (r *run) load(ctx context.Context, n *findings) error {
	plan, loadEnds := r.nemesis(r.keyspaces), make(chan struct{})
	if r.Users {
		plan.Created = r.grantRights
	}
	measured := measureDelays()
	defer func() { n.delays = measured() }()
	faults := make(chan nemesis.Result, 1)
	go func() {
		var result nemesis.Result
		defer func() {
			if v := recover(); v != nil {
				result.Wrong = fmt.Sprintf("the nemesis crashed: %v\n%s", v, debug.Stack())
			}
			withoutFaults := r.Load.Duration - plan.Duration
			time.AfterFunc(withoutFaults, func() { close(loadEnds) })
			faults <- result
		}()
		result = nemesis.Run(ctx, r.cluster, plan, r.rec)
	}()
	var err error
	n.load, err = r.runLoads(ctx, loadEnds)
	n.faults = <-faults
	r.progress("%d operations ok, %d failed, %d unknown; %d dropped because all clients were busy",
		n.load.OK, n.load.Failed, n.load.Unknown, n.load.Dropped)
	return err
}

// dump waits until the replicas are equal, or equalLimit has passed, and records them.
func (r *run) dump(ctx context.Context, n *findings) error {
	r.progress("waiting until the replicas are equal")
	err := r.updatePlacement(ctx)
	if err != nil {
		return err
	}
	n.converged, n.equal, err = workload.Dump(ctx, r.cluster, r.keyspaces, equalLimit, r.rec)
	switch {
	case err != nil:
		return err
	case n.equal:
		r.progress("all replicas equal after %v", n.converged.Round(time.Millisecond))
	default:
		r.progress("replicas still differ after %v", n.converged.Round(time.Millisecond))
	}
	return nil
}

// updatePlacement updates the placement of the keyspaces, since their members may have changed. A keyspace
// that was deleted and restored also has a new ID, and a migrated one has other groups or another mode.
func (r *run) updatePlacement(ctx context.Context) error {
	c, err := r.cluster.Client(ctx, "")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	t, err := c.Topology(ctx)
	if err != nil {
		return fmt.Errorf("read the placement of the keyspaces: %w", err)
	}
	for i := range r.keyspaces {
		if k, ok := t.Keyspace(r.keyspaces[i].Name); ok {
			r.keyspaces[i] = k
		}
	}
	return nil
}

// await checks all nodes repeatedly until is returns "" for each of them. After limit it returns an
// error with the last problem.
func (r *run) await(ctx context.Context, limit time.Duration, is func(*kvpb.StatusResponse) string) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		why := r.firstProblem(ctx, is)
		if why == "" {
			return nil
		}
		if sleep.For(ctx, pollInterval) != nil {
			return &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("timed out after %v: %s", limit, why)}
		}
	}
}

// firstProblem asks every node and returns the problem of the first one that has any, or "".
func (r *run) firstProblem(ctx context.Context, is func(*kvpb.StatusResponse) string) string {
	if r.Replicas > 0 || r.migrates() { // serves needs the placement, which changes when nodes or groups are replaced
		if err := r.updatePlacement(ctx); err != nil {
			return err.Error()
		}
	}
	for _, node := range r.cluster.Nodes() {
		s, err := clusterstate.Status(ctx, r.cluster, node, statusTimeout)
		if err != nil {
			return fmt.Sprintf("%s does not answer: %v", node, err)
		}
		if why := is(s); why != "" {
			return node + " " + why
		}
	}
	return ""
}

// serves returns what keeps a node from serving the run's keyspaces, or "".
func (r *run) serves(s *kvpb.StatusResponse) string {
	for _, k := range r.keyspaces {
		ready := 0
		for _, replica := range s.GetReplicas() {
			if replica.GetKeyspace() == k.Name && clusterstate.Serves(replica) {
				ready++
			}
		}
		if held := r.groupsOn(s.GetNode(), k); ready < held {
			return fmt.Sprintf("serves %d of its %d groups of %s", ready, held, k.Name)
		}
	}
	return ""
}

// groupsOn returns how many groups of the keyspace must have a replica on the node.
func (r *run) groupsOn(node string, k shard.Keyspace) (groups int) {
	for s := range k.Groups {
		if r.Replicas == 0 || slices.Contains(k.Members(s), node) {
			groups++
		}
	}
	return groups
}

// settled returns what a node still lacks after the faults, or "".
func (r *run) settled(s *kvpb.StatusResponse) string {
	if !s.GetReady() {
		return "is not ready: " + strings.Join(s.GetReasons(), ", ")
	}
	for _, node := range r.cluster.Nodes() {
		alive := func(m *kvpb.Member) bool { return m.GetName() == node && m.GetState() == "alive" }
		if node != s.GetNode() && !slices.ContainsFunc(s.GetMembers(), alive) {
			return "does not see " + node
		}
	}
	// The replicas are dumped next, so they must stay where they are.
	if b := s.GetBalancing(); b.GetRunning() > 0 || (b.GetPlanned() > 0 && !b.GetPaused()) {
		return "is still balancing the cluster"
	}
	return r.serves(s)
}

func (r *run) progress(format string, args ...any) { r.Progress(fmt.Sprintf(format, args...)) }
