package sessions

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

// A survey finds out which nodes hold a write. locate looks up the members
// of the groups, and ask makes one call to each of their nodes. All answers are also noted as proofs.

const (
	// holdingsWait is how long a node has to answer, beyond the time that its last answer took.
	holdingsWait = 400 * time.Millisecond
	// lateWait is how long a question stays open, so that a late answer shows how slow the link is.
	lateWait = 2 * stableWait
	// locateWait is how long a request waits for the catalog's majority to confirm that unknown
	// keyspaces do not exist.
	locateWait = 250 * time.Millisecond
	// sharedPause is the least time between two shared questions to a node, so that one answer covers more writes.
	sharedPause = 500 * time.Microsecond
)

// peerState is the state of this node's questions to another node.
type peerState struct {
	shared  batcher[token.Entries] // of the questions of shared surveys; its result is all that is proved
	vouches batcher[token.Entries] // of the calls of askToVouch
	// silentSince is when the first of the questions was sent that it has not answered in time. It is nil if it has
	// answered the last one.
	silentSince atomic.Pointer[time.Time]
	// latency is how many nanoseconds the last answer took, or 0 after a failure.
	latency atomic.Int64

	// lastShared is the last shared question, which ended at lastSharedAt. Only askShared uses them.
	lastShared   token.Entries
	lastSharedAt time.Time
}

// patience returns how long to wait for an answer. A silent node must be known as such within stableWait.
func (p *peerState) patience() time.Duration {
	return min(holdingsWait+time.Duration(p.latency.Load()), stableWait)
}

func (s *Service) peer(node string) *peerState {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peers[node]
	if p == nil {
		p = new(peerState)
		p.shared.jobs, p.vouches.jobs = &s.jobs, &s.jobs
		p.vouches.do = func(ctx context.Context, d token.Entries) (token.Entries, error) {
			return token.Entries{}, s.askToVouch(ctx, node, d)
		}
		p.shared.do = func(ctx context.Context, d token.Entries) (token.Entries, error) { return s.askShared(ctx, node, d) }
		s.peers[node] = p
	}
	return p
}

// askShared asks a node about d, unless an earlier answer has proved it, and returns all that is proved. Only the
// node's batcher calls it.
func (s *Service) askShared(ctx context.Context, node string, d token.Entries) (token.Entries, error) {
	proved, _ := s.deps.progress()
	if d.Beyond(proved).Empty() {
		// These writes must not pause, or they would miss the commit of the write that has asked.
		return proved, nil
	}
	p := s.peer(node)
	time.Sleep(sharedPause - time.Since(p.lastSharedAt))
	// The next writes probably depend on the groups of recent questions again, and one call covers them all.
	d = d.Join(p.lastShared.Within(proved))
	_, err := s.holdings(ctx, node, d)
	p.lastShared = d
	p.lastSharedAt = time.Now()
	proved, _ = s.deps.progress()
	return proved, err
}

// holdings compares the replicas of another node with d. It notes all that they hold as proved, which
// usually includes what the next writes depend on.
func (s *Service) holdings(ctx context.Context, node string, d token.Entries) (rpc.Holdings, error) {
	p, asked, done := s.peer(node), time.Now(), make(chan struct{})
	ctx, cancel := context.WithTimeout(ctx, p.patience())
	defer cancel()
	var held rpc.Holdings
	var err error
	s.jobs.start(func(ctx context.Context) {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, lateWait)
		defer cancel()
		if held, err = s.cfg.Pool.Holdings(ctx, node, d); err == nil {
			p.latency.Store(int64(time.Since(asked)))
		} else {
			p.latency.Store(0)
		}
	})
	select {
	case <-done:
		p.silentSince.Store(nil)
		s.noteHeld(held)
		return held, err
	case <-ctx.Done():
		p.silentSince.CompareAndSwap(nil, &asked)
		return nil, contract.Expired(ctx, node)
	}
}

// noteHeld notes all that the replicas of another node hold as proved.
func (s *Service) noteHeld(held rpc.Holdings) {
	all := make([]token.Entries, 0, len(held))
	for group, h := range held {
		if current, err := token.EntriesOf(group, h.Current); err == nil {
			all = append(all, current)
		}
	}
	s.deps.prove(token.JoinAll(all))
}

// nodeAnswer is the outcome of a question to a node. A node that has not answered holds nothing.
type nodeAnswer struct {
	node string
	held rpc.Holdings
}

// question asks a node about d in the background, and sends the outcome to answers, which has room for it.
func (s *Service) question(node string, d token.Entries, shared bool, answers chan<- nodeAnswer) {
	if shared {
		s.peer(node).shared.add(d, func(proved token.Entries, err error) {
			held := make(rpc.Holdings)
			if err == nil {
				lacks := d.Beyond(proved)
				for group := range d.Groups() {
					held[group] = token.Holding{Lacks: lacks.Of(group)}
				}
			}
			answers <- nodeAnswer{node, held}
		})
		return
	}
	started := s.jobs.start(func(ctx context.Context) {
		held, _ := s.holdings(ctx, node, d)
		answers <- nodeAnswer{node, held}
	})
	if !started {
		answers <- nodeAnswer{node: node}
	}
}

// survey records how much of some entries the members of their groups hold.
type survey struct {
	groups  map[store.GroupID]*finding
	deleted token.Entries // the entries of groups that do not exist
	// shared lets concurrent surveys share their calls. Such a survey shows only whether any member holds an
	// entry, and neither which member does nor whether the entry is lost.
	shared bool
}

