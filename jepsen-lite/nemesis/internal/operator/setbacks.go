package operator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/internal/setback"
	"github.com/dialkv/dialkv/store"
)

// setbacks has the backups of a run, and the commands that set a keyspace back and have not succeeded yet. The
// history needs the outcome of such a command, so the operator repeats it, and begins no other on its keyspace.
type setbacks struct {
	*setback.Recorder
	dir      string // for backups
	files    atomic.Int64
	last     atomic.Pointer[backup] // the last completed one
	replaced sync.Map               // has the keyspaces that this round has replaced

	mu         sync.Mutex
	unfinished map[string]attempt // by keyspace
}

// attempt makes one attempt to set a keyspace back. finished is false if it must be repeated.
type attempt func(context.Context) (finished bool, err error)

// backup is a backup that was saved during the run.
type backup struct {
	file     string
	contents *setback.Backup
}

// mayReplace reports whether this is the first call for the keyspace in the round. A clock may be wrong during a round,
// and a second replacement could then use revisions again (ADR 0026).
func (s *setbacks) mayReplace(keyspace string) bool {
	_, again := s.replaced.LoadOrStore(keyspace, true)
	return !again
}

// begin makes the first attempt, and keeps it for retry if it is not finished. It returns errImpossible if another
// command on the keyspace is not finished.
func (s *setbacks) begin(ctx context.Context, keyspace string, try attempt) error {
	s.mu.Lock()
	if s.unfinished[keyspace] != nil {
		s.mu.Unlock()
		return errImpossible
	}
	s.unfinished[keyspace] = try
	s.mu.Unlock()
	finished, err := try(ctx)
	if finished {
		s.forget(keyspace)
	}
	return err
}

func (s *setbacks) forget(keyspace string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unfinished, keyspace)
}

// retry repeats the unfinished commands, until one finishes. It returns the keyspace of the last that it has tried,
// or "" if there is none.
func (s *setbacks) retry(ctx context.Context) (keyspace string, finished bool) {
	s.mu.Lock()
	unfinished := maps.Clone(s.unfinished)
	s.mu.Unlock()
	for _, keyspace = range slices.Sorted(maps.Keys(unfinished)) {
		if finished, _ = unfinished[keyspace](ctx); finished {
			s.forget(keyspace)
			break
		}
	}
	return keyspace, finished
}

// saveBackup saves the keyspaces of the run. It keeps the backup only if none of them was set back meanwhile, since
// the file may lack that one.
func (o *Operator) saveBackup(ctx context.Context, _ *rand.Rand) {
	file := filepath.Join(o.setbacks.dir, fmt.Sprint(o.setbacks.files.Add(1), ".backup"))
	since := o.rec.Seq()
	if o.run(ctx, "backup", "save", file, "--keyspace", strings.Join(o.cfg.Keyspaces, ",")) != nil {
		return
	}
	data, err := os.ReadFile(file)
	var contents *setback.Backup
	if err == nil {
		contents, err = setback.ReadBackup(data, since, o.rec.Seq())
	}
	if err != nil {
		o.cfg.Progress("the backup is not used: %v", err)
		return
	}
	o.setbacks.last.Store(&backup{file, contents})
}

// deleteAndRestore deletes a keyspace, and restores it from the last backup, or from a new one.
func (o *Operator) deleteAndRestore(ctx context.Context, r *rand.Rand) {
	if o.setbacks.last.Load() == nil {
		o.saveBackup(ctx, r)
		_ = sleep.For(ctx, Moment(r))
	}
	if from, name := o.setbacks.last.Load(), pick(r, slices.DeleteFunc(slices.Clone(o.cfg.Keyspaces), o.converts)); from != nil {
		o.replace(ctx, name, from.contents, func(ctx context.Context) error {
			return o.run(ctx, "backup", "restore", from.file, "--keyspace", name)
		})
	}
}

// deleteAndCreate deletes a keyspace, and creates it again.
func (o *Operator) deleteAndCreate(ctx context.Context, r *rand.Rand) {
	k := pick(r, o.layout.keyspaces)
	o.replace(ctx, k.Name, nil, func(ctx context.Context) error {
		err := o.kvctl(ctx, "keyspace create %s %s", k.Name, createFlags(k, len(o.cluster.Nodes())))
		if errors.Is(err, store.AlreadyExists) { // by an earlier attempt
			err = nil
		}
		if err == nil && o.cfg.Created != nil {
			err = o.cfg.Created(ctx, k.Name)
		}
		return err
	})
}

// createFlags returns the flags of keyspace create for a keyspace on so many nodes.
func createFlags(k shard.Keyspace, nodes int) string {
	flags := fmt.Sprintf("--mode %s --groups %d --replicas %d", k.Mode, k.Groups, min(k.Replicas, nodes))
	if k.Mode == store.AP {
		flags += fmt.Sprintf(" --conflict %s --w %s --durability %s", k.Policy, k.W, k.Durability)
	}
	return flags
}

