package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// The limits of a repair.
const (
	maxSteps      = 40              // that succeed
	maxWait       = 2 * time.Minute // without such a step, or progress of the moves
	lookPause     = 2 * time.Second // before each call of doctor
	maxDepth      = 4               // of advice that comes from the error of an advised command
	adviceTimeout = "15s"           // of a command that waits for the cluster
)

// errImpossible means that the operator cannot take a step, or that its condition does not hold.
var errImpossible = errors.New("the step is not possible")

// lostGroup is the kind of the finding of a group whose data no node that answers has.
const lostGroup = "lost_group"

// diagnosis is the part of the output of kvctl doctor that the operator reads.
type diagnosis struct {
	Healthy  bool
	Findings []finding
}

type finding struct {
	Kind     string
	What     string
	CausedBy []string `json:"caused_by"`
	Advice   []advice.Step
}

// repair is the state of one pass over the findings of doctor.
type repair struct {
	*Operator
	finding finding         // whose advice is followed
	tried   map[string]bool // steps, as text
	fatal   error           // ends the repair
	moves   int             // that are running or planned; 0 if the pass has not asked
}

// stallTimer decides when a repair has stalled. Moves are throttled, so their total time grows with the number of groups.
type stallTimer struct {
	since  time.Time // the last progress
	fewest int       // moves that were left at any pass since the last step; 0 if none were seen
}

// expired records how many moves are left, and reports whether maxWait has passed without progress. Only a new
// minimum is progress, so moves that are called off and planned again do not extend the wait.
func (p *stallTimer) expired(now time.Time, moves int) bool {
	if moves > 0 && moves < p.fewest {
		p.since, p.fewest = now, moves
	}
	p.fewest = cmp.Or(p.fewest, moves)
	return now.Sub(p.since) > maxWait
}

// followAdvice takes one step after the other, until nothing is left to do.
func (o *Operator) followAdvice(ctx context.Context) error {
	for steps, wait := 0, (stallTimer{since: time.Now()}); ; {
		if err := sleep.For(ctx, lookPause); err != nil {
			return err
		}
		r := &repair{Operator: o, tried: map[string]bool{}}
		problem, progressed := r.takeOneStep(ctx)
		if progressed {
			steps, wait = steps+1, stallTimer{since: time.Now()}
		}
		switch {
		case r.fatal != nil:
			return r.fatal
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case problem == "":
			o.cfg.Progress("the cluster is repaired after %d steps", steps)
			return nil
		case steps == maxSteps || wait.expired(time.Now(), r.moves):
			return o.giveUp(ctx, fmt.Sprintf("the advice leads nowhere after %d steps: %s", steps, problem))
		}
	}
}

// takeOneStep tries to take one step of the repair. problem describes the cluster before that, and is "" if it
// needs no repair. progressed reports whether a step has succeeded.
func (r *repair) takeOneStep(ctx context.Context) (problem string, progressed bool) {
	var d diagnosis
	out, err := r.output(ctx, "doctor", "-o", "json") // it fails if it finds a fault
	if json.Unmarshal(out, &d) != nil {
		r.fatal = fmt.Errorf("doctor has printed no diagnosis: %w", err)
		return "", false
	}
	for _, r.finding = range d.Findings {
		if r.follow(ctx, r.finding.Advice, 0) || r.fatal != nil {
			r.cfg.Progress("that was the advice for: %s", r.finding.What)
			return r.finding.What, true
		}
	}
	if keyspace, finished := r.setbacks.retry(ctx); keyspace != "" {
		return "the restore or recovery of " + keyspace + " does not succeed", finished
	}
	if !d.Healthy {
		return d.Findings[0].What, false
	}
	state := stateOf(ctx, r.cluster)
	problem, r.moves = inProgress(state), state.Balancing.Running+state.Balancing.Planned
	if change := r.layout.nextChange(state, r.catalog()); change != "" && (problem == "" || state.Balancing.Paused) {
		return "kvctl " + change + " does not succeed", r.kvctl(ctx, "%s", change) == nil
	}
	if problem = cmp.Or(problem, unserved(state)); problem == "" {
		problem = r.unfinishedMigration(ctx)
	}
	if problem != "" {
		problem = "doctor finds no fault, but " + problem
	}
	return problem, false
}

// giveUp shows the state of the cluster, and returns why the repair has failed.
func (o *Operator) giveUp(ctx context.Context, why string) (err error) {
	for _, command := range []string{"doctor", "cluster status", "cluster balance plan"} {
		out, _ := o.output(ctx, strings.Fields(command)...)
		o.cfg.Progress("$ kvctl %s\n%s", command, out)
	}
	o.machines.withPower(func() { _, err = o.stopSurvivors(ctx) })
	return cmp.Or(err, error(Stalled{Violation(why)}))
}

