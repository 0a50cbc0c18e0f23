package sessions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// A group notes what its writes depend on in other groups, and its readers have to wait for that.
// So a dependency is noted only if a member of the other group holds it: a made-up token costs only
// its holder a wait. Dependencies that all members of the other group hold are dropped.

// tracker holds what this node knows of the progress of other groups.
type tracker struct {
	mu      sync.Mutex
	proved  token.Deps // some member holds it, or held it up to a period ago
	settled token.Deps // every member does

	proof   chan struct{} // closed when more is proved; nil if nobody waits for that
	crowded chan struct{} // there is a group that has noted much

	known map[uint64]bool // ids of keyspaces that this node has heard of since it started
}

func newTracker() *tracker {
	return &tracker{crowded: make(chan struct{}, 1), known: make(map[uint64]bool)}
}

// progress returns, for each group, the entry that some member is known to hold and the entry that all hold.
func (d *tracker) progress() (proved, settled token.Deps) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.proved, d.settled
}

func (d *tracker) hurry() {
	select {
	case d.crowded <- struct{}{}:
	default:
	}
}

// prove notes that members hold these writes.
func (d *tracker) prove(held token.Deps) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.proved = d.proved.Join(held)
	if d.proof != nil {
		close(d.proof)
		d.proof = nil
	}
}

// nextProof returns nil if all of seen is proved, and otherwise a channel that is closed when more is.
func (d *tracker) nextProof(seen token.Deps) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if seen.Beyond(d.proved).Empty() {
		return nil
	}
	if d.proof == nil {
		d.proof = make(chan struct{})
	}
	return d.proof
}