// replace deletes a keyspace, and calls fill to bring it back with the contents of from, which may be nil.
func (o *Operator) replace(ctx context.Context, keyspace string, from *setback.Backup, fill func(context.Context) error) {
	if o.converts(keyspace) || !o.setbacks.mayReplace(keyspace) {
		return
	}
	var announced *setback.Setback
	deleted := false
	_ = o.setbacks.begin(ctx, keyspace, func(ctx context.Context) (finished bool, err error) {
		if announced == nil {
			announced = o.setbacks.Begin(ctx, keyspace, nil, from)
		}
		if !deleted {
			err = o.kvctl(ctx, "keyspace delete %s --yes", keyspace)
			deleted = err == nil || errors.Is(err, store.NoSuchKeyspace)
		}
		if deleted {
			err = fill(ctx)
		}
		if err == nil {
			announced.End(ctx)
		}
		return err == nil, err
	})
}

// recoverGroups runs keyspace recover, with the arguments of an advice, on the groups that are lost now.
func (o *Operator) recoverGroups(ctx context.Context, advised []string) error {
	name, args := advised[2], slices.Clone(advised)
	var from *setback.Backup
	if i := slices.Index(args, advice.File); i >= 0 {
		last := o.setbacks.last.Load()
		if last == nil || !o.isOfRun(name) {
			return errImpossible
		}
		args[i], from = last.file, last.contents
	}
	if !o.isOfRun(name) {
		return o.run(ctx, args...)
	}
	before, _ := stateOf(ctx, o.cluster).Keyspace(name)
	shards := before.LostGroups()
	if len(shards) == 0 {
		return errImpossible
	}
	var announced *setback.Setback
	return o.setbacks.begin(ctx, name, func(ctx context.Context) (finished bool, err error) {
		if announced == nil {
			announced = o.setbacks.Begin(ctx, name, shards, from)
		}
		now, _ := stateOf(ctx, o.cluster).Keyspace(name)
		if lost := numbers(shards, now.LostGroups()); lost != "" {
			if err := o.run(ctx, append(args, "--group", lost)...); err != nil {
				now, _ = stateOf(ctx, o.cluster).Keyspace(name)
				return store.OutcomeOf(err) == store.Failed && !wasRecovered(before.Group(shards[0]).Placed, now.Group(shards[0]).Placed), err
			}
		} else if !wasRecovered(before.Group(shards[0]).Placed, now.Group(shards[0]).Placed) {
			return len(now.Groups) > 0, errImpossible // a member has returned before any attempt took effect
		}
		announced.End(ctx)
		return true, nil
	})
}

// wasRecovered reports whether a lost group has begun anew, given its members before and now.
func wasRecovered(before, now []string) bool {
	return len(now) > 0 && !slices.ContainsFunc(now, func(node string) bool { return slices.Contains(before, node) })
}

// numbers returns the shards that are in both lists, separated by commas.
func numbers(a, b []uint32) string {
	var both []string
	for _, s := range a {
		if slices.Contains(b, s) {
			both = append(both, strconv.FormatUint(uint64(s), 10))
		}
	}
	return strings.Join(both, ",")
}

// recoverCluster does what kvctl cluster recover does, which needs directories on a real disk. It stops the
// remaining nodes, applies the plan, and starts them.
func (o *Operator) recoverCluster(ctx context.Context) (err error) {
	o.machines.limitReturns(1) // several lost nodes could be a majority again, so the manual says to wipe them
	o.machines.withPower(func() {
		var survivors []string
		var announced *setback.Setback
		if survivors, err = o.stopSurvivors(ctx); err != nil {
			return
		}
		o.cfg.Progress("$ kvctl cluster recover %s --yes", strings.Join(survivors, " "))
		if announced, err = o.setbacks.BeginRecovery(ctx, survivors); err != nil {
			return
		}
		if err = o.cluster.Recover(survivors...); err == nil {
			announced.End(ctx)
		}
	})
	for _, node := range o.machines.stopped() {
		_ = o.machines.start(ctx, node) // doctor reports a node that has ended
	}
	return err
}

// stopSurvivors stops the remaining nodes, and returns those that have ever joined the cluster. It returns an error
// if none of them has the catalog.
func (o *Operator) stopSurvivors(ctx context.Context) (survivors []string, err error) {
	remaining, hasCatalog := o.machines.remaining(), false
	for _, node := range remaining {
		_ = o.machines.stop(ctx, node) // it may be down already
		if held, err := o.cluster.Revisions(node); err == nil {
			_, ok := held[contract.CatalogGroup]
			survivors, hasCatalog = append(survivors, node), hasCatalog || ok
		}
	}
	if !hasCatalog && len(remaining) < len(o.cluster.Nodes()) {
		return nil, errors.New("all nodes that had the catalog are lost")
	}
	return survivors, nil
}
