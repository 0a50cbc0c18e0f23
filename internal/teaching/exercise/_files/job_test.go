package exercise_test

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"

	exercise "job"
)

//go:embed job.go
var program string

func TestWithoutFaults(t *testing.T) {
	inEachJob(t, func(j *job) {
		leader := j.start("worker1")
		j.awaitResult(j.now(), leader)
		candidates := []*worker{j.start("worker2"), j.start("worker3"), j.start("worker4")}
		j.checkLeads(leader, longTime)
		for _, w := range candidates {
			if runs := j.runsOf(w); len(runs) > 0 {
				j.story.fail(runs[:1], "rule 1: %s has called work while worker1 leads", w.name)
			}
		}
		j.stop(candidates[0])
		j.checkLeads(leader, shortTime)
		for range 2 {
			leader = j.awaitResult(j.stop(leader), candidates[1:]...)
			j.checkLeads(leader, shortTime)
		}
		j.stop(leader)
	})
}

// Workers that start at the same moment must agree on one leader.
func TestWorkersStartTogether(t *testing.T) {
	inEachJob(t, func(j *job) {
		j.checkLeads(j.awaitResult(j.now(), j.start("worker1"), j.start("worker2"), j.start("worker3")), shortTime)
	})
}

// Worker 1 pauses until worker 3 has taken over.
func TestWorkerPauses(t *testing.T) {
	inEachJob(t, func(j *job) {
		role := choose(j.story, "worker1 is", firstLeader, successor, formerLeader, stoppingLeader)
		w, hit := j.runUntilFault(role, plan{faults: []fault{pause}})
		if !hit {
			return
		}
		rival := j.awaitTakeover()
		if role != stoppingLeader && choose(j.story, "it resumes while worker3", "leads", "is gone") == "is gone" {
			stopped := j.stop(rival)
			w.resume(plan{})
			j.checkLeads(j.awaitResult(stopped, w), shortTime)
			return
		}
		w.resume(plan{})
		j.checkComeback(w, rival)
	})
}

// Worker 1 loses contact with the store during a call.
func TestWorkerIsCutOff(t *testing.T) {
	inEachJob(t, func(j *job) {
		role := choose(j.story, "worker1 is", firstLeader, successor)
		f := choose(j.story, "fault", failures...)
		const oneCall, thenPause, untilTakeover = "for one call", "for one call, and a pause follows", "until a takeover"
		length := choose(j.story, "the partition lasts", oneCall, thenPause, untilTakeover)
		w, hit := j.runUntilFault(role, map[string]plan{
			oneCall:       {faults: []fault{f}},
			thenPause:     {faults: []fault{f, pause}},
			untilTakeover: {faults: []fault{f}, lasting: unreachable},
		}[length])
		if !hit {
			return
		}
		if length == oneCall || length == thenPause && !j.await(patience, w.isPaused) {
			j.checkLeads(j.awaitResult(j.stop(j.settle()), w), shortTime)
			return
		}
		rival := j.awaitTakeover()
		w.resume(plan{})
		j.checkComeback(w, rival)
	})
}

// Worker 1 has a fault for minutes, and may be stopped during it.
func TestLongFault(t *testing.T) {
	inEachJob(t, func(j *job) {
		f := choose(j.story, "fault", unreachable, lostRequest, pause)
		faults := plan{faults: []fault{f}}
		if f != pause {
			faults.lasting = f
		}
		var w, rival *worker
		if choose(j.story, "worker1 is", "the leader", "a candidate") == "the leader" {
			w = j.startLeader(faults)
			rival = j.awaitTakeover()
		} else {
			rival = j.start("worker2")
			j.awaitResult(j.now(), rival)
			w = j.newWorker("worker1", "n1")
			w.hasFaults.Store(true)
			w.resume(faults)
			j.run(w)
		}
		if f != pause && choose(j.story, "during the fault it", "runs on", "is stopped") == "is stopped" {
			j.checkLeads(rival, choose(j.story, "after", shortTime, longTime))
			j.stop(w)
			return
		}
		j.checkLeads(rival, longTime)
		w.resume(plan{})
		j.checkComeback(w, rival)
	})
}