// NoteKeyspaces notes which keyspaces exist, so that one that is missing later is known to be deleted.
func (s *Service) NoteKeyspaces(t shard.Topology) {
	d := s.deps
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, k := range t.Keyspaces {
		d.known[k.ID] = true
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
	d.proved = token.Deps{}
}

// addSettled adds what all members of existing groups hold.
func (d *tracker) addSettled(more token.Deps, there func(store.GroupID) bool) token.Deps {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.settled = d.settled.Join(more).Select(there)
	return d.settled
}

// errLost reports that no member of a group will ever hold what was seen of it.
var errLost = errors.New("node: what was seen of the group is gone with it, or with a restore")

// Prove returns the part of seen that the group has to note: what not all members hold yet, and at
// least one does. What the group has noted before was proved then. A mark is proved by this node's
// catalog.
func (s *Service) Prove(ctx context.Context, group store.GroupID, seen token.Deps) (token.Deps, error) {
	mark := seen.Mark()
	if !mark.Empty() {
		floor, err := s.awaitMark(ctx, mark)
		if err != nil {
			return token.Deps{}, err
		}
		if seen = seen.Without(store.CatalogGroup); !floor.Needs(mark) {
			mark = token.Deps{}
		}
	}
	proved, settled := s.deps.progress()
	open := seen.Beyond(settled)
	unproved := open.Beyond(proved)
	if r, ok := s.cfg.Replicas.Find(group); ok {
		noted := r.Deps()
		if noted.Crowded() {
			s.deps.hurry()
		}
		unproved = unproved.Beyond(noted)
	}
	for other, entry := range unproved.All() {
		if r, ok := s.cfg.Replicas.Find(other); ok && r.Holds(entry) {
			unproved = unproved.Without(other)
		}
	}
	if !unproved.Empty() {
		lost, err := s.proveElsewhere(ctx, unproved)
		if err != nil {
			return token.Deps{}, err
		}
		for _, other := range lost {
			open = open.Without(other)
		}
		proved, _ = s.deps.progress()
	}
	return open.WithoutRestored(proved).Join(mark), nil
}

// answerPatience is how long a proof waits for the answers of other nodes before it reads from each
// group.
const answerPatience = 100 * time.Millisecond

// awaitProof reports whether all of seen was proved before the nodes have answered, except for those that
// were silent last time. The answer to the question of an earlier request often suffices.
func (s *Service) awaitProof(ctx context.Context, seen token.Deps, asked *questions) bool {
	patience := time.NewTimer(answerPatience)
	defer patience.Stop()
	responsive := func(node string) bool { return !s.peer(node).silent.Load() }
	for {
		next := s.deps.nextProof(seen)
		if next == nil || !slices.ContainsFunc(asked.pending, responsive) {
			return next == nil
		}
		select {
		case <-next:
		case a := <-asked.answers:
			asked.note(a)
		case <-patience.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// proveElsewhere returns once members on other nodes hold everything in unproved, except for the groups
// that it returns, which were deleted or restored.
func (s *Service) proveElsewhere(ctx context.Context, unproved token.Deps) (lost []store.GroupID, err error) {
	asked := s.askProgress(unproved)
	if s.awaitProof(ctx, unproved, asked) {
		return nil, nil
	}
	isProved := func(d token.Deps) bool { return s.deps.nextProof(d) == nil }
	for group, entry := range unproved.All() {
		one, err := token.DepsOf(group, entry)
		if err == nil && !isProved(one) {
			err = s.askFor(ctx, group, entry)
		}
		switch {
		case errors.Is(err, errLost):
			lost = append(lost, group)
		case errors.Is(err, store.WritesLost):
			return nil, err
		case err == nil:
			s.deps.prove(one)
		case !isProved(one): // a late answer may have proved it
			return nil, s.unreachable(group, asked.silent(), err)
		}
	}
	return lost, nil
}

// unreachable returns the error for writes of a session that no reachable member of the group has. silent
// are the nodes that have not answered.
func (s *Service) unreachable(group store.GroupID, silent []string, cause error) error {
	k, ok := s.cfg.Catalog.Topology().KeyspaceByID(group.Keyspace)
	where := "group " + group.String()
	if ok {
		where = fmt.Sprintf("keyspace %s, group %v", k.Name, group)
	}
	silent = slices.DeleteFunc(silent, func(node string) bool { return !slices.Contains(k.Members(group.Shard), node) })
	e := &store.Error{Code: store.SessionUnreachable, Try: "a node on the side where the session was before, or a longer --timeout"}
	if len(silent) == 0 {
		e.Msg, e.Cause = fmt.Sprintf("no reachable node has the writes that this session has seen (%s)", where), cause
	} else {
		e.Msg = fmt.Sprintf("%s may have writes of this session that no reachable node has (%s)", strings.Join(silent, " or "), where)
	}
	return e
}

// keyspace returns the keyspace of a group, or errLost if it was deleted. IDs are never used again,
// so a keyspace that this node knew and that is gone was deleted. For an unknown one the catalog's
// majority is asked.
func (s *Service) keyspace(ctx context.Context, group store.GroupID) (shard.Keyspace, error) {
	for asked := false; ; asked = true {
		knew := s.deps.knows(group.Keyspace) // before the look at what there is now
		t := s.cfg.Catalog.Topology()
		k, ok := t.KeyspaceByID(group.Keyspace)
		switch {
		case ok && group.Shard < k.Groups:
			return k, nil
		case ok, asked, knew:
			return k, errLost
		case !s.cfg.Catalog.Sync(ctx):
			return k, &store.Error{Code: store.Unavailable, Msg: "this node does not know the keyspace, and cannot ask the catalog's majority"}
		}
	}
}

// noKey sorts before every key.
const noKey = "\x00"

// askFor returns once a member of the group holds what the entry names. It makes a causal read.
func (s *Service) askFor(ctx context.Context, group store.GroupID, entry store.Entry) error {
	k, err := s.keyspace(ctx, group)
	if err != nil {
		return err
	}
	seen := token.Token{Cluster: s.cfg.Cluster, Epoch: s.cfg.Topology.Get().Epoch}
	if err := seen.Read(group, entry); err != nil {
		return err
	}
	session, err := s.cfg.Client.ResumeSession(seen.String())
	if err != nil {
		return err
	}
	nothing := store.Query{Key: noKey, To: noKey + noKey, Limit: 1, KeysOnly: true, Level: store.Causal}
	// The node asks for itself: the writer may have no right to read that group.
	page, err := s.cfg.Client.Keyspace(k.Name).Read(protocol.WithoutUser(ctx), nothing, client.In(session), client.InGroup(group.Shard))
	switch {
	case errors.Is(err, store.TokenMismatch), errors.Is(err, store.NoSuchKeyspace):
		return errLost
	case err == nil && page.Proof.Group != group:
		return errLost // another keyspace has the name now
	}
	return err
}
