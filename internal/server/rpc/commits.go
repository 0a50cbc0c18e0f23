package rpc

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Commits records which cp groups have committed entries under the lead of this node, for other nodes that call
// Pool.NextCommits. The zero value is ready to use. It is safe for concurrent use.
type Commits struct {
	grown wake.Broadcast

	mu     sync.Mutex
	count  uint64
	groups [256]store.GroupID // of the last commits, by their number
}

// CommitsWait is how long a node waits for a commit before it answers Pool.NextCommits without one.
const CommitsWait = 200 * time.Millisecond

// Note records a commit, which the state of the group includes.
func (c *Commits) Note(group store.GroupID) {
	c.mu.Lock()
	c.groups[c.count%uint64(len(c.groups))] = group
	c.count++
	c.mu.Unlock()
	c.grown.All()
}

// since returns the groups of the recent commits after so many, and the number of all commits.
func (c *Commits) since(seen uint64) (groups []store.GroupID, count uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := uint64(len(c.groups))
	for n := max(seen, max(c.count, kept)-kept); n < c.count; n++ {
		if group := c.groups[n%kept]; !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
	}
	return groups, c.count
}

// await is like since, but waits up to CommitsWait if there are no newer commits.
func (c *Commits) await(ctx context.Context, seen uint64) (groups []store.GroupID, count uint64) {
	grown := c.grown.Next()
	if groups, count = c.since(seen); count != seen {
		return groups, count
	}
	timeout := time.NewTimer(CommitsWait)
	defer timeout.Stop()
	select {
	case <-grown:
		runtime.Gosched() // lets the other groups of the round commit
	case <-timeout.C:
	case <-ctx.Done():
	}
	return c.since(seen)
}

// NextCommits waits until a node has committed more than seen entries as a leader, for CommitsWait at most. It
// returns what the node holds of their groups, and the number to pass to the next call. The error is Unsupported
// if the node's release cannot tell.
func (p *Pool) NextCommits(ctx context.Context, to string, seen uint64) (Holdings, uint64, error) {
	list := &kvpb.Holdings{Commits: &seen}
	held, err := p.exchangeHoldings(ctx, to, list)
	if err == nil && list.Commits == nil {
		err = &store.Error{Code: store.Unsupported, Op: "peer", Node: to, Msg: "the node does not report its commits"}
	}
	return held, list.GetCommits(), err
}
