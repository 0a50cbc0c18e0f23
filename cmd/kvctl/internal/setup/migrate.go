package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

const (
	coordinatorSilence = 20 * time.Second // longer than the checks before the plan
	lookupWait         = 6 * time.Second  // for one node to ask the catalog's majority
	outcomeWait        = 15 * time.Second
)

// migrationJSON has the figures of a migration. They may be too low if the coordinator's last response was lost.
type migrationJSON struct {
	Keys     uint64  `json:"copied_keys"`
	Bytes    uint64  `json:"copied_bytes"`
	Duration float64 `json:"duration_ms"`
	Paused   float64 `json:"paused_ms,omitempty"`
}

// migration follows one change of the groups or the mode, which a node coordinates.
type migration struct {
	ui          *cli.Console
	cluster     localcluster.Cluster
	request     *kvpb.MigrateRequest
	coordinator string
	source      shard.Keyspace
	plan        *planJSON             // nil if there is nothing to change
	last        *kvpb.MigrateResponse // the latest progress
}

func (cs *Commands) migrate(ctx context.Context, cmd *cobra.Command, c localcluster.Cluster, name string, a alterFlags) error {
	m := &migration{ui: cs.ui, cluster: c, request: &kvpb.MigrateRequest{Name: name, Groups: a.groups, Mode: a.mode, W: a.w}}
	err := m.dryRun(ctx)
	switch {
	case m.plan == nil:
	case !a.dryRun:
		m.plan.print(cs.ui.Err, name) // with the question
	case !cs.ui.WantsJSON():
		m.plan.print(cs.ui.Out, name)
	}
	result := alteredJSON{keyspaceJSON: keyspaceOf(m.source), Plan: m.plan}
	switch {
	case err != nil:
		return notApplied(ctx, err, "nothing was changed")
	case m.plan == nil:
		return cs.ui.Show(result, func() { fmt.Fprintf(cs.ui.Out, "keyspace %s is already %s\n", name, layoutOf(m.source)) })
	case a.dryRun:
		return cs.ui.Show(result, func() { fmt.Fprintln(cs.ui.Out, "dry run: all checks passed, and nothing was changed") })
	}
	if err := a.consent.Check(cmd); err != nil {
		return err
	}
	if err := a.consent.Ask(ctx, fmt.Sprintf("change keyspace %s of %s to %s?", name, cs.target.Describe(""), m.plan.To)); err != nil {
		return err
	}
	began := time.Now()
	k, err := m.run(ctx)
	if err != nil {
		return err
	}
	took, paused := time.Since(began), time.Duration(m.last.GetPausedNs())
	result.keyspaceJSON = keyspaceOf(k)
	result.Migration = &migrationJSON{m.last.GetCopiedKeys(), m.last.GetCopiedBytes(), format.Milliseconds(took), format.Milliseconds(paused)}
	return cs.ui.Show(result, func() {
		cs.created(k)
		if paused > 0 {
			fmt.Fprintf(cs.ui.Out, "copied %s in %s; calls paused for %s\n", format.Count(int(m.last.CopiedKeys), "key"), format.Duration(took), format.Duration(paused))
		}
		cs.ui.Advise("older backups may no longer restore in place, so save a new one: kvctl backup save %s.backup", name)
	})
}

// dryRun chooses the coordinator and gets its plan. There may be a plan despite an error, such as a lack of disk space.
func (m *migration) dryRun(ctx context.Context) (err error) {
	if m.source, m.coordinator, err = m.lookup(ctx); err != nil {
		return err
	}
	r := m.request
	if r.W != "" && m.source.Mode == store.AP && r.W != m.source.W.String() {
		return errTwoChanges
	}
	dry := &kvpb.MigrateRequest{Name: r.Name, Groups: r.Groups, Mode: r.Mode, W: r.W, DryRun: true}
	_, err = m.call(ctx, m.coordinator, coordinatorSilence, dry, func(r *kvpb.MigrateResponse) (err error) {
		if r.Plan != nil {
			m.plan, err = planOf(r.Plan)
		}
		return err
	})
	return err
}

// lookup returns the keyspace as the catalog's majority has it, and the first node that reaches that majority. During a
// migration of the keyspace the error is Conflict. A request to change nothing has exactly these results.
func (m *migration) lookup(ctx context.Context) (k shard.Keyspace, node string, err error) {
	var preferred, others []string
	for _, n := range target.ReportedState(ctx, m.cluster).Nodes {
		switch {
		case n.Status == nil:
		case n.ID == m.coordinator, m.coordinator == "" && n.State == clusterstate.Ready && !n.Drained:
			preferred = append(preferred, n.ID)
		default:
			others = append(others, n.ID)
		}
	}
	err = target.NoneAnswers(m.cluster)
	for _, node = range slices.Concat(preferred, others) {
		k, err = m.call(ctx, node, lookupWait, &kvpb.MigrateRequest{Name: m.request.Name, DryRun: true}, func(*kvpb.MigrateResponse) error { return nil })
		if !errors.Is(err, store.Unavailable) && !errors.Is(err, store.Unknown) {
			break
		}
	}
	return k, node, err
}

