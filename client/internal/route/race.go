package route

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// waveSize is how many more endpoints are asked each time that those in progress are late.
const waveSize = 8

// seedHeadStart is the head start of the first seed. It is shorter than a connection to another region takes, so
// the nearest seed wins the race.
const seedHeadStart = 5 * time.Millisecond

// race is one fetch of the topology. Its requests overlap, so that silent endpoints do not use up its time.
type race struct {
	d        *Discovery
	keyspace string // that the topology must list, or ""
	err      error  // the result so far
}

// fetched is the result of one request of a race.
type fetched struct {
	from transport.Endpoint
	took time.Duration
	err  error
}

// isFinal reports whether a result ends the race.
func isFinal(err error) bool { return err == nil || store.AsError(err).Code == store.NoSuchKeyspace }

// isRefusal reports whether a node has rejected the client's credentials, or the client that node's cluster version.
func isRefusal(e *store.Error) bool {
	return e.Code == store.Unauthenticated || e.Code == store.Unsupported
}

// run asks the endpoints until the race has a final result. It starts with the first, adds one after each failure,
// and adds a wave after each head start. It returns the endpoints that were slow to fail. No request outlives it.
func (r *race) run(ctx context.Context, waiting []transport.Endpoint) (slow []transport.Endpoint) {
	if len(waiting) == 0 || isFinal(r.err) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	headStart := r.d.router.HeadStart(waiting[0].Node)
	waves := time.NewTimer(headStart)
	defer waves.Stop()
	if waiting[0].Seed != "" {
		waves.Reset(seedHeadStart)
	}
	if mutant.AskSeedsInTurn {
		waves.Stop()
	}
	results, running := make(chan fetched), 0
	start := func(n int) {
		for ; n > 0 && len(waiting) > 0 && ctx.Err() == nil; n-- {
			e := waiting[0]
			waiting, running = waiting[1:], running+1
			go func() { results <- r.ask(ctx, e) }()
		}
	}
	for start(1); running > 0; {
		select {
		case <-waves.C:
			start(waveSize)
			waves.Reset(headStart)
		case got := <-results:
			running--
			if r.note(got.err); isFinal(r.err) {
				cancel()
			} else if got.took >= health.MinWait {
				slow = append(slow, got.from)
			}
			start(1)
		}
	}
	return slow
}

func (r *race) ask(ctx context.Context, e transport.Endpoint) fetched {
	began := time.Now()
	err := r.d.fetchFrom(ctx, e, r.keyspace)
	if err == nil && r.keyspace != "" {
		err = r.d.checkListed(r.keyspace)
	}
	return fetched{e, time.Since(began), err}
}

// note records the result of a request. A refusal, or a node's response about the keyspace, says more than that
// other endpoints are unreachable.
func (r *race) note(err error) {
	had, got := store.AsError(r.err), store.AsError(err)
	if !isFinal(r.err) && (isFinal(err) || (!isRefusal(had) && (isRefusal(got) || had.Op != "topology" || got.Keyspace != ""))) {
		r.err = err
	}
}
