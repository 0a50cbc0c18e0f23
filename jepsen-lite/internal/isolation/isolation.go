package isolation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Level is an isolation level.
type Level int

// The levels. Each of the first four forbids what those before it forbid, and more. The strong session
// levels add the order of each session to SnapshotIsolation and Serializable. StrictSerializable implies
// all others.
const (
	ReadCommitted Level = iota + 1
	SnapshotIsolation
	Serializable
	StrictSerializable
	StrongSessionSnapshotIsolation
	StrongSessionSerializable
)

var levelNames = []string{
	"", "read-committed", "snapshot-isolation", "serializable", "strict-serializable",
	"strong-session-snapshot-isolation", "strong-session-serializable",
}

// weaker has the levels whose anomalies are reported in place of those of a level, the weakest first.
var weaker = map[Level][]Level{
	ReadCommitted:                  {},
	SnapshotIsolation:              {ReadCommitted},
	Serializable:                   {ReadCommitted, SnapshotIsolation},
	StrictSerializable:             {ReadCommitted, SnapshotIsolation, Serializable},
	StrongSessionSnapshotIsolation: {ReadCommitted, SnapshotIsolation},
	StrongSessionSerializable:      {ReadCommitted, SnapshotIsolation, Serializable, StrongSessionSnapshotIsolation},
}

func (l Level) String() string { return levelNames[l] }

func (l Level) ordersSessions() bool {
	return l == StrongSessionSnapshotIsolation || l == StrongSessionSerializable
}

// Levels returns the names of all levels, in the order of their constants.
func Levels() []string { return slices.Clone(levelNames[1:]) }

// ParseLevel returns the level with this name, and whether there is one.
func ParseLevel(name string) (Level, bool) {
	if i := slices.Index(levelNames, name); i > 0 {
		return Level(i), true
	}
	return 0, false
}

// Kind is the kind of an operation.
type Kind int

// The kinds of operations.
const (
	Read   Kind = iota
	Write       // replaces the value of a register
	Append      // adds an element to the end of a list
	Add         // adds a member to a set
)

// Operation is one step of a transaction.
type Operation struct {
	Kind  Kind
	Key   string
	Value string   // that was written, appended or added
	Seen  []string // result of a read: the elements of a list or set, or the value of a register; empty if there was none
}

// Transaction is a transaction as its client saw it.
type Transaction struct {
	ID         int64 // names it in the result
	Begin, End int64 // positions of its request and its answer in the history
	Outcome    store.Outcome
	Ops        []Operation // the results of reads count only if the outcome is OK
	// Session names the client, or is empty if the transaction belongs to no session. A successful
	// transaction precedes those of its session that begin after its End. A transaction with an
	// unknown outcome precedes none, because it may take effect after its client has given up.
	Session string
}

// Anomaly is a proof that a history does not have an isolation level.
type Anomaly struct {
	Name         string
	Level        Level // forbids it: the weakest such level, or the checked one if it took a search
	Sentence     string
	Transactions []int64
}

// Result is the result of Check.
type Result struct {
	Anomaly *Anomaly // nil if the level holds, or if there is an error
	Reads   int      // reads of committed transactions that were related to writes
	Writes  int      // of committed transactions
}

// RepeatedError is the error for a value that was written twice to a key.
type RepeatedError struct {
	Key, Value string
	IDs        [2]int64
}

func (e *RepeatedError) Error() string {
	return fmt.Sprintf("T%d and T%d both write %s to %s, so a read of it does not tell whose write it saw", e.IDs[0], e.IDs[1], Show(e.Value), showKey(e.Key))
}

// UndecidedError is the error for a history in which neither an anomaly nor a witness was found.
type UndecidedError struct {
	Reason string
}

func (e *UndecidedError) Error() string { return e.Reason }

// defaultTimeout limits the search of Check.
const defaultTimeout = 10 * time.Second

// Check is CheckWithin with a timeout of 10 seconds.
func Check(txns []Transaction, level Level) (Result, error) {
	return CheckWithin(txns, level, defaultTimeout)
}

// CheckWithin decides whether the transactions have a level. If it returns neither an anomaly nor an
// error, it has replayed them in an order that has the level and gives all their answers. It does not
// change txns.
//
// The timeout limits the search for that order, but not the work that is linear in the size of the
// history. A timeout of 0 means 10 seconds. After the timeout the error is an *UndecidedError, and the
// result has only its counts. The error is a *RepeatedError if a value was written twice to a key.
func CheckWithin(txns []Transaction, level Level, timeout time.Duration) (Result, error) {
	if _, ok := weaker[level]; !ok {
		return Result{}, fmt.Errorf("there is no isolation level %d", int(level))
	}
	timeout = cmp.Or(timeout, defaultTimeout)
	h, err := newHistory(txns)
	if err != nil {
		return Result{}, err
	}
	res := Result{Reads: h.reads, Writes: h.writes}
	res.Anomaly, err = h.decide(level, timeout)
	return res, err
}

// decide returns an anomaly, or nil if it has replayed a witness.
func (h *history) decide(level Level, timeout time.Duration) (*Anomaly, error) {
	a, g := h.findAnomaly(level)
	if a != nil {
		for _, l := range weaker[level] {
			if simpler, _ := h.findAnomaly(l); simpler != nil {
				return simpler, nil
			}
		}
		return a, nil
	}
	witness, a, ok := newProblem(h, g, level).solve(level, timeout)
	switch {
	case !ok:
		return nil, &UndecidedError{fmt.Sprintf("no anomaly was found, but the search for an order of the writes did not finish within %v", timeout)}
	case a != nil:
		return a, nil
	}
	if err := replay(h.txns, level, witness); err != nil {
		return nil, &UndecidedError{fmt.Sprintf("the checker has a bug: in the order that it found, %v", err)}
	}
	return nil, nil
}

// findAnomaly returns an anomaly that a level forbids and that needs no search. If there is none, it
// returns the graph of the level.
func (h *history) findAnomaly(l Level) (*Anomaly, *graph) {
	if a := h.anomalies[ReadCommitted]; a != nil {
		return a, nil
	}
	if a := h.anomalies[SnapshotIsolation]; a != nil && l != ReadCommitted {
		return a, nil
	}
	g := h.dependencies(l)
	return h.describeCycle(g.shortestCycle(forbidden(l)), l), g
}