// call passes each response of a node to handle, and returns the keyspace of the last one, if it has any. The error is
// Unknown if the node is silent for too long.
func (m *migration) call(ctx context.Context, node string, silence time.Duration, r *kvpb.MigrateRequest, handle func(*kvpb.MigrateResponse) error) (k shard.Keyspace, err error) {
	admin, err := m.cluster.Admin(node)
	if err != nil {
		return k, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(silence, cancel)
	defer timer.Stop()
	stream, err := admin.Migrate(ctx, r)
	for err == nil {
		var response *kvpb.MigrateResponse
		if response, err = stream.Recv(); err != nil {
			break
		}
		timer.Stop() // printing may block
		if err := handle(response); err != nil {
			return k, err
		}
		if response.Phase == kvpb.MigrateResponse_PHASE_DONE {
			return protocol.FromKeyspace(response.Keyspace)
		}
		timer.Reset(silence)
	}
	if r.DryRun && errors.Is(err, io.EOF) {
		return k, nil
	}
	if e := protocol.FromStatus(err); protocol.Carried(err) != nil || !errors.Is(e, store.Unknown) {
		return k, e
	}
	return k, &store.Error{Code: store.Unknown, Msg: node + " has stopped responding"}
}

// run migrates the keyspace and prints the progress. After any error but Unknown, the keyspace is unchanged.
func (m *migration) run(ctx context.Context) (shard.Keyspace, error) {
	throttled := m.ui.ProgressEvery(time.Second)
	k, err := m.call(ctx, m.coordinator, coordinatorSilence, m.request, func(r *kvpb.MigrateResponse) error {
		report := throttled
		if r.Phase != m.last.GetPhase() {
			report = m.ui.Progress
		}
		switch m.last = r; r.Phase {
		case kvpb.MigrateResponse_PHASE_COPY:
			report("copying: %s, %s of about %s", format.Count(int(r.CopiedKeys), "key"), format.RoundSize(r.CopiedBytes), format.RoundSize(max(m.plan.Size, r.CopiedBytes)))
		case kvpb.MigrateResponse_PHASE_VERIFY:
			report("verifying: %d of about %s", r.VerifiedKeys, format.Count(int(max(r.CopiedKeys, r.VerifiedKeys)), "key"))
		case kvpb.MigrateResponse_PHASE_PAUSE:
			report("switching: calls are paused")
		default:
		}
		return nil
	})
	if err == nil {
		return k, nil
	}
	if ctx.Err() == nil && !errors.Is(err, store.Unknown) {
		return k, notApplied(ctx, err, "the keyspace was not migrated")
	}
	m.ui.Progress("aborting, unless the switch has already happened")
	switch k, known := m.abort(ctx); {
	case known && k.ID == m.source.ID:
		return k, notApplied(ctx, err, fmt.Sprintf("the migration was aborted, and %s is still %s", k.Name, layoutOf(k)))
	case known && k.MigratedFrom(m.source.ID) && layoutOf(k) == m.plan.To:
		return k, nil
	}
	return k, &store.Error{
		Code: store.Unknown, Keyspace: m.source.Name, Try: "kvctl cluster status, then the same command again",
		Msg: fmt.Sprintf("the outcome of the migration at %s is unknown: %s has all its data, and is either %s or %s", m.coordinator, m.source.Name, m.plan.From, m.plan.To),
	}
}

// abort ends a migration whose call was broken off, even if ctx has ended. It returns the keyspace, and whether the
// migration can no longer change it.
func (m *migration) abort(ctx context.Context) (_ shard.Keyspace, known bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outcomeWait)
	defer cancel()
	// If the copy has never existed, a coordinator that has missed the end of the call may still create it.
	existed := m.last.GetCopiedKeys() > 0 || m.last.GetPhase() > kvpb.MigrateResponse_PHASE_COPY
	for range sleep.Ticks(ctx, 100*time.Millisecond) {
		switch k, node, err := m.lookup(ctx); {
		case err == nil:
			return k, existed || node == m.coordinator || k.ID != m.source.ID
		case errors.Is(err, store.Conflict) && m.last != nil: // without a response, the copy may be that of another command
			existed = true
			r := &kvpb.DeleteKeyspaceRequest{Name: backup.MigrationName(m.source.Name)}
			_, _ = clusterstate.Call(ctx, m.cluster, node, lookupWait, kvpb.AdminClient.DeleteKeyspace, r) // the next lookup checks it
		}
	}
	return shard.Keyspace{}, false
}

// notApplied returns the error of a migration that has certainly not switched, and adds the state of the keyspace.
func notApplied(ctx context.Context, err error, state string) error {
	e := storeerr.Copy(cli.OrInterrupted(ctx, err))
	if end, limited := ctx.Deadline(); limited && !time.Now().Before(end) {
		e = &store.Error{Code: store.Unavailable, TimedOut: true, Msg: "timed out", Try: "a longer --timeout, or none"}
	} else if e.MaybeApplied() {
		e.Code, e.Try = store.Unavailable, "again when kvctl cluster status shows all nodes ready"
	}
	return fmt.Errorf("%w; %s", e, state)
}
