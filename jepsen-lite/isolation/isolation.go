// Package isolation finds anomalies in a history of transactions.
//
// It derives from the answers which transaction must come before which other one: because it wrote
// an earlier version of a key (ww), because the other read what it wrote (wr), because it read a
// version that the other replaced (rw), or because it had ended when the other began (rt). An order
// that explains the history exists only if these dependencies have no cycle. Each isolation level
// forbids some kinds of cycles.
//
// Keys hold lists, to which transactions append, sets, to which they add, or registers, which they
// overwrite. No value may be written twice to a key. A list shows the order of all its writes. A
// register shows only what was written last, so fewer anomalies can be found with registers.
//
// Sources: Adya, Liskov & O'Neil, "Generalized Isolation Level Definitions" (ICDE 2000); Cerone &
// Gotsman, "Analysing Snapshot Isolation" (PODC 2016); Kingsbury & Alvaro, "Elle: Inferring Isolation
// Anomalies from Experimental Observations" (VLDB 2020).
package isolation

import (
	"fmt"

	"github.com/dialkv/dialkv/store"
)

// Level is an isolation level. Each one forbids what those below it forbid, and more.
type Level int

// The levels, from the weakest to the strongest.
const (
	ReadCommitted Level = iota + 1
	SnapshotIsolation
	Serializable
	StrictSerializable
)

var levelNames = []string{"", "read-committed", "snapshot-isolation", "serializable", "strict-serializable"}

func (l Level) String() string { return levelNames[l] }

// Levels returns the names of all levels, the weakest first.
func Levels() []string { return levelNames[1:] }

// ParseLevel returns the level with this name, and whether there is one.
func ParseLevel(name string) (Level, bool) {
	for l := ReadCommitted; l <= StrictSerializable; l++ {
		if l.String() == name {
			return l, true
		}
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
	Add         // adds a member to a set; the transaction has no other operation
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
	// Session names the client. The transactions of a session are ordered by Begin. It is empty if
	// the transaction belongs to no session.
	Session string
}

// Anomaly is a proof that a history does not have an isolation level.
type Anomaly struct {
	Name         string
	Level        Level // the weakest level that forbids it
	Sentence     string
	Transactions []int64
}

// Result is the result of Check.
type Result struct {
	Anomaly *Anomaly // one that the weakest violated level forbids; nil if the level holds
	Reads   int      // reads of committed transactions that were related to writes
	Writes  int      // of committed transactions
}

// RepeatedError is the error for a value that was written twice to a key.
type RepeatedError struct {
	Key, Value string
	IDs        [2]int64
}

func (e *RepeatedError) Error() string {
	return fmt.Sprintf("T%d and T%d both write %s to %s, so a read of it does not tell whose write it saw", e.IDs[0], e.IDs[1], Show(e.Value), Show(e.Key))
}

// Check looks for an anomaly that the level forbids.
func Check(txns []Transaction, level Level) (Result, error) {
	h, err := newHistory(txns)
	if err != nil {
		return Result{}, err
	}
	res := Result{Reads: h.reads, Writes: h.writes}
	for l := ReadCommitted; l <= level && res.Anomaly == nil; l++ {
		g := h.dependencies(l)
		if res.Anomaly = h.anomalies[l]; res.Anomaly == nil {
			res.Anomaly = h.describeCycle(g.shortestCycle(forbidden(l)))
		}
	}
	return res, nil
}
