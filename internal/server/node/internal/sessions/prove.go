package sessions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// A group notes what its writes depend on in other groups, and its readers have to wait for that.
// So a dependency is noted only if a member of the other group holds it, or a node signs or vouches for it: a forged
// token costs only its holder a wait. Dependencies that all members of the other group hold are dropped.

// arrivalWait is how long a write waits for the replication of its ap dependencies before it asks other nodes.
const arrivalWait = 30 * time.Millisecond

// vouchDelay is how long the members of a group have to prove a dependency before all nodes are asked.
const vouchDelay = 10 * time.Millisecond

// The pause between two surveys for a proof doubles from the first of these to the second.
const minProofPause, maxProofPause = time.Millisecond, 128 * time.Millisecond

// tracker holds what this node knows of the progress of other groups.
type tracker struct {
	grown wake.Broadcast // there is new evidence

	mu      sync.Mutex
	proved  token.Entries   // a member held it, or a node signed or vouched for it, up to a period ago
	settled token.Entries   // every member holds it
	known   map[uint64]bool // IDs of keyspaces that this node has heard of since it started
}

// progress returns, for each group, the entry that some member is known to hold and the entry that all hold.
func (d *tracker) progress() (proved, settled token.Entries) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.proved, d.settled
}

// prove adds entries that are proved.
func (d *tracker) prove(held token.Entries) { d.addEvidence(held, token.Entries{}) }

// addEvidence adds entries that are proved, and entries that are settled.
func (d *tracker) addEvidence(proved, settled token.Entries) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if proved.Beyond(d.proved).Empty() && settled.Beyond(d.settled).Empty() {
		return
	}
	d.proved, d.settled = d.proved.Join(proved), d.settled.Join(settled)
	d.grown.All()
}

// unproved returns the part of deps that is neither proved nor settled.
func (d *tracker) unproved(deps token.Entries) token.Entries {
	proved, settled := d.progress()
	return deps.Beyond(proved).Beyond(settled)
}

// awaitProof waits until deps is proved, for at most limit. It returns the part that is not.
func (d *tracker) awaitProof(ctx context.Context, deps token.Entries, limit time.Duration) token.Entries {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		grown := d.grown.Next()
		if deps = d.unproved(deps); deps.Empty() {
			return deps
		}
		select {
		case <-grown:
		case <-timeout.C:
			return deps
		case <-ctx.Done():
			return deps
		}
	}
}

// NoteKeyspaces notes which keyspaces exist, so that one that is missing later is known to be deleted.
func (s *Service) NoteKeyspaces(t shard.Topology) {
	d := s.deps
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, k := range t.Keyspaces {
		d.known[k.ID] = true
		for _, id := range k.FormerIDs { // sessions outlive migrations
			d.known[id] = true
		}
	}
}

func (d *tracker) knows(keyspace uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.known[keyspace]
}

// discardProofs discards all proofs, because a group may have been deleted or restored.
func (d *tracker) discardProofs() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.proved = token.Entries{}
}

// addSettled adds what all members of existing groups hold. It drops long entries first, which are mostly closed actors.
func (d *tracker) addSettled(more token.Entries, there func(store.GroupID) bool) token.Entries {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.settled = d.settled.Beyond(d.settled.LongerThan(longEntry)).Join(more).Select(there)
	return d.settled
}

// Prove returns the part of seen that the group has to note: the entries that are proved and not settled. The group's
// own dependencies were proved when it noted them. A mark is proved by a catalog that has reached it.
func (s *Service) Prove(ctx context.Context, group store.GroupID, seen token.Deps, session token.Token) (noted token.Deps, err error) {
	if !seen.Mark.Empty() {
		floor, err := s.awaitMark(ctx, seen.Mark)
		if err != nil {
			return noted, err
		}
		for keyspace := range seen.Receipts {
			if _, err := s.Floor(ctx, seen, store.GroupID{Keyspace: keyspace}); err != nil {
				return noted, err
			}
		}
		if floor.Needs(seen.Mark) {
			noted.Mark = seen.Mark
		}
	}
	unproved := s.deps.unproved(seen.Entries)
	if r, ok := s.cfg.Replicas.Find(group); ok {
		unproved = unproved.Beyond(r.Deps().Entries)
	}
	gone, err := s.awaitEvidence(ctx, unproved, &session)
	if err != nil {
		return token.Deps{}, err
	}
	proved, settled := s.deps.progress()
	noted.Entries = seen.Entries.Beyond(gone).Beyond(settled).WithoutRestored(proved)
	return noted, nil
}

// proveLocally proves the components of d that this node holds, that are signed, or that it has recorded, and returns
// the rest. It ignores the signature of an entry that is known to be undone. It also proves the current state of its
// replicas of these groups, which shows whether a group was restored, and which the next writes depend on.
func (s *Service) proveLocally(d token.Entries, session *token.Token) token.Entries {
	var held, undone []token.Entries
	for group, entry := range d.All() {
		r, ok := s.cfg.Replicas.Find(group)
		if !ok {
			continue
		}
		if h, serves := r.Holding(entry); serves {
			lacks, _ := token.EntriesOf(group, h.Lacks) // both were encoded by this node
			current, _ := token.EntriesOf(group, h.Current)
			held = append(held, current, d.Only(group).Beyond(lacks))
			if h.Lost {
				undone = append(undone, lacks)
			}
		} else if r.Holds(entry) {
			held = append(held, d.Only(group))
		}
	}
	proved := token.JoinAll(held)
	proved = proved.Join(s.signed(d.Beyond(proved).Beyond(token.JoinAll(undone)), session))
	if d = d.Beyond(proved); !d.Empty() {
		proved = proved.Join(s.Vouch(slices.Collect(d.Groups())).Recorded.Entries)
	}
	s.deps.prove(proved)
	return s.deps.unproved(d)
}

