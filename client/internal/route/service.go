package route

import (
	"cmp"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client/internal/estimate"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/store"
)

// Order sorts nodes by whether they respond. This file adds the second question, how well they have served a kind of
// call: it keeps the tables of package estimate, and gives that package the health and the distance of each node.

// Task is a kind of call. Calls of one task take about the same time at the same node.
type Task struct {
	Mode       store.Mode
	Durability store.Durability
	Replicas   uint64 // the replica set of the group
	Read       string // the name of a read, and "" for a write
	Level      store.Level
	W          store.W
	// OverPacket is set for a write that a wrong MTU may stall, and Bulk for one whose transfer takes time.
	OverPacket, Bulk bool
}

// taskKey identifies a table of estimates. Groups share it if they have the same replicas and the same leader,
// because the same disks and links serve them. Otherwise each of many groups would need slow calls of its own.
type taskKey struct {
	Task
	leader string
}

// Service gives access to the estimates of one task in one group. The zero value must not be used.
type Service struct {
	router    *Router
	table     *estimate.Table // guarded by the router's mu
	ap, write bool
}

// Choice says where a call begins.
type Choice struct {
	Best string
	Took time.Duration // the estimate of Best; zero if it has none
	// Test is the node that the call tries before Best, or "". The test succeeds if it takes at most Limit.
	Test  string
	Limit time.Duration
	// Ping has nodes whose reports a later call needs.
	Ping []string
}

// Freedom says what a call can afford.
type Freedom struct {
	Test   bool // it may test a node
	Return bool // it can go to another node if the first one lacks its session's writes
}

// Service returns the estimates of a task in a group.
func (r *Router) Service(group store.GroupID, task Task, now time.Time) Service {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := taskKey{task, r.leaders[group]}
	table := r.estimates[key]
	if table == nil {
		table = estimate.NewTable(now)
		r.estimates[key] = table
	}
	return Service{r, table, task.Mode == store.AP, task.Read == ""}
}

// Choose sets an empty choice for nodes that Order has sorted. It considers only those of the best rank.
func (s Service) Choose(choice *Choice, nodes []string, need *health.Need, free Freedom, now time.Time) {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	choice.Best, choice.Took = nodes[0], s.table.Last(nodes[0])
	if choice.Took > estimate.Slack { // otherwise no node can be much faster
		*choice = s.compare(nodes, need, free, now)
	}
	s.table.NoteChosen(choice.Best, now)
}

// compare is Choose for a first node that is slow. The caller holds mu.
func (s Service) compare(nodes []string, need *health.Need, free Freedom, now time.Time) (choice Choice) {
	names := append(make([]string, 0, 8), nodes[0])
	candidates := append(make([]estimate.Candidate, 0, 8), s.candidate(nodes[0], now))
	cautious := s.ap && !candidates[0].Failing
	for _, node := range nodes[1:] {
		if s.router.isGood(node, need, now) && (!cautious || (free.Return && s.connected(need.Group, &choice, now, nodes[0], node))) {
			names, candidates = append(names, node), append(candidates, s.candidate(node, now))
		}
	}
	best, test := estimate.Choose(candidates)
	if cautious && s.write {
		settled := s.table.SlowSince(names[0]).Add(partitionReported)
		if max(best, test) > 0 && (now.Before(settled) || !s.reportedSince(settled, &choice, names[0])) {
			best, test = 0, -1
		}
		if test > 0 && !s.reportedSince(now.Add(-recentReport), &choice, names[best], names[test]) {
			test = -1
		}
	}
	choice.Best, choice.Took = names[best], candidates[best].Took
	if test >= 0 && free.Test {
		choice.Test, choice.Limit = names[test], candidates[best].Tolerance()
		s.table.NoteTest(choice.Test, now)
		s.router.state(choice.Test).testedAt = now
	}
	return choice
}