// The node of worker 1 is cut off from the two others. It still answers, and its replica gets old.
func TestNodeIsCutOff(t *testing.T) {
	test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		majority := c.Leader("jobs", "")
		minority := slices.DeleteFunc(c.Nodes(), func(node string) bool { return node == majority })[0]
		j := startJob(newStory(t), c, majority)
		w := j.run(j.newWorker("worker1", minority))
		j.awaitResult(j.now(), w)
		w.hasFaults.Store(true)
		c.Isolate(minority)
		j.story.add("network", "ISOLATES the node of worker1")
		rival := j.awaitTakeover()
		j.checkLeads(rival, 10*time.Second)
		c.Heal()
		j.story.add("network", "is HEALED")
		j.checkComeback(w, rival)
	})
}

const (
	patience  = 15 * time.Second // for a new leader
	stopTime  = 5 * time.Second  // for Run to return without a fault
	shortTime = 4 * time.Second
	longTime  = 130 * time.Second
)

// The roles of worker 1 at the time of its fault.
const (
	firstLeader    = "the first leader"
	successor      = "a candidate, and then the successor of worker2"
	formerLeader   = "a former leader, and then the successor of worker2"
	stoppingLeader = "a leader whose context is canceled"
)

// runUntilFault lets worker 1 go through a role up to its second result, with faults from a chosen call on. It
// returns when they begin, and reports whether there was such a call. No other worker runs afterwards.
func (j *job) runUntilFault(role string, faults plan) (w *worker, hit bool) {
	var leader *worker
	switch role {
	case successor:
		leader = j.start("worker2")
		j.awaitResult(j.now(), leader)
		fallthrough
	case firstLeader:
		w = j.newWorker("worker1", j.node)
	case formerLeader:
		w = j.startLeader(plan{faults: []fault{pause}})
		leader = j.awaitResult(j.now(), j.start("worker2"))
	case stoppingLeader:
		w = j.startLeader(plan{})
	}
	w.hasFaults.Store(true)
	return w, w.chooseCall(faults, func() {
		switch role {
		case stoppingLeader:
			j.cancel(w)
			j.await(stopTime, func() bool { return w.isHit() || w.returned.Load() })
			return
		case firstLeader, successor:
			j.run(w)
		}
		if leader != nil {
			j.await(2*time.Second, w.isHit)
			j.cancel(leader)
		}
		began := j.now()
		j.await(patience, func() bool { return w.isHit() || len(j.resultsSince(began, w)) >= 2 })
	})
}

// startLeader starts worker 1 as the leader, and returns when the faults of its next calls have begun.
func (j *job) startLeader(faults plan) *worker {
	w := j.awaitResult(j.now(), j.start("worker1"))
	w.hasFaults.Store(true)
	w.resume(faults)
	if faults.faults != nil && !j.await(patience, w.isHit) {
		j.story.fail(j.runsOf(w), "rule 1: worker1 leads, but no longer calls the store")
	}
	return w
}

// awaitTakeover starts worker 3, and returns it when it has stored a result.
func (j *job) awaitTakeover() *worker { return j.awaitResult(j.now(), j.start("worker3")) }

// settle starts worker 3, and returns it when any worker has led for a while.
func (j *job) settle() *worker {
	rival := j.start("worker3")
	j.awaitResult(j.now(), j.workers...)
	j.await(shortTime, func() bool { return false })
	return rival
}

// checkComeback checks that w leaves the lead to its rival after a fault, and takes it when the rival stops.
func (j *job) checkComeback(w, rival *worker) {
	j.checkLeads(rival, shortTime)
	if w.ctx.Err() != nil {
		j.stop(w)
		return
	}
	j.checkLeads(j.awaitResult(j.stop(rival), w), shortTime)
	j.stop(w)
}

func startCluster(t *testing.T, nodes int) *clienttest.Cluster {
	c := clienttest.Start(t, clienttest.Config{Nodes: nodes})
	c.Create(clienttest.Keyspace{Name: "jobs", Mode: store.CP})
	c.Leader("jobs", "")
	c.Settle()
	return c
}

// inEachJob calls f for each combination of the choices that it makes.
func inEachJob(t *testing.T, f func(*job)) {
	test(t, func(t *testing.T) {
		c := startCluster(t, 1)
		for s := range allStories(t) {
			j := startJob(s, c, "n1")
			f(j)
			j.end()
		}
	})
}

