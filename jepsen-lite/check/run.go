package check

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/audit"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/causal"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/crdt"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/ledger"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/linear"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/replicas"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/timing"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
)

// checker is one guarantee with the function that checks it.
type checker struct {
	name, claim string
	floor       floor
	applies     func(*suite) bool // used without Options.Claims: whether the history promises the guarantee
	judge       judge
}

var checkers = []checker{
	{"outcomes", "no operation saw a value that was never written, or whose write failed", floor{}, always, (*suite).outcomes},
	{"versions", "a revision or write ID (dot) identifies one write, and revisions order the writes of a key", floor{}, always, (*suite).versions},
	{"linearizable", "on cp with strong reads, every operation takes effect at one instant between its request and its response", floorRegister, (*suite).promisesStrong, byLinear((*linear.Checker).Linearizable)},
	{"sequential", "on a cp keyspace of one group, one order of all operations explains what every session saw", floorSessions, (*suite).hasSequential, byLinear((*linear.Checker).Sequential)},
	{"causal", "every write a session made or read, and what it depended on, is visible to it", floorSessions, (*suite).asksCausal, byCausal((*causal.Checker).Causal)},
	{"causal-convergence", "on lww, all sessions agree on one order of concurrent writes", floorSessions, (*suite).hasLWW, byCausal((*causal.Checker).Convergence)},
	{"read-your-writes", "a session sees its own acknowledged writes", floorSessions, (*suite).promisesOwn, byCausal((*causal.Checker).ReadYourWrites)},
	{"monotonic-reads", "a session never reads an older state than before", floorSessions, (*suite).promisesMonotonic, byCausal((*causal.Checker).MonotonicReads)},
	{"monotonic-writes", "a session that sees a write also sees the earlier writes of its session", floorSessions, (*suite).promisesCausal, byCausal((*causal.Checker).MonotonicWrites)},
	{"writes-follow-reads", "a session that sees a write also sees what its session had read before", floorSessions, (*suite).promisesCausal, byCausal((*causal.Checker).WritesFollowReads)},
	{"strict-serializable", "one order of all transactions on lists explains what they read, and each comes before those that began after it", floorFew, (*suite).hasLists, serializable(isolation.StrictSerializable)},
	{"serializable", "one order of all transactions on lists explains what they read", floorFew, (*suite).hasUnorderedLists, serializable(isolation.Serializable)},
	{"snapshot-isolation", "each transaction on lists reads one snapshot, and no two concurrent transactions change the same list", floorFew, onlyIfNamed, serializable(isolation.SnapshotIsolation)},
	{"strong-session-serializable", "one order of all transactions on lists explains what they read, and keeps the order of each session", floorFew, onlyIfNamed, serializable(isolation.StrongSessionSerializable)},
	{"strong-session-snapshot-isolation", "snapshot isolation holds, and each snapshot includes the earlier transactions of its session", floorFew, onlyIfNamed, serializable(isolation.StrongSessionSnapshotIsolation)},
	{"read-committed", "no transaction on lists reads what was aborted or not complete", floorFew, onlyIfNamed, serializable(isolation.ReadCommitted)},
	{"exactly-once", "a write happens once, however often it is sent, and a counter is the sum of its incrs", floorFew, (*suite).hasRepeatsOrCounters, onRecord(ledger.ExactlyOnce)},
	{"bank", "every view of the accounts has the same total, and none is overdrawn", floorFew, (*suite).hasBanks, onRecord(audit.Bank)},
	{"scan", "all pages of a scan come from the same snapshot", floorFew, (*suite).hasScans, (*suite).scan},
	{"watch", "a watch reports every change of its keys once and in order, on ap after its causes, and all changes of a revision together", floorFew, (*suite).hasWatches, (*suite).watch},
	{"lock", "fencing tokens increase with each holder, and no write with a stale token succeeds", floorFew, (*suite).hasLocks, onRecord(audit.Lock)},
	{"exclusion", "a lock without fencing tokens has one holder until it is released or expires", floorFew, (*suite).hasTimedLocks, onRecord(audit.Exclusion)},
	{"ttl", "a key exists until it expires, and then stays absent", floorFew, (*suite).hasTTLs, (*suite).ttl},
	{"rights", "an unauthorized request is rejected and changes nothing", floorFew, (*suite).hasForbidden, onWhole(audit.Rights)},
	{"staleness", "a bounded read shows all writes older than its bound, and a quorum read all writes that a majority held", floorFew, (*suite).hasBounds, byCausal((*causal.Checker).Staleness)},
	{"levels", "no read is served below the level it asked for, and every response reports its level", floorFew, (*suite).hasLevels, onRecord(audit.Levels)},
	{"counter", "a counter is the sum of its increments, each counted once, less those that a delete had seen", floorTypes, (*suite).hasCounters, onDurable(crdt.Counters)},
	{"set", "a set has every member that was added and not removed, and no other", floorTypes, (*suite).hasSets, onDurable(crdt.Sets)},
	{"map", "a map has every field that was put and not removed, and no other", floorTypes, (*suite).hasMaps, onDurable(crdt.Maps)},
	{"raft", "one node leads a group in a term", floorFew, (*suite).hasLeaders, onRecord(audit.Raft)},
	{"convergence", "after the heal all replicas store and serve identical data", floorFew, (*suite).hasDump, onDumps((*replicas.Checker).Convergence)},
	{"durability", "no acknowledged value is missing after the heal", floorFew, (*suite).hasDurableData, onDumps((*replicas.Checker).Durability)},
	{"resurrection", "no deleted value is present after the heal", floorFew, (*suite).hasDeletes, onDumps((*replicas.Checker).Resurrection)},
	{"siblings", "a siblings keyspace keeps all concurrent writes", floorFew, (*suite).hasSiblings, onDumps((*replicas.Checker).Siblings)},
	{"restore", "after a restore or a recovery no revision or fencing token is reused, the restored values are served, and watches and lock holders are notified", floorFew, (*suite).hasRestores, (*suite).restore},
	{"availability", "each side of a partition serves the calls that it must, the minority serves none that need a majority, and full service resumes after the heal", floor{}, (*suite).owesAvailability, onWhole(timing.Availability)},
	{"liveness", "after a grace period, every call succeeds that the network allows, and every write reaches the connected replicas, watches and mirrors", floorFew, (*suite).hasLiveness, (*suite).liveness},
	{"application", "after a grace period, every call succeeds that a reachable replica can serve, 98% take about as long as at the best one, and calls return to a healed node", floorFew, (*suite).hasApplication, (*suite).application},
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
			rep = Reject(fmt.Errorf("the check crashed: %v at %s", p, panicLocation(debug.Stack())))
			rep.Verdict, rep.Checkers[0].Verdict = Unknown, Unknown
		}
	}()
	return judge()
}

