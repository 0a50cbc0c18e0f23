package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis/internal/operator"
	"github.com/dialkv/dialkv/store"
)

// Events lists the commands and accidents of the operator.
var Events = operator.Names()

// Kvctl runs a command of kvctl on the cluster of a run, and returns its standard output.
type Kvctl func(ctx context.Context, args ...string) ([]byte, error)

// UpgradeEvent is the event that finishes an upgrade. It needs a cluster at an earlier version.
const UpgradeEvent = operator.Upgrade

// EventMigrates reports whether an event changes the groups or the mode of a keyspace.
func EventMigrates(event string) bool { return event == operator.Reshard || event == operator.Convert }

// ParseEvents parses a list of events, such as "remove,crash", or "all". An empty list has no events. "all" leaves out
// the migrations, which cannot be checked after a recovery.
func ParseEvents(list string) ([]string, error) {
	switch strings.TrimSpace(list) {
	case "":
		return nil, nil
	case "all":
		return slices.DeleteFunc(slices.Clone(Events), EventMigrates), nil
	}
	var events []string
	for name := range strings.SplitSeq(list, ",") {
		if name = synonym.Resolve(strings.TrimSpace(name), Events...); !slices.Contains(events, name) {
			events = append(events, name)
		}
	}
	return events, checkEvents(events)
}

func checkEvents(events []string) error {
	for _, name := range events {
		if !slices.Contains(Events, name) {
			return &store.Error{
				Code: store.Invalid, Op: "nemesis", Msg: fmt.Sprintf("unknown event %.80q", name),
				Try: "all, or a list of " + strings.Join(Events, ", "),
			}
		}
	}
	return nil
}

// EventsCrash reports whether one of the events may end a node before it can write buffered data to disk.
func EventsCrash(events []string) bool { return operator.EffectOf(events) >= operator.Crashes }

// EventsRestore reports whether one of the events may lead to a restore or a recovery.
func EventsRestore(events []string) bool { return operator.EffectOf(events) >= operator.SetsBack }

// EventsWipe reports whether one of the events may destroy a disk.
func EventsWipe(events []string) bool { return operator.EffectOf(events) >= operator.Wipes }

// checkOperable returns Unsupported if the plan has events, and no operator can work on the cluster.
func (c Config) checkOperable(cluster Cluster) error {
	if _, ok := cluster.(operator.Cluster); len(c.Events) > 0 && (!ok || c.Kvctl == nil) {
		return &store.Error{Code: store.Unsupported, Op: "nemesis", Msg: "this kind of cluster has no operator", Try: "--world local, or the same without --events"}
	}
	return nil
}

// startOperator creates the operator, if the plan has events. The caller calls stop in any case.
func (r *runner) startOperator(ctx context.Context) (stop func(), err error) {
	if err := r.cfg.checkOperable(r.view.cluster); err != nil || len(r.cfg.Events) == 0 {
		return func() {}, err
	}
	r.operator, err = operator.New(ctx, r.view.cluster.(operator.Cluster), operator.Config{
		Events: r.cfg.Events, Keyspaces: r.cfg.Keyspaces, Seed: r.cfg.Seed, Until: time.Now().Add(r.cfg.Duration),
		Kvctl: r.cfg.Kvctl, Created: r.cfg.Created, Progress: r.progress, Reshardable: r.cfg.Reshardable, Convertible: r.cfg.Convertible,
	}, r.rec)
	if err != nil {
		return func() {}, err
	}
	return func() {
		r.result.Rounds, r.result.Migrations = r.operator.Rounds(), r.operator.Migrations()
		if r.result.Migrations != "" {
			r.progress("migrations that switched: %s", r.result.Migrations)
		}
		_ = r.operator.Close() // it would only leave temporary files
	}, nil
}

// finishEvents plays the remaining events, and repairs the cluster. It reports whether that has succeeded.
func (r *runner) finishEvents(ctx context.Context) bool {
	return r.operator == nil || r.repaired(ctx, r.operator.Finish(ctx))
}