// job is a keyspace with workers. It checks each call of work and each stored result against the rules.
type job struct {
	story    *story
	cluster  *clienttest.Cluster
	node     string   // of the workers, unless a test names another one
	observer *process // watches ResultKey
	workers  []*worker

	mu      sync.Mutex
	runs    []*result // in the order of the calls of work
	results []*result // in the order of the store
	first   *result   // that the current leader has stored since it took over
	broken  func()    // fails the test with the first rule that was broken; nil if there is none
}

// worker is a process that calls Run.
type worker struct {
	*process
	ctx       context.Context
	cancel    context.CancelFunc
	returned  atomic.Bool
	hasFaults atomic.Bool // now or earlier, so it may lose the lead
}

// mustKeepLead reports whether rule 1 forbids others to take over from w.
func (w *worker) mustKeepLead() bool { return !w.hasFaults.Load() && w.ctx.Err() == nil }

// result is a result of work.
type result struct {
	worker       *worker
	value        string
	made, stored int // lines of the story; stored is 0 until then
}

// moment is a point in a story.
type moment struct {
	time    time.Time
	results int // stored before it
}

func startJob(s *story, c *clienttest.Cluster, node string) *job {
	j := &job{story: s, cluster: c, node: node, observer: startProcess(s, "test", at(c, node), "jobs")}
	ctx := s.t.Context()
	w, err := j.observer.keyspace.Watch(ctx, store.WatchQuery{Key: exercise.ResultKey})
	if err != nil {
		s.t.Fatal(err)
	}
	go func() {
		defer w.Close()
		for ctx.Err() == nil {
			change, err := w.Next(ctx)
			if err != nil && !errors.Is(err, store.Unavailable) {
				return
			}
			for _, e := range change.Events {
				if !e.Deleted {
					j.recordResult(string(e.Value))
				}
			}
		}
	}()
	return j
}

// end stops the workers and empties the keyspace.
func (j *job) end() {
	for _, w := range j.workers {
		w.resume(plan{})
		j.stop(w)
	}
	for _, w := range j.workers {
		w.exit()
	}
	j.observer.exit()
	deleteKeys(j.story, j.cluster.Client().Keyspace("jobs"), anyKey)
}

func (j *job) newWorker(name, node string) *worker {
	w := &worker{process: startProcess(j.story, name, at(j.cluster, node), "jobs")}
	w.ctx, w.cancel = context.WithCancel(j.story.t.Context())
	j.workers = append(j.workers, w)
	return w
}

func (j *job) start(name string) *worker { return j.run(j.newWorker(name, j.node)) }

// run calls Run in the background, and returns w.
func (j *job) run(w *worker) *worker {
	j.story.add(w.name, "Run()")
	go func() {
		err := exercise.Run(w.ctx, w.keyspace, w.name, func() []byte {
			time.Sleep(50 * time.Millisecond)
			w.awaitResume()
			return j.recordRun(w)
		})
		j.mu.Lock()
		defer j.mu.Unlock()
		if line := j.story.add(w.name, "Run() returns %v", err); w.ctx.Err() == nil {
			j.breaks([]int{line}, "rule 4: Run of %s has returned, although its context is not canceled", w.name)
		}
		w.returned.Store(true)
	}()
	return w
}

// breaks notes a broken rule for await. The caller holds mu.
func (j *job) breaks(evidence []int, format string, args ...any) {
	if j.broken == nil {
		j.broken = func() { j.story.fail(evidence, format, args...) }
	}
}

// recordRun checks a call of work, and returns its result.
func (j *job) recordRun(w *worker) []byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := &result{worker: w, value: fmt.Sprintf("run %d of %s", len(j.runs)+1, w.name)}
	r.made = j.story.add(w.name, "work() = %q", r.value)
	if j.first != nil && j.first.worker != w && j.first.worker.mustKeepLead() {
		if i := slices.IndexFunc(j.runs, func(r *result) bool { return r.worker == w && r.made > j.first.stored }); i >= 0 {
			j.breaks([]int{j.first.stored, j.runs[i].made, r.made},
				"rules 1 and 3: %s keeps calling work while %s leads", w.name, j.first.worker.name)
		}
	}
	j.runs = append(j.runs, r)
	return []byte(r.value)
}

