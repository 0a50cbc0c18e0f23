package operatortest

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// The limits of following advice.
const (
	maxSteps  = 25              // that succeed
	maxWait   = 2 * time.Minute // without such a step
	lookPause = 3 * time.Second // before each call of doctor
	maxDepth  = 4               // of advice that comes from the error of an advised command
)

func (w *world) diagnose() (d doctor.Diagnosis) {
	r := w.execute([]string{"doctor", "-o", "json"})
	if err := json.Unmarshal([]byte(r.out), &d); err != nil {
		w.t.Fatalf("doctor has printed no diagnosis: %v", r.err)
	}
	// The advice would announce this loss, but only after it has happened.
	for _, f := range d.Findings {
		if strings.Contains(f.What, "no node that answers has the data") && len(f.CausedBy) == 0 {
			w.t.Fatalf("no member has failed, and yet: %s", f.What)
		}
	}
	return d
}

// isBalanced reports whether no replica moves or has to.
func (w *world) isBalanced() bool {
	var plan struct{ Moves []any }
	r := w.execute([]string{"cluster", "balance", "plan", "-o", "json"})
	return r.err == nil && json.Unmarshal([]byte(r.out), &plan) == nil && len(plan.Moves) == 0
}

// followAdvice does what doctor advises until it finds nothing, and the cluster is balanced.
func (w *world) followAdvice(r *rand.Rand) {
	for steps, last := 0, time.Now(); ; {
		time.Sleep(lookPause)
		d := w.diagnose()
		if len(d.Findings) == 0 && w.isBalanced() {
			w.logf("doctor finds nothing after %d steps", steps)
			return
		}
		if steps == maxSteps || time.Since(last) > maxWait {
			w.giveUp(steps)
		}
		tried := make(map[string]bool)
		for _, f := range d.Findings {
			if w.follow(r, f.Try, tried, 0) {
				w.logf("that was the advice for: %s", f.What)
				steps, last = steps+1, time.Now()
				break
			}
		}
	}
}

// giveUp fails the seed, unless the accidents have left nothing to repair.
func (w *world) giveUp(steps int) {
	var state strings.Builder
	for _, command := range []string{"doctor", "cluster status", "cluster balance plan"} {
		state.WriteString(w.execute(strings.Fields(command)).out)
	}
	w.withPower(func() { w.stopAndPlan() })
	w.t.Fatalf("the advice leads nowhere after %d steps:\n%s", steps, &state)
}

// advicePattern matches the steps that an advice can name. Commands that only show something are left out.
var advicePattern = regexp.MustCompile(`bring back|bring the other nodes back|restart the others|make room|` +
	`kvctl (node restart n\d+|cluster (add|recover|upgrade|balance resume|remove n\d+ --dead|remove --cancel)|` +
	`keyspace (alter \S+ --replicas \d+|recover [\w-]+ --(from FILE|empty)))`)

// follow takes the first step of an advice that is possible and succeeds, and reports whether there is one. Of two
// steps that "or" joins it may take either. If a command fails, it follows the advice of the error.
func (w *world) follow(r *rand.Rand, advice string, tried map[string]bool, depth int) bool {
	if strings.HasPrefix(advice, "wait") || depth == maxDepth {
		return false
	}
	steps := advicePattern.FindAllString(advice, -1)
	if len(steps) == 2 && strings.Contains(advice, steps[0]+", or "+steps[1]) && r.IntN(2) == 0 {
		slices.Reverse(steps)
	}
	for _, step := range steps {
		if tried[step] {
			continue
		}
		tried[step] = true
		possible, err := w.take(strings.TrimPrefix(step, "kvctl "), strings.Contains(advice, "if "))
		if possible && (err == nil || w.follow(r, store.AsError(err).Try, tried, depth+1)) {
			return true
		}
	}
	return false
}

// take takes a step, unless it is impossible. If the advice has a condition, which is that machines are gone for
// good, it gives up none that can be started.
func (w *world) take(step string, conditional bool) (possible bool, err error) {
	words := strings.Fields(step)
	stopped := w.stopped()
	switch {
	case step == "make room":
		return w.makeRoom(), nil
	case words[0] == "bring", words[0] == "restart":
		return len(stopped) > 0, w.restartAndWatch(stopped...)
	case words[0] == "node":
		if w.isGone(words[2]) || w.wasRemoved(words[2]) {
			return false, nil
		}
		return true, w.restartAndWatch(words[2])
	case conditional && slices.Contains(words, "--dead") && slices.Contains(stopped, words[2]),
		conditional && words[1] == "recover" && len(stopped) > 0:
		return false, nil
	case step == "cluster recover":
		w.recoverCluster()
		return true, nil
	case strings.HasSuffix(step, "FILE") && w.ledger.lastBackup() == "":
		return false, nil
	case step == "cluster add":
		step += " " + w.nextName()
	case words[1] == "recover", words[1] == "upgrade":
		step = strings.Replace(step, "FILE", w.ledger.lastBackup(), 1) + " --yes"
	}
	if words[1] != "recover" && words[1] != "balance" {
		step += " --timeout 15s"
	}
	return true, w.kvctl("%s", step).err
}

// restartAndWatch restarts nodes, and returns the error of the first that ends at once.
func (w *world) restartAndWatch(names ...string) error {
	for _, name := range names {
		w.restart(name)
	}
	for _, name := range names {
		<-time.After(time.Second)
		if err := w.cluster.Ended(name); err != nil {
			w.logf("%s has ended: %v; try: %s", name, err, store.AsError(err).Try)
			return err
		}
	}
	return nil
}

// makeRoom enlarges the small disk. It returns false if no disk is small or the disk is already enlarged.
func (w *world) makeRoom() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.small == "" || w.enlarged {
		return false
	}
	w.logf("the disk of %s is enlarged", w.small)
	w.cluster.SetDiskSize(w.small, 1<<30)
	w.enlarged = true
	return true
}

// recoverCluster does what kvctl cluster recover does, which needs directories on a real disk. It stops the
// remaining nodes, applies the plan, and starts them.
func (w *world) recoverCluster() {
	unheld := w.unheldWrites()
	w.withPower(func() {
		members, plans := w.stopAndPlan()
		w.logf("$ kvctl cluster recover %s --yes: %+v", strings.Join(members, " "), plans)
		must(w.t, w.cluster.Recover(members...))
		w.ledger.forgiveForced(unheld, plans)
	})
	for _, name := range w.stopped() {
		w.restart(name)
	}
}

// stopAndPlan stops the remaining nodes. It returns those that are members, and the plan of a recovery from them.
// It skips the seed if none of them has the catalog: only a new cluster and a backup help then.
func (w *world) stopAndPlan() (members []string, plans []node.GroupPlan) {
	for _, name := range slices.DeleteFunc(w.remaining(), w.wasRemoved) {
		_ = w.cluster.Stop(w.t.Context(), name) // it may be down already
		if _, err := w.cluster.PlanRecovery(name); !errors.Is(err, store.Invalid) {
			members = append(members, name) // the others have never joined
		}
	}
	plans, err := w.cluster.PlanRecovery(members...)
	must(w.t, err)
	hasCatalog := len(plans) > 0 && plans[0].Group == store.CatalogGroup && !plans[0].Lost
	if !hasCatalog && slices.ContainsFunc(w.cluster.Nodes(), w.isGone) {
		w.t.Skip("all nodes that had the catalog are lost")
	}
	return members, plans
}