// finding is the part of a survey about one group. If the node does not know the keyspace and cannot ask
// the catalog's majority, it has no members.
type finding struct {
	seen       token.Entries // the entry that is looked for
	mode       store.Mode
	durability store.Durability
	members    []string

	answered []string      // members whose replica serves
	holders  []string      // those of them that hold all of seen
	held     token.Entries // the join of what they hold
	lacking  token.Entries // the part of seen that none of them holds
	lost     bool          // one of them knows that no replica will ever hold seen
}

func (f *finding) isHeld() bool { return len(f.holders) > 0 }

// isDecided reports whether further answers cannot change the finding.
func (f *finding) isDecided() bool { return f.isHeld() || f.lost }

// note adds the answer of a member.
func (f *finding) note(group store.GroupID, node string, h token.Holding) {
	current, err := token.EntriesOf(group, h.Current)
	lacks, invalid := token.EntriesOf(group, h.Lacks)
	if err != nil || invalid != nil {
		return
	}
	f.answered, f.held, f.lacking = append(f.answered, node), f.held.Join(current), f.lacking.Within(lacks)
	f.lost = f.lost || h.Lost
	if lacks.Empty() {
		f.holders = append(f.holders, node)
	}
}

// unreachable returns the members that have not answered.
func (f *finding) unreachable() []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(f.members)), func(node string) bool { return slices.Contains(f.answered, node) })
}

// isLost reports whether no replica will ever hold the entry. A member of a cp group may have it in its
// log and not in its state yet, and a member of an ap group may not have heard of a closure yet.
func (f *finding) isLost(group store.GroupID) bool {
	if f.lost || f.mode != store.AP || len(f.answered) < len(f.members) {
		return f.lost
	}
	lacking, _ := token.DecodeEntry(f.lacking.Of(group)) // it was encoded just now
	return len(lacking) > 0 && lacking[0].ID < token.ClosedSum
}

// where returns the entries of the groups for which keep returns true.
func (v *survey) where(keep func(*finding) bool) token.Entries {
	var all []token.Entries
	for _, f := range v.groups {
		if keep(f) {
			all = append(all, f.seen)
		}
	}
	return token.JoinAll(all)
}

// locate begins a survey with the members of each group. It asks the catalog's majority at most once,
// for no longer than wait.
func (s *Service) locate(ctx context.Context, seen token.Entries, wait time.Duration) *survey {
	v := &survey{groups: make(map[store.GroupID]*finding)}
	var deleted []token.Entries
	asked, current := false, false
	for group := range seen.Groups() {
		one := seen.Only(group)
		knew := s.deps.knows(group.Keyspace) // before the look at what there is now
		k, ok := s.cfg.Catalog.Topology().KeyspaceByID(group.Keyspace)
		if group.Keyspace == contract.CatalogKeyspace {
			k, ok = s.cfg.Topology.System(), true
		}
		if !ok && !knew && !asked {
			limited, cancel := context.WithTimeout(ctx, wait)
			asked, current = true, s.cfg.Catalog.Sync(limited)
			cancel()
			k, ok = s.cfg.Catalog.Topology().KeyspaceByID(group.Keyspace)
		}
		if ok && group.Shard >= k.Groups || !ok && (knew || current) {
			deleted = append(deleted, one)
			continue
		}
		v.groups[group] = &finding{
			seen: one, mode: k.Mode, durability: cmp.Or(k.Durability, store.Fsync), members: k.Members(group.Shard), lacking: one,
		}
	}
	v.deleted = token.JoinAll(deleted)
	return v
}

// ask completes a survey, first from this node's replicas. It returns when enough is true for all
// groups, or when all members have answered or had time to do so. Nodes in skip are asked, but
// not waited for.
func (s *Service) ask(ctx context.Context, v *survey, skip []string, enough func(*finding) bool) {
	wanted := s.askOwnReplicas(v, enough)
	answers, waiting := make(chan nodeAnswer, len(wanted)), 0
	for node, parts := range wanted {
		s.question(node, token.JoinAll(parts), v.shared, answers)
		if !slices.Contains(skip, node) {
			waiting++
		}
	}
	for waiting > 0 {
		select {
		case a := <-answers:
			done := true
			for group, f := range v.groups {
				if h, ok := a.held[group]; ok {
					f.note(group, a.node, h)
				}
				done = done && enough(f)
			}
			if done {
				return
			}
			if !slices.Contains(skip, a.node) {
				waiting--
			}
		case <-ctx.Done():
			return
		}
	}
}

// askOwnReplicas adds this node's replicas to a survey, and returns the questions for each other node.
func (s *Service) askOwnReplicas(v *survey, enough func(*finding) bool) map[string][]token.Entries {
	self, wanted := s.cfg.Node, make(map[string][]token.Entries)
	for group, f := range v.groups {
		if r, ok := s.cfg.Replicas.Find(group); ok && slices.Contains(f.members, self) {
			if h, serves := r.Holding(f.seen.Of(group)); serves {
				f.note(group, self, h)
			}
		}
		for _, node := range f.members {
			if node != self && !enough(f) {
				wanted[node] = append(wanted[node], f.seen)
			}
		}
	}
	return wanted
}

// silentNodes returns the nodes that have not answered the last question in time.
func (s *Service) silentNodes() (silent []string) {
	t := s.cfg.Catalog.Topology()
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, p := range s.peers {
		if _, member := t.ByName(node); member && p.silentSince.Load() != nil {
			silent = append(silent, node)
		}
	}
	return silent
}

// slowNodes returns the nodes that are down or silent.
func (s *Service) slowNodes() []string { return append(s.downNodes(), s.silentNodes()...) }