// recordResult checks a write to ResultKey.
func (j *job) recordResult(value string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	line := j.story.add("store", "now holds %q", value)
	i := slices.IndexFunc(j.runs, func(r *result) bool { return r.value == value })
	if i < 0 {
		j.breaks([]int{line}, "rule 1: the value at ResultKey is no result of work")
		return
	}
	r, first := j.runs[i], j.first
	if first != nil && first.worker != r.worker {
		switch both := []int{first.stored, line}; {
		case r.made < first.made || r.worker.hasFaults.Load() && first.worker.mustKeepLead():
			j.breaks(both, "rule 3: %s has stored a result after %s took over", r.worker.name, first.worker.name)
		case first.worker.mustKeepLead():
			j.breaks(both, "rule 1: %s has stored a result while %s leads and has no fault", r.worker.name, first.worker.name)
		}
	}
	if r.stored != 0 {
		return // a write may be repeated after an error
	}
	r.stored, j.results = line, append(j.results, r)
	if first == nil || first.worker != r.worker {
		j.first = r
	}
}

func (j *job) now() moment {
	j.mu.Lock()
	defer j.mu.Unlock()
	return moment{time.Now(), len(j.results)}
}

// resultsSince returns the results that some workers have stored since a moment.
func (j *job) resultsSince(m moment, workers ...*worker) []*result {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.results[m.results:]), func(r *result) bool { return !slices.Contains(workers, r.worker) })
}

// runsOf returns the lines at which a worker has called work.
func (j *job) runsOf(w *worker) (lines []int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, r := range j.runs {
		if r.worker == w {
			lines = append(lines, r.made)
		}
	}
	return lines
}

// await is like the function await, but ends the test as soon as a rule is broken.
func (j *job) await(limit time.Duration, done func() bool) bool {
	return await(limit, func() bool {
		j.mu.Lock()
		broken := j.broken
		j.mu.Unlock()
		if broken != nil {
			broken()
		}
		return done()
	})
}

// awaitResult returns the first of the workers that stores a result after a moment, and is not stopped.
func (j *job) awaitResult(since moment, workers ...*worker) *worker {
	workers = slices.DeleteFunc(slices.Clone(workers), func(w *worker) bool { return w.ctx.Err() != nil })
	if !j.await(patience-time.Since(since.time), func() bool { return len(j.resultsSince(since, workers...)) > 0 }) {
		line := j.story.add("test", "has waited %v for a result", patience)
		j.story.fail([]int{line}, "rules 2 and 4: %s is a candidate, but no new leader has stored a result", workers[0].name)
	}
	return j.resultsSince(since, workers...)[0].worker
}

// checkLeads waits for some time, and checks that w calls work and stores the result about once a second.
func (j *job) checkLeads(w *worker, length time.Duration) {
	began, runs := j.now(), len(j.runsOf(w))
	for last := began; time.Since(began.time) < length; last = j.now() {
		const maxGap = 2500 * time.Millisecond
		if !j.await(maxGap, func() bool { return len(j.resultsSince(last, w)) > 0 }) {
			line := j.story.add("test", "has waited %v for a result", maxGap)
			j.story.fail([]int{line}, "rule 1: %s leads and has no fault, but stores no new result", w.name)
		}
	}
	stored, seconds := len(j.resultsSince(began, w)), time.Since(began.time).Seconds()
	runs = len(j.runsOf(w)) - runs
	if n := float64(stored); n < seconds/1.5-1 || n > seconds*1.5+1 || runs > stored+1 {
		line := j.story.add("test", "has watched %s for %.0f s", w.name, seconds)
		j.story.fail([]int{line}, "rule 1: %s has called work %d times and stored %d results in %.0f s", w.name, runs, stored, seconds)
	}
}

// cancel ends the context of a worker, and returns the line of that.
func (j *job) cancel(w *worker) int {
	defer w.cancel()
	return j.story.add(w.name, "is STOPPED: its context ends")
}

// stop ends the context of a worker, and waits for Run. It returns the moment at which it began. The client
// of the worker stays open.
func (j *job) stop(w *worker) moment {
	began, limit := j.now(), stopTime
	if w.isHit() {
		limit = patience
	}
	if w.returned.Load() && w.ctx.Err() != nil {
		return began
	}
	if line := j.cancel(w); !j.await(limit, w.returned.Load) {
		j.story.fail([]int{line}, "rule 4: Run of %s did not return within %v after its context was canceled", w.name, limit)
	}
	return began
}