// repaired records the error of a repair, and reports whether there is none.
func (r *runner) repaired(ctx context.Context, err error) bool {
	if v, ok := errors.AsType[operator.Violation](err); ok {
		r.result.Violation = v.Error()
		r.result.Stalled = errors.Is(err, operator.Stalled{Violation: v})
		r.progress("%v", v)
	} else if err != nil {
		r.fail("the operator has not repaired the cluster: %v", err)
	}
	if err != nil {
		r.operator.StopAll(ctx)
		r.result.Stopped = true
	}
	return err == nil
}

// procedures are the faults that do an operator's work themselves, and verify each of its steps. A round of the
// operator follows such a fault. It overlaps all others.
var procedures = []string{
	Restart, Upgrade, Membership, Rebalance, Wipe, Corrupt, LogLost, Unmounted, Backup, Clone,
	Recover, RecoverLossy, SnapshotRestore, BackupRestore, GroupLost,
}

// injectAmongEvents is injectAndHeal with a round of the operator. The fault begins on a repaired cluster. Half of
// the faults begin during the round, which may take their effect away. Such a fault is repeated before a round.
func (r *runner) injectAmongEvents(ctx context.Context, s Step) bool {
	if !r.repaired(ctx, r.operator.Repair(ctx)) {
		return false
	}
	if slices.Contains(procedures, s.Fault) {
		if !r.injectAndHeal(ctx, s) {
			return false
		}
		r.operator.Round(ctx)
		return true
	}
	if r.nemesis.dice.rng.IntN(2) == 0 {
		if r.overlap(ctx, s, true) == nil {
			return true
		}
		if !r.repaired(ctx, r.operator.Repair(ctx)) {
			return false
		}
	}
	if err := r.overlap(ctx, s, false); err != nil && ctx.Err() == nil {
		r.fail("%v", err)
	}
	return true
}

// undoLimit is how long a heal may take during a round. Nodes that it starts may not become ready.
const undoLimit = 5 * time.Second

// overlap injects a fault and plays a round, which begins before the fault if roundFirst is set, and otherwise when
// the fault has shown its effect. It returns an error if the fault had no effect. The heal is not verified, because
// the events may have taken nodes away: the next repair does that.
func (r *runner) overlap(ctx context.Context, s Step, roundFirst bool) (err error) {
	if s.Fault == Skew || s.Fault == Strobe || s.Fault == Jump {
		// Two restores of a keyspace must be further apart than the errors of the clocks (ADR 0026).
		_ = sleep.For(ctx, maxSkew)
		defer func() { _ = sleep.For(ctx, maxSkew) }()
	}
	f := r.makeFault(ctx, s)
	played := make(chan struct{})
	play := func() {
		defer close(played)
		r.operator.Round(ctx)
	}
	if roundFirst {
		go play()
		_ = sleep.For(ctx, operator.Moment(r.nemesis.dice.rng))
	}
	began := time.Now()
	r.progress("%s %s", s.Fault, f.detail)
	r.rec.Fault(s.Fault, history.Begin, f.detail)
	d := Done{Fault: s.Fault, Detail: f.detail, Began: began}
	injected := r.rec.Now()
	err = f.begin(ctx)
	inForce := history.Period{Since: r.rec.Now()}
	if err == nil {
		d.Effect = f.awaitEffect(ctx, time.Now().Add(s.Hold))
	}
	if d.Effect == "" && err == nil && f.fallback != nil {
		d.Effect = f.fallback(ctx)
	}
	if !roundFirst {
		go play()
	}
	_ = sleep.For(ctx, cmp.Or(f.healAfter, s.Hold))
	inForce.Until = r.rec.Now()
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoLimit)
	defer cancel()
	_ = f.heal(undo)
	_ = r.view.cluster.SetFaults(context.WithoutCancel(ctx), nil) // a heal may have failed before that
	r.recordEnd(d, inForce)
	d.Held = time.Since(began)
	if d.Effect != "" {
		r.progress("%s: %s", describePeriod(s.Fault, injected, inForce), d.Effect)
	}
	<-played
	_ = r.view.cluster.SetFaults(context.WithoutCancel(ctx), nil) // an event may have raced with the heal
	switch {
	case err != nil:
		return fmt.Errorf("%s %s did not begin: %w", s.Fault, f.detail, err)
	case d.Effect == "":
		return fmt.Errorf("%s %s had no effect", s.Fault, f.detail)
	}
	r.result.Done = append(r.result.Done, d)
	return nil
}