// awaitArrival waits briefly until this node's ap replicas hold their entries in d, and returns the rest of d. Such
// writes left their node together with the session, so they arrive sooner than a response from another region would.
// Among near nodes it does not wait, because replication is batched and a question is faster.
func (s *Service) awaitArrival(ctx context.Context, d token.Entries) token.Entries {
	distant := func(n shard.Node) bool { return s.cfg.Distant(n.Name) }
	if !slices.ContainsFunc(s.cfg.Catalog.Topology().Nodes, distant) {
		return d
	}
	ctx, cancel := context.WithTimeout(ctx, arrivalWait)
	defer cancel()
	return d.Select(func(group store.GroupID) bool {
		r, _ := s.cfg.Replicas.Find(group)
		_, ap := r.(replicas.AP)
		return !ap || r.Await(ctx, d.Of(group)) != nil
	})
}

// awaitEvidence repeats a survey until members hold everything in unproved, or nodes vouch for it. It returns the
// entries that need no proof, because their groups were deleted or restored.
func (s *Service) awaitEvidence(ctx context.Context, unproved token.Entries, session *token.Token) (gone token.Entries, err error) {
	if unproved.Empty() {
		return gone, nil
	}
	gone = unproved.Select(s.isDeleted)
	unproved = unproved.Beyond(gone)
	var last *survey
	for pause := minProofPause; ; pause = min(2*pause, maxProofPause) {
		if unproved = s.proveLocally(unproved, session); last == nil && !unproved.Empty() {
			unproved = s.awaitArrival(ctx, unproved)
		}
		if unproved.Empty() {
			return gone, nil
		}
		v := s.seekEvidence(ctx, unproved, last == nil)
		if last == nil || ctx.Err() == nil { // an interrupted survey does not show which nodes are silent
			last = v
		}
		for group, f := range v.groups {
			// An actor in memory that no member knows is never closed, so only the answers of all members show its loss.
			forgotten := f.durability == store.Memory && pause == maxProofPause && f.isLost(group)
			if f.mode == store.AP && f.lost || forgotten {
				return gone, s.lost(group)
			}
		}
		gone = gone.Join(v.deleted).Join(v.where(func(f *finding) bool { return f.lost }))
		if !v.shared { // an answer may cover an entry without naming its actors, which were closed
			s.deps.prove(v.where((*finding).isHeld))
		}
		if unproved = s.deps.unproved(unproved.Beyond(gone)); unproved.Empty() {
			return gone, nil
		}
		s.askPeersToVouch(unproved)
		if unproved = s.deps.awaitProof(ctx, unproved, pause); ctx.Err() == nil {
			continue
		}
		for group := range unproved.Groups() {
			return gone, s.unreachable(group, last.groups[group].unreachable(), context.Cause(ctx))
		}
	}
}

// seekEvidence returns a survey of unproved. If that is slow, it also asks all nodes to vouch, and interrupts the
// survey once they have. So a write does not wait for members beyond a partition.
func (s *Service) seekEvidence(ctx context.Context, unproved token.Entries, shared bool) *survey {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	slow := time.AfterFunc(vouchDelay, func() {
		s.askPeersToVouch(unproved)
		if s.deps.awaitProof(ctx, unproved, settleWait).Empty() {
			interrupt()
		}
	})
	defer slow.Stop()
	v := s.locate(ctx, unproved, settleWait)
	v.shared = shared
	s.ask(ctx, v, s.silentNodes(), (*finding).isDecided)
	return v
}

// lost returns the error for writes of a session that no member of the group will ever have.
func (s *Service) lost(group store.GroupID) error {
	return &store.Error{
		Code: store.WritesLost,
		Msg:  fmt.Sprintf("writes that the session has seen are lost: no member has them (%s)", s.describe(group)),
		Try:  "a new session",
	}
}

// unreachable returns the error for writes of a session that no reachable member of the group has. silent
// are the members that have not answered.
func (s *Service) unreachable(group store.GroupID, silent []string, cause error) error {
	e := hint.SessionElsewhere.On(&store.Error{Code: store.SessionUnreachable})
	if len(silent) == 0 {
		e.Msg, e.Cause = fmt.Sprintf("no reachable node has the writes that this session has seen (%s)", s.describe(group)), cause
	} else {
		e.Msg = fmt.Sprintf("it depends on earlier writes of the session %s, and %s may have them but does not respond", s.describe(group), strings.Join(silent, " or "))
	}
	return e
}

// describe names the keyspace of a group for a message.
func (s *Service) describe(group store.GroupID) string {
	if k, ok := s.cfg.Catalog.Topology().KeyspaceByID(group.Keyspace); ok {
		return "in keyspace " + k.Name
	}
	return "group " + group.String()
}
