package replay

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// The logs of this file reach the limits that random commands do not. A command beyond a limit stores an error.

// manySteps is enough for a transaction to reach a limit of sizes, and for a few dozen to fill a lease.
const manySteps = 128

// propose applies one command, and returns its revision.
func (l *leader) propose(c *logpb.Command) uint64 {
	answers := l.commit(l.entry(c))
	if l.err != nil {
		return 0
	}
	return answers[0].Revision
}

// proposeInSession applies commands in one entry of a new session, which stores all their answers.
func (l *leader) proposeInSession(commands ...*logpb.Command) {
	session := l.propose(&logpb.Command{Op: logpb.Command_OP_OPEN_SESSION})
	for i, c := range commands {
		c.Session, c.Number, c.Lowest = session, uint64(i+1), 1
	}
	l.commit(l.entry(commands...))
}

func txnOf(steps ...*logpb.Step) *logpb.Command {
	return &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{Then: steps}}
}

// fillLease attaches more keys to a lease than it can have, and deletes more keys than one change can list.
func (l *leader) fillLease() {
	const leaseKeys = 4096
	lease := l.propose(&logpb.Command{Op: logpb.Command_OP_GRANT, TtlMs: 1000})
	var commands []*logpb.Command
	for first := 0; first <= leaseKeys; first += manySteps {
		c := txnOf()
		for i := range manySteps {
			c.Txn.Then = append(c.Txn.Then, &logpb.Step{Op: logpb.Command_OP_PUT, Key: fmt.Sprint("k", first+i), Lease: lease})
		}
		commands = append(commands, c)
	}
	l.proposeInSession(append(commands,
		&logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Lease: lease},
		&logpb.Command{Op: logpb.Command_OP_PUT, Key: "k"},
	)...)
	l.proposeInSession(&logpb.Command{Op: logpb.Command_OP_DELETE_PREFIX, Key: "k", Budget: kvstate.PrefixBudget})
}

// exceedSizes reads and writes more bytes than a transaction may.
func (l *leader) exceedSizes() {
	l.propose(&logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Value: make([]byte, store.MaxValue)})
	get, setTTL := &logpb.Step{Op: logpb.Command_OP_GET, Key: "k"}, &logpb.Step{Op: logpb.Command_OP_SET_TTL, Key: "k", TtlMs: 1000}
	l.proposeInSession(
		txnOf(slices.Repeat([]*logpb.Step{get}, manySteps+1)...),
		txnOf(slices.Repeat([]*logpb.Step{setTTL}, store.MaxRequest/store.MaxValue+1)...),
	)
}

// readLargeValues compares, gets and increments large values, of which a replica loads only those that it needs.
func (l *leader) readLargeValues() {
	value := bytes.Repeat([]byte("1"), store.MaxValue)
	l.propose(&logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Value: value})
	get, add := &logpb.Step{Op: logpb.Command_OP_GET, Key: "k"}, &logpb.Step{Op: logpb.Command_OP_INCREMENT, Key: "n", Delta: 1}
	commands := []*logpb.Command{
		{Op: logpb.Command_OP_INCREMENT, Key: "k"},
		{Op: logpb.Command_OP_PUT, Key: "k", Condition: logpb.Command_CONDITION_ABSENT},
		{Op: logpb.Command_OP_PUT, Key: "k", Condition: logpb.Command_CONDITION_VALUE, ExpectValue: make([]byte, len(value))},
	}
	for _, gets := range []int{1, 5, manySteps} {
		commands = append(commands, txnOf(slices.Repeat([]*logpb.Step{get}, gets)...), txnOf(append(slices.Repeat([]*logpb.Step{get}, gets), add)...))
	}
	for relation := logpb.Compare_RELATION_EQUAL; relation <= logpb.Compare_RELATION_GREATER; relation++ {
		for _, other := range [][]byte{value, value[1:]} {
			c := txnOf(add)
			c.Txn.If = []*logpb.Compare{{Key: "k", Target: logpb.Compare_TARGET_VALUE, Relation: relation, Value: other}}
			commands = append(commands, c)
		}
	}
	for range 2 { // the second time, a replica has the entry without awaiting it
		l.proposeInSession(commands...)
		l.follows = true
	}
}

// fillSession makes more requests, with more steps, than a session stores.
func (l *leader) fillSession() {
	const longTxns, requests = 17, 1025
	get := &logpb.Step{Op: logpb.Command_OP_GET, Key: "k"}
	var commands []*logpb.Command
	for range longTxns {
		commands = append(commands, txnOf(slices.Repeat([]*logpb.Step{get}, store.MaxTxnSteps)...))
	}
	for len(commands) < requests {
		commands = append(commands, &logpb.Command{Op: logpb.Command_OP_INCREMENT, Key: "k", Delta: 1})
	}
	l.proposeInSession(commands...)
}