// follow takes one of the steps, and reports whether it has succeeded. Every step whose condition holds must be
// safe, so it does not always try the preferred one first. If a step fails, it follows the advice of the error.
func (r *repair) follow(ctx context.Context, steps []advice.Step, depth int) bool {
	if depth == maxDepth {
		return false
	}
	if len(steps) > 1 && r.rng.IntN(3) == 0 {
		steps = slices.Clone(steps)
		shuffle(r.rng, steps)
	}
	for _, step := range steps {
		text := fmt.Sprint(step.Action, step.Args, step.Nodes)
		if r.tried[text] || r.fatal != nil || !r.holds(step) {
			continue
		}
		r.tried[text] = true
		err := r.take(ctx, step)
		if err == nil && step.Then != nil {
			r.follow(ctx, []advice.Step{*step.Then}, depth+1) // if it fails, doctor finds what is missing
		}
		if err == nil || r.follow(ctx, advice.Of(err), depth+1) {
			return true
		}
	}
	return false
}

// holds reports whether the condition of a step holds.
func (r *repair) holds(step advice.Step) bool {
	switch {
	case step.If != advice.Gone:
		return true
	case len(step.Nodes) == 0:
		return len(r.machines.stopped()) == 0
	}
	return !slices.ContainsFunc(step.Nodes, func(node string) bool { return !r.machines.isGone(node) })
}

func (r *repair) take(ctx context.Context, step advice.Step) error {
	switch step.Action {
	case advice.Start:
		return r.startAndWatch(ctx, step.Nodes)
	case advice.MakeRoom:
		return r.makeRoom()
	case advice.Run:
		return r.runAdvised(ctx, step.Args)
	}
	r.fatal = fmt.Errorf("the operator does not know the action %q", step.Action)
	return r.fatal
}

// runAdvised runs a command, and records the losses that it announces.
func (r *repair) runAdvised(ctx context.Context, args []string) error {
	if len(r.cfg.Reshardable) > 0 && slices.Index(args, "recover") == 1 && args[0] != "node" && EffectOf(r.cfg.Events) == Wipes {
		r.fatal = errors.New("a recovery cannot be checked in a run with migrations")
		return r.fatal
	}
	switch strings.Join(args[:min(2, len(args))], " ") {
	case "cluster recover":
		r.fatal = r.recoverCluster(ctx)
		return r.fatal
	case "node recover": // it needs a directory on a real disk
		return errImpossible
	case "keyspace recover":
		if r.finding.Kind == lostGroup && len(r.finding.CausedBy) == 0 {
			r.fatal = Violation("no member has failed, and yet " + r.finding.What)
			return r.fatal
		}
		return r.recoverGroups(ctx, args)
	case "keyspace delete":
		if k, _ := r.catalog().Keyspace(args[2]); k.Migration != nil {
			return errImpossible // the cluster must abort a migration without an operator
		}
	case "keyspace alter":
		if r.isOfRun(args[2]) && len(r.cluster.Nodes()) >= r.layout.nodes {
			return errImpossible // the layout decides
		}
		fallthrough
	case "cluster add", "cluster remove", "cluster upgrade":
		args = append(slices.Clone(args), "--timeout", adviceTimeout)
	}
	if slices.Contains(args, "--dead") {
		r.setbacks.NoteDead(ctx, args[2])
	}
	return r.run(ctx, args...)
}

func (o *Operator) isOfRun(keyspace string) bool { return slices.Contains(o.cfg.Keyspaces, keyspace) }
func (o *Operator) converts(name string) bool    { return name == o.cfg.Convertible }

// startAndWatch starts the nodes, or all that are stopped if none is named. It returns the error of the first that
// ends within a second.
func (r *repair) startAndWatch(ctx context.Context, nodes []string) error {
	if len(nodes) == 0 {
		nodes = r.machines.stopped()
	}
	nodes = slices.DeleteFunc(slices.Clone(nodes), r.machines.isGone)
	if len(nodes) == 0 {
		return errImpossible
	}
	var first error
	for _, node := range nodes {
		if r.cluster.DiskOverflows(node) > 0 { // its log says that the disk is full
			_ = r.makeRoom()
		}
		first = cmp.Or(first, r.machines.start(ctx, node))
	}
	first = cmp.Or(first, sleep.For(ctx, time.Second))
	for _, node := range nodes {
		first = cmp.Or(first, r.cluster.Ended(node))
	}
	if first != nil {
		r.cfg.Progress("a node has exited: %v; try: %s", first, store.AsError(first).Try)
	}
	return first
}
