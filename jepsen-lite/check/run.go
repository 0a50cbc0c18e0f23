package check

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/isolation"
)

// checker is one guarantee with the function that checks it.
type checker struct {
	name, claim string
	floor       floor
	applies     func(*record) bool // used without Options.Claims: whether the history promises the guarantee
	judge       func(*record) Result
}

var checkers = []checker{
	{"outcomes", "no operation saw a value that was never written, or whose write failed", floor{}, always, outcomes},
	{"versions", "a revision or dot identifies one write, and revisions are the order of a key", floor{}, always, versions},
	{"linearizable", "on cp, every operation takes effect at one instant between call and answer", floorRegister, (*record).promisesStrong, linearizable},
	{"sequential", "on a cp keyspace of one group, one order of all operations explains what every session saw", floorSessions, (*record).hasSequential, sequential},
	{"causal", "every write a session made or read, and what it depended on, is visible to it", floorSessions, (*record).asksCausal, causal},
	{"causal-convergence", "on lww, all sessions agree on one order of concurrent writes", floorSessions, (*record).hasLWW, convergent},
	{"read-your-writes", "a session sees its own acknowledged writes", floorSessions, (*record).promisesOwn, readYourWrites},
	{"monotonic-reads", "a session never reads older than it has read", floorSessions, (*record).promisesMonotonic, monotonicReads},
	{"monotonic-writes", "a session that sees a write also sees the earlier writes of its session", floorSessions, (*record).promisesCausal, monotonicWrites},
	{"writes-follow-reads", "a session that sees a write also sees what its session had read before", floorSessions, (*record).promisesCausal, writesFollowReads},
	{"strict-serializable", "one order of all transactions on lists explains what they read, and each comes before those that began after it", floorFew, (*record).hasLists, serializable(isolation.StrictSerializable)},
	{"serializable", "one order of all transactions on lists explains what they read", floorFew, (*record).hasUnorderedLists, serializable(isolation.Serializable)},
	{"snapshot-isolation", "each transaction on lists reads one snapshot, and of two that overlap only one changes a list", floorFew, onlyIfNamed, serializable(isolation.SnapshotIsolation)},
	{"strong-session-serializable", "one order of all transactions on lists explains what they read, and keeps the order of each session", floorFew, onlyIfNamed, serializable(isolation.StrongSessionSerializable)},
	{"strong-session-snapshot-isolation", "snapshot isolation holds, and each snapshot includes the earlier transactions of its session", floorFew, onlyIfNamed, serializable(isolation.StrongSessionSnapshotIsolation)},
	{"read-committed", "no transaction on lists reads what was aborted or not complete", floorFew, onlyIfNamed, serializable(isolation.ReadCommitted)},
	{"exactly-once", "a write happens once, however often it is sent, and a counter is the sum of its incrs", floorFew, (*record).hasRepeatsOrCounters, exactlyOnce},
	{"bank", "every view of the accounts has the same total, and none is overdrawn", floorFew, (*record).hasBanks, bank},
	{"scan", "all pages of a scan show the state at one revision, on ap at one vector", floorFew, (*record).hasScans, scan},
	{"watch", "a watch reports every change of its keys once and in order, on ap after its causes, and all changes of a revision together", floorFew, (*record).hasWatches, watch},
	{"lock", "fences grow from holder to holder, and no write with an old fence succeeds", floorFew, (*record).hasLocks, lock},
	{"ttl", "a key exists until its TTL has ended, and then stays absent", floorFew, (*record).hasTTLs, ttl},
	{"rights", "a request that its user has no right to is refused and changes nothing", floorFew, (*record).hasForbidden, rights},
	{"staleness", "a bounded read shows what was acknowledged before its bound, a quorum read what a majority held", floorFew, (*record).hasBounds, staleness},
	{"levels", "no read is served below the level it asked for, and every answer says which it was", floorFew, (*record).hasLevels, levels},
	{"counter", "a counter is the sum of its increments, each counted once, less those that a delete had seen", floorTypes, (*record).hasCounters, counters},
	{"set", "a set has every member that was added and not removed, and no other", floorTypes, (*record).hasSets, sets},
	{"map", "a map has every field that was put and not removed, and no other", floorTypes, (*record).hasMaps, checkMaps},
	{"raft", "one node leads a group in a term", floorFew, (*record).hasLeaders, raft},
	{"convergence", "after the heal all replicas hold and serve the same", floorFew, (*record).hasDump, onDumps(convergence)},
	{"durability", "no acknowledged value is gone after the heal", floorFew, (*record).hasDurableData, onDumps(durability)},
	{"resurrection", "no deleted value is present after the heal", floorFew, (*record).hasDeletes, onDumps(resurrection)},
	{"siblings", "of concurrent writes on a siblings keyspace none is dropped for another", floorFew, (*record).hasSiblings, onDumps(siblings)},
	{"availability", "each side of a cut serves what it can and no more, and after the heal everything is served again", floor{}, (*record).owesAvailability, available},
}

