package workload

import (
	"context"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// lists reads several lists in a transaction and appends to them. A list is a value with its elements
// and spaces between them.
type lists struct{ scriptBase }

const maxListSteps = 4

func (l *lists) next() step {
	s := step{kind: history.Txn, space: l.space}
	for range 1 + l.rng.IntN(maxListSteps) {
		one := history.Step{Kind: history.Get, Key: l.keys.pick()}
		if l.rng.IntN(2) == 0 {
			one.Kind, one.Value = history.Append, l.unique("e")
		}
		s.lists = append(s.lists, one)
	}
	return s
}

// appending has the steps of a transaction on lists.
type appending []history.Step

// retryConflicts tries a transaction. If other clients have changed its lists meanwhile, it begins again a
// few times.
func retryConflicts(try func() history.Answer) (out history.Answer) {
	const attempts = 5
	for range attempts {
		if out = try(); out.Code != store.Conflict {
			break
		}
	}
	return out
}

// try reads the lists in one txn and writes those that have grown in another one, which does nothing
// if a list has changed meanwhile.
func (a appending) try(ctx context.Context, k keyspace, opts []client.Option) history.Answer {
	gets, at := a.gets()
	read, err := k.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{Then: gets}}, opts...)
	if err != nil {
		return answer(read.Proof, err)
	}
	change, seen := a.change(read.Steps, at)
	did := read
	if len(change.Then) > 0 {
		did, err = k.Write(ctx, store.Command{Op: store.Transact, Txn: &change}, opts...)
	}
	out := answer(did.Proof, err)
	switch {
	case err != nil:
	case len(change.Then) > 0 && !did.Held:
		out.Outcome, out.Code = store.Failed, store.Conflict
	default:
		out.Steps, out.Held, out.Revision = seen, &did.Held, &did.Revision
	}
	return out
}

// gets returns one get for each list of the transaction, and the index of each key's get.
func (a appending) gets() (gets []store.Step, at map[string]int) {
	at = map[string]int{}
	for _, s := range a {
		if _, ok := at[s.Key]; !ok {
			at[s.Key] = len(gets)
			gets = append(gets, client.GetStep(s.Key))
		}
	}
	return gets, at
}

// change returns the txn that writes the lists, and what each step has seen. at has the place of each
// key in the result of the reads.
func (a appending) change(reads []store.StepResult, at map[string]int) (change store.Txn, seen []history.StepSeen) {
	state := map[string][]string{}
	for key, i := range at {
		state[key] = strings.Fields(string(reads[i].Value))
	}
	grown := map[string]bool{}
	for _, s := range a {
		one := history.StepSeen{Found: len(state[s.Key]) > 0}
		if s.Kind == history.Append {
			state[s.Key], grown[s.Key] = append(state[s.Key], s.Value), true
		} else {
			one.Value = strings.Join(state[s.Key], " ")
		}
		seen = append(seen, one)
	}
	for key, i := range at {
		same := client.Absent(key)
		if reads[i].Found {
			same = client.ChangedAt(key, reads[i].Revision)
		}
		change.If = append(change.If, same)
		if grown[key] {
			change.Then = append(change.Then, client.PutStep(key, []byte(strings.Join(state[key], " "))))
		}
	}
	return change, seen
}