// An ap session that has used both sides of a partition is unavailable on either. So a call leaves an ap node that is
// only slow if it can return, and if both nodes reach a majority. A write needs reports that would show a partition
// which began with the slowness, and recent ones for a test.

const (
	// partitionReported is the time after the start of a partition from which an ap replica reports no majority.
	partitionReported = 1500 * time.Millisecond
	// recentReport is the age up to which a report allows a test.
	recentReport = 2500 * time.Millisecond
)

// connected reports whether the nodes reach a majority of the group, by their last reports. A node whose report is bad
// and old is added to the pings of the choice. The caller holds mu.
func (s Service) connected(group store.GroupID, choice *Choice, now time.Time, nodes ...string) bool {
	apart := slices.DeleteFunc(nodes, func(node string) bool { return !s.router.state(node).ReportedNoMajority(group) })
	s.reportedSince(now.Add(-recentReport), choice, apart...)
	return len(apart) == 0
}

// reportedSince reports whether the nodes have sent a report since a time, and adds the others to the pings of the
// choice. The caller holds mu.
func (s Service) reportedSince(since time.Time, choice *Choice, nodes ...string) bool {
	all := true
	for _, node := range nodes {
		if !s.router.state(node).PresentSince(since) {
			choice.Ping, all = append(choice.Ping, node), false
		}
	}
	return all
}

// candidate describes a node for package estimate. The caller holds mu.
func (s Service) candidate(node string, now time.Time) estimate.Candidate {
	c, p := s.table.Candidate(node, now), s.router.state(node)
	c.RoundTrip, c.NodeIdle = p.RoundTrip(), now.Sub(p.testedAt)
	return c
}

// isGood reports whether a node has the best rank, and its circuit does not divert calls. The caller holds mu.
func (r *Router) isGood(node string, need *health.Need, now time.Time) bool {
	rank, diverted, _ := r.state(node).Assess(need, now)
	return rank == health.Good && !diverted
}

// Note records the outcome of an attempt.
func (s Service) Note(node string, o estimate.Outcome, now time.Time) {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	s.table.Note(node, o, now)
}

// NoteStillSlow records that a node has declined a test, because it would need at least the given time.
func (s Service) NoteStillSlow(node string, least time.Duration, now time.Time) {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	s.table.NoteStillSlow(node, least, now)
}

// NoteTestPassed lets the calls of other tasks test a node at once.
func (s Service) NoteTestPassed(node string) {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	s.router.state(node).testedAt = time.Time{}
}

// Promising appends those of the nodes to out that are likely to serve a call which another node has rejected. out
// may be nodes[:0].
func (s Service) Promising(out, nodes []string, need *health.Need, now time.Time) []string {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	for _, node := range nodes {
		if s.router.isGood(node, need, now) && s.table.Promising(node, now) {
			out = append(out, node)
		}
	}
	return out
}

// TimeToServe returns how long a node is expected to take for a call that it can serve.
func (s Service) TimeToServe(node string, now time.Time) time.Duration {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	return max(s.table.ServedIn(node, now), s.router.roundTripTo(node))
}

// SlowestServed returns the longest of the times in which the nodes have last served such a call.
func (s Service) SlowestServed(now time.Time) time.Duration {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	return s.table.SlowestServed(now)
}

// Faster returns those of the nodes that may need much less than the given time.
func (s Service) Faster(nodes []string, took time.Duration, need *health.Need, now time.Time) []string {
	s.router.mu.Lock()
	defer s.router.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return !s.router.isGood(node, need, now) || took <= s.candidate(node, now).Tolerance()
	})
}

// Farthest returns the round trip to the most distant of the nodes.
func (r *Router) Farthest(nodes []string) (longest time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range nodes {
		longest = max(longest, r.roundTripTo(node))
	}
	return longest
}

// roundTripTo returns the round trip to a node, or health.MinWait if it has not been measured. The caller holds mu.
func (r *Router) roundTripTo(node string) time.Duration {
	return cmp.Or(r.state(node).roundTrip, health.MinWait)
}
