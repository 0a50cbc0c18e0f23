package txn

import (
	"context"
	"errors"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// plan is a Tx for a function that runs twice: first to collect its steps, and then with their results.
type plan struct {
	NoReads
	steps   []store.Step
	results []store.StepResult // nil in the first run
	next    int
}

func (p *plan) Do(s store.Step) (store.StepResult, error) {
	if p.results == nil {
		if len(p.steps) <= store.MaxTxnSteps { // one more shows that a request cannot do them
			p.steps = append(p.steps, s)
		}
		return store.StepResult{}, nil
	}
	p.next++
	return p.results[p.next-1], nil
}

// runPlanned runs a job without reading first. It leaves the job to an overlay if one request cannot do it.
func (q *Queues) runPlanned(ctx context.Context, j Job) (store.Proof, error) {
	p := new(plan)
	err := j.Func(p)
	switch {
	case err != nil && len(j.Watched) > 0, len(p.steps) > store.MaxTxnSteps:
		return q.enqueue(ctx, j) // an overlay checks the watched keys first, and has one step for each key
	case err != nil || len(p.steps)+len(j.Watched) == 0:
		return store.Proof{}, err
	}
	t := store.Txn{If: j.conditions(), Then: p.steps}
	for _, s := range p.steps {
		q.GiveWay(j.Keyspace.Name(), s.Key)
	}
	r, err := j.Keyspace.Txn(ctx, t, client.In(j.Session))
	switch {
	case errors.Is(err, store.TooLarge) && slices.ContainsFunc(p.steps, isGet):
		return q.enqueue(ctx, j) // an overlay may read more than one request returns
	case err != nil:
		return r.Proof, err
	case !r.Held:
		return r.Proof, ErrChanged
	}
	p.results = r.Steps
	err = j.Func(p)
	if err != nil && slices.ContainsFunc(p.steps, isWrite) {
		err = &store.Error{Code: store.Unknown, Msg: "the transaction was applied, but its results cannot be returned: " + err.Error()}
	}
	return r.Proof, err
}

func isGet(s store.Step) bool   { return s.Op == store.Get }
func isWrite(s store.Step) bool { return !isGet(s) }
