package sessions

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/rpc"
)

// A follower of a cp group learns of a commit only with the next append, and a session is usually faster. So a node
// whose writes depend on such commits subscribes to the leader's node, which then reports the commits of all its
// groups as they happen. A report proves what an answer to a survey would, and arrives about as soon as the session.

const (
	// reportWait is how long a write waits for a report before it starts a survey.
	reportWait = 10 * time.Millisecond
	// keepSubscribed is how long a subscription lasts after a write has needed it.
	keepSubscribed = time.Second
	// subscribeAgain is the pause after a subscription has failed.
	subscribeAgain = 3 * time.Second
)

// subscription is the state of this node's subscription to the commits of another.
type subscription struct {
	mu       sync.Mutex
	running  bool
	neededAt time.Time
	failedAt time.Time
}

// awaitReports returns the part of unproved that the leaders of its groups do not report in time. It waits only
// if this node is subscribed to all of them already.
func (s *Service) awaitReports(ctx context.Context, unproved token.Deps) token.Deps {
	if unproved.Empty() || !s.cfg.Catalog.Version().Allows(clusterversion.Holdings) {
		return unproved
	}
	leaders, expected := s.cfg.Topology.Get().Leaders, true
	for group := range unproved.Groups() {
		leader := leaders[group]
		expected = leader != "" && leader != s.cfg.Node && s.subscribe(leader) && expected
	}
	if !expected {
		return unproved
	}
	return s.deps.awaitProof(ctx, unproved, reportWait)
}

// subscribe starts or extends the subscription to a node, and reports whether it was running.
func (s *Service) subscribe(node string) bool {
	sub := &s.peer(node).commits
	sub.mu.Lock()
	defer sub.mu.Unlock()
	if sub.neededAt = time.Now(); sub.running || sub.neededAt.Sub(sub.failedAt) < subscribeAgain {
		return sub.running
	}
	sub.running = s.jobs.start(func(ctx context.Context) { s.receiveReports(ctx, node, sub) })
	return false
}

// receiveReports notes what a node reports as proved, until no write needs that any more or a call fails.
func (s *Service) receiveReports(ctx context.Context, node string, sub *subscription) {
	for seen := uint64(0); ; {
		limited, cancel := context.WithTimeout(ctx, rpc.CommitsWait+holdingsWait)
		held, next, err := s.cfg.Pool.NextCommits(limited, node, seen)
		cancel()
		s.noteHeld(held)
		if seen = next; !sub.continues(err) {
			return
		}
	}
}

// continues records the outcome of a call, and reports whether another one follows.
func (sub *subscription) continues(err error) bool {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	if err != nil {
		sub.failedAt = time.Now()
	}
	sub.running = err == nil && time.Since(sub.neededAt) < keepSubscribed
	return sub.running
}
