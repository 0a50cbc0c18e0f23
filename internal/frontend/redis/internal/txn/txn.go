// Package txn runs a function on keys of one cp group as one transaction.
//
// If the steps of the function do not depend on the results of reads, they are sent in one request, and cannot
// conflict (plan.go). Otherwise, as Job.Reads says, the function runs on an overlay, which reads keys and collects
// writes. The writes are committed on the condition that the keys are still as they were read, and the function
// runs again if they are not (overlay.go). No result, not even an error, is returned before that check.
//
// Functions with a common key wait in a queue, and those that wait together share one commit (queue.go).
// Nodes pause, so that those far from the leader get their turn (farnodes.go).
package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// Tx gives a function access to keys. Each call sees the steps before it.
type Tx interface {
	// Do does a step. Without Job.Reads, later steps must not depend on its result, which is empty in a trial run.
	Do(store.Step) (store.StepResult, error)
	// Read returns a key. It needs Job.Reads.
	Read(key string) (Key, error)
	// Stat is Read without Value and Revision, so a change of the value is no conflict.
	Stat(key string) (Key, error)
	// Written returns the keys that were set or deleted and are not yet committed, and whether each exists. It
	// needs Job.Reads.
	Written() map[string]bool
	// WrittenBytes returns the size of the values that the job has set. It needs Job.Reads.
	WrittenBytes() int
}

// NoReads is embedded in a Tx that can only do steps.
type NoReads struct{}

func (NoReads) Read(string) (Key, error) { return Key{}, errNoReads }
func (NoReads) Stat(string) (Key, error) { return Key{}, errNoReads }
func (NoReads) Written() map[string]bool { return nil }
func (NoReads) WrittenBytes() int        { return 0 }

var errNoReads = &store.Error{Code: store.Unsupported, Msg: "the command reads a key, but has not declared that"}

// Key is the state of a key.
type Key struct {
	Found    bool
	Value    []byte        // may be appended to, in order to replace it
	TTL      time.Duration // the remaining time; 0 if the key does not expire
	Revision uint64        // that wrote it last; 0 if it is absent
}

// ErrChanged is returned if a watched key has changed.
var ErrChanged = errors.New("a watched key has changed")

// ErrTooManyKeys is returned if a transaction uses more keys than one request may have.
var ErrTooManyKeys = &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the transaction has more than %d keys", store.MaxTxnSteps), Try: "several transactions"}

// Job is a transaction.
type Job struct {
	Keyspace *client.Keyspace
	Session  *client.Session
	// Keys are those that Func is expected to use. It may use others.
	Keys []string
	// Watched has the keys that must not have been written since they were read.
	Watched map[string]Watch
	// Reads declares that the steps of Func may depend on the results of reads.
	Reads bool
	// Func may be called several times, also on other goroutines, and must not panic. The last call counts.
	// If it returns an error, nothing is written.
	Func func(Tx) error
}

// Run runs a job. It returns the proof of the commit, which is empty if there was none.
func (q *Queues) Run(ctx context.Context, j Job) (store.Proof, error) {
	if j.Reads {
		return q.enqueue(ctx, j)
	}
	return q.runPlanned(ctx, j)
}

// AsRead replaces the code of an error that says that a write may have been applied by Unavailable.
func AsRead(err error) error {
	var e *store.Error
	if !errors.As(err, &e) || !e.MaybeApplied() {
		return err
	}
	read := *e
	read.Code = store.Unavailable
	return &read
}

// unchanged returns the comparison that a key still has the revision.
func unchanged(key string, revision uint64) store.Compare {
	if revision == 0 {
		return client.Absent(key)
	}
	return client.ChangedAt(key, revision)
}