const nothingCompared = "nothing was compared"

func run(h *history.History, o Options) Report {
	s := newSuite(h, o)
	rec := s.whole
	table := availabilityOf(rec.History)
	rep := Report{
		Availability: table.Rows, RecoveryMS: table.recoveryMS(),
		Operations: outcomesOf(h.BeforeLiveness()), Latency: latencies(rec.History), Staleness: []Ages{},
	}
	if rec.RealTime() {
		rep.Figures = figuresOf(rec.History)
		rep.Staleness = ages(rec)
	}
	for _, c := range checkers {
		if !c.wanted(s, o.Claims) || slices.Contains(o.AllReads, guarantee.Claim(c.name)) {
			continue
		}
		res := c.run(s, o)
		if res.Stage == nothingCompared && !slices.Contains(o.Claims, c.name) {
			continue // the history has nothing for it
		}
		rep.Checkers = append(rep.Checkers, s.explained(c, res, s))
	}
	for _, claim := range o.AllReads {
		rep.Checkers = append(rep.Checkers, s.checkAllReads(claim, o))
	}
	for _, name := range o.Claims {
		if !slices.Contains(Names(), name) && !slices.Contains(o.AllReads, guarantee.Claim(name)) {
			rep.Checkers = append(rep.Checkers, unknownChecker(name))
		}
	}
	rep.Verdict, rep.options = Worst(rep.Checkers), &o
	rep.addCoverage(rec, s.epochs, s.raised)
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

// AlwaysRuns reports whether the named checker runs on every history, whatever the claims are.
func AlwaysRuns(name string) bool { return name == "outcomes" || name == "versions" }

func (c checker) wanted(s *suite, claims []string) bool {
	if AlwaysRuns(c.name) || slices.Contains(claims, c.name) {
		return true
	}
	if c.name == "restore" { // the other checkers rely on it
		return s.hasRestores()
	}
	return len(claims) == 0 && c.applies(s)
}

// run runs the checker. A panic becomes Unknown, and a pass that is below the floor or vacuous becomes Invalid.
func (c checker) run(s *suite, o Options) (res verdict.Result) {
	defer func() {
		if p := recover(); p != nil {
			res = verdict.Result{Verdict: verdict.Unknown, Sentence: fmt.Sprintf("the checker crashed: %v at %s", p, panicLocation(debug.Stack()))}
		}
		if s.r.Timeless {
			res.Sentence = withoutTimes(res.Sentence)
		}
		res.Sentence = clip(res.Sentence)
		if res.Witness == nil {
			res.Witness = []int64{}
		}
	}()
	switch {
	case !s.r.RealTime() && !slices.Contains(orderFree, c.name):
		return withoutRealTime(c.name)
	case s.undivided != nil && !slices.Contains(acrossRestores, c.name):
		return verdict.Result{Verdict: verdict.Invalid, Sentence: s.undivided.Text(), Witness: s.undivided.Witness()}
	case s.r.Timeless && c.name == "ttl":
		return verdict.WithoutClock
	}
	res = c.judge(s)
	if mutant.M21 && res.Verdict == verdict.Fail {
		res.Verdict = verdict.Pass
	}
	res.Compared.Faulty = len(s.r.History.Faults) > 0
	f := c.floor
	if o.Floor != nil {
		f = f.all(*o.Floor)
	}
	if miss := f.missed(res.Compared); miss != "" && res.Verdict == verdict.Pass {
		res.Verdict = verdict.Invalid
		res.Sentence = "not enough data: " + miss
	}
	if res.Verdict != verdict.Pass || o.vacuous || c.floor == (floor{}) && !slices.Contains(o.Claims, c.name) {
		return res
	}
	reason, why := s.whyVacuous(c.name)
	if reason == "" && c.floor.vacuous(res.Compared) {
		reason, why = verdict.NoReads, "no read that this claim applies to returned a value; add writes, and reads of them"
	}
	if reason != "" {
		res.Verdict, res.Reason, res.Stage = verdict.Invalid, reason, nothingCompared
		res.Sentence = nothingCompared + ": " + why
	}
	return res
}

// panicLocation returns the line of the panic: the first stack frame outside run.go that is in this
// package or below it.
func panicLocation(stack []byte) string {
	for line := range strings.Lines(string(stack)) {
		if strings.Contains(line, "jepsen-lite/check/") && strings.Contains(line, ".go:") && !strings.Contains(line, "/run.go") {
			return strings.TrimSpace(line)
		}
	}
	return "an unknown place"
}

func always(*suite) bool { return true }

// onlyIfNamed is for checkers that run only if Options.Claims has them.
func onlyIfNamed(*suite) bool { return false }

// ReportOf returns a report with this result only.
func ReportOf(res Result) Report {
	if res.Witness == nil {
		res.Witness = []int64{}
	}
	res.Sentence = clip(res.Sentence)
	return Report{Verdict: res.Verdict, Checkers: []Result{res}, Availability: []Row{}, Latency: []Latency{}, Staleness: []Ages{}}
}