// Names returns the names of the checkers in the order of the report.
func Names() []string {
	names := make([]string, 0, len(checkers))
	for _, c := range checkers {
		names = append(names, c.name)
	}
	return names
}

// Run checks a history. It never fails: errors become verdicts. The checkers outcomes and versions
// always run, whatever the claims. Searches are limited by real time, so do not call Run in a
// synctest bubble.
func Run(h *history.History, o Options) Report {
	if h == nil || len(h.Ops) == 0 && len(h.Replicas) == 0 {
		return Reject(history.ErrEmpty)
	}
	return guarded(func() Report { return run(h, o) })
}

// guarded converts a panic outside the checkers into a verdict.
func guarded(judge func() Report) (rep Report) {
	defer func() {
		if p := recover(); p != nil {
			rep = Reject(fmt.Errorf("judging it crashed: %v at %s", p, panicLocation(debug.Stack())))
			rep.Verdict, rep.Checkers[0].Verdict = Unknown, Unknown
		}
	}()
	return judge()
}

func run(h *history.History, o Options) Report {
	rec := newRecord(h, o)
	table := Availability(rec.h)
	rep := Report{
		Availability: table.Rows, RecoveryMS: table.recoveryMS(),
		Operations: outcomesOf(h), Latency: latencies(rec.h), Staleness: []Ages{},
	}
	if rec.realTime() {
		rep.Staleness = ages(rec)
	}
	for _, c := range checkers {
		if !c.wanted(rec, o.Claims) {
			continue
		}
		res := c.run(rec, o)
		if res.Verdict == Pass && c.floor.vacuous(res.Compared) && !o.vacuous {
			switch {
			case slices.Contains(o.Claims, c.name):
				res.Verdict, res.Sentence = Invalid, "nothing was compared"
			case c.floor != (floor{}):
				continue // the history has nothing for it
			}
		}
		rep.Checkers = append(rep.Checkers, res)
	}
	for _, name := range o.Claims {
		if !slices.Contains(Names(), name) {
			rep.Checkers = append(rep.Checkers, unknownChecker(name))
		}
	}
	rep.Verdict, rep.options = Worst(rep.Checkers), &o
	rep.addCoverage(rec)
	return rep
}

// Reject returns the report for a history that could not be read.
func Reject(err error) Report {
	return ReportOf(Result{Name: "history", Claim: "the history can be read", Verdict: Invalid, Sentence: err.Error()})
}

// clip limits the length of a sentence, which may quote a whole line of the history.
func clip(s string) string {
	const most = 2000
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

func unknownChecker(name string) Result {
	return Result{
		Name: printable(name), Verdict: Invalid, Witness: []int64{},
		Sentence: fmt.Sprintf("there is no checker %q; there are %s", name, strings.Join(Names(), ", ")),
	}
}

// alwaysRuns reports whether the named checker runs on every history, whatever the claims are.
func alwaysRuns(name string) bool { return name == "outcomes" || name == "versions" }

func (c checker) wanted(rec *record, claims []string) bool {
	if alwaysRuns(c.name) || slices.Contains(claims, c.name) {
		return true
	}
	return len(claims) == 0 && c.applies(rec)
}

// run runs the checker. A panic becomes Unknown, and a pass below the floor becomes Invalid.
func (c checker) run(rec *record, o Options) (res Result) {
	defer func() {
		if p := recover(); p != nil {
			res = Result{Verdict: Unknown, Sentence: fmt.Sprintf("the checker crashed: %v at %s", p, panicLocation(debug.Stack()))}
		}
		if rec.timeless {
			res.Sentence = withoutTimes(res.Sentence)
		}
		res.Name, res.Claim, res.Sentence = c.name, c.claim, clip(res.Sentence)
		if res.Witness == nil {
			res.Witness = []int64{}
		}
	}()
	switch {
	case !rec.realTime() && !slices.Contains(orderFree, c.name):
		return WithoutRealTime(c.name)
	case rec.timeless && c.name == "ttl":
		return withoutClock
	}
	res = c.judge(rec)
	if mutant.M21 && res.Verdict == Fail {
		res.Verdict = Pass
	}
	res.Compared.faulty = len(rec.h.Faults) > 0
	f := c.floor
	if o.Floor != nil {
		f = f.all(*o.Floor)
	}
	if miss := f.missed(res.Compared); miss != "" && res.Verdict == Pass {
		res.Verdict = Invalid
		res.Sentence = "too little to judge by: " + miss
	}
	return res
}

// panicLocation returns the line of the panic: the first stack frame in this package outside
// run.go.
func panicLocation(stack []byte) string {
	for line := range strings.Lines(string(stack)) {
		if strings.Contains(line, "jepsen-lite/check/") && !strings.Contains(line, "/run.go") {
			return strings.TrimSpace(line)
		}
	}
	return "an unknown place"
}

func always(*record) bool { return true }

// onlyIfNamed is for checkers that run only if Options.Claims has them.
func onlyIfNamed(*record) bool { return false }
