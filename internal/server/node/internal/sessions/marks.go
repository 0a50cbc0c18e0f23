package sessions

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// A node cannot serve a mark without the floor that it stands for. If a write with a mark overtook the catalog just
// before a partition, every session that inherits the mark would be rejected. So a node issues a mark only when it is
// stable: all nodes that keep up with the catalog have reached it. Any other node fetches the floor from a peer.

// stableWait is how long a node that responds has to reach a new mark.
const stableWait = time.Second

// floors holds the versions of the floor that a node uses besides that of its own catalog.
type floors struct {
	stable     atomic.Pointer[catalog.Floor] // the newest one with a stable mark
	stabilized wake.Broadcast                // stable has changed
	wanted     chan struct{}                 // tells stabilize that a spill waits for a newer one
	fetched    atomic.Pointer[catalog.Floor] // from a peer; nil if none was needed
	fetches    batcher[token.Entries]
}

// stabilize keeps the stable floor up to date until ctx ends.
func (s *Service) stabilize(ctx context.Context) error {
	for {
		last := s.floors.stable.Load()
		floor, ok := s.cfg.Catalog.AwaitFloor(ctx, func(f *catalog.Floor) bool { return f != last })
		if ok && !last.Mark().Covers(floor.Mark()) && s.awaitDemand(ctx) {
			floor = s.cfg.Catalog.Floor()
			s.awaitPeers(ctx, floor.Mark(), last.Mark())
			s.awaitSilence(ctx)
		}
		if ctx.Err() != nil {
			return nil
		}
		s.floors.stable.Store(floor)
		s.floors.stabilized.All()
	}
}

// awaitDemand reports whether to ask the other nodes about a new mark. A large cluster does so only for a waiting
// spill. Otherwise awaitDemand returns false after stableWait, which is as long as awaitPeers would wait.
func (s *Service) awaitDemand(ctx context.Context) bool {
	if !s.isLarge() {
		return true
	}
	select {
	case <-s.floors.wanted:
		return true
	case <-time.After(stableWait):
	case <-ctx.Done():
	}
	return false
}

// awaitPeers waits until the catalogs of the other nodes have reached mark. It does not wait for nodes that are down
// or silent, or that have not even reached the previous mark.
func (s *Service) awaitPeers(ctx context.Context, mark, previous token.Mark) {
	ctx, cancel := context.WithTimeout(ctx, stableWait)
	defer cancel()
	began, nodes, slow := time.Now(), s.otherNodes(), s.slowNodes()
	answers := make(chan nodeAnswer, len(nodes))
	awaited := make(map[string]bool)
	for _, node := range nodes {
		if s.question(node, mark.Entries(), false, answers); !slices.Contains(slow, node) {
			awaited[node] = true
		}
	}
	for len(awaited) > 0 {
		select {
		case a := <-answers:
			h := a.held[contract.CatalogGroup]
			current, _ := token.DepsOf(contract.CatalogGroup, h.Current) // empty if the node has not responded
			if !awaited[a.node] || len(h.Lacks) == 0 || !current.Mark.Covers(previous) {
				delete(awaited, a.node)
			} else { // the pauses for different nodes must not add up
				time.AfterFunc(max(minProofPause, time.Since(began)/16), func() { s.question(a.node, mark.Entries(), false, answers) })
			}
		case <-ctx.Done():
			return
		}
	}
}

// awaitSilence waits until each silent node has been silent for stableWait. Such a node may still receive, but by then
// ap replicas have stopped sending it writes, so it gets no mark that it cannot serve.
func (s *Service) awaitSilence(ctx context.Context) {
	for _, node := range s.silentNodes() {
		if since := s.peer(node).silentSince.Load(); since != nil {
			_ = sleep.For(ctx, stableWait-time.Since(*since)) // the caller checks ctx
		}
	}
}

// awaitStable waits until a mark is stable.
func (s *Service) awaitStable(ctx context.Context, mark token.Mark) error {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	for {
		changed := s.floors.stabilized.Next()
		if s.floors.stable.Load().Reached(mark) {
			return nil
		}
		select {
		case <-changed:
		case s.floors.wanted <- struct{}{}:
		case <-ctx.Done():
			return contract.Expired(ctx, "the catalog's followers")
		}
	}
}

// CheckMark returns TokenMismatch for a mark from before a recovery, which may have lost the records that it stands for.
func (s *Service) CheckMark(mark token.Mark) error {
	if mark.Empty() || mark.Epoch >= s.cfg.Catalog.Floor().Position().Epoch {
		return nil
	}
	return &store.Error{Code: store.TokenMismatch, Msg: "the session is from before a recovery of the cluster", Try: "a new session"}
}

// awaitMark returns a floor that has reached the mark, from this node's catalog or from that of a peer.
func (s *Service) awaitMark(ctx context.Context, mark token.Mark) (*catalog.Floor, error) {
	for pause := minProofPause; ; pause = min(2*pause, maxProofPause) {
		floor := s.newestFloor()
		if floor.Reached(mark) {
			return floor, nil
		}
		if ctx.Err() != nil {
			return nil, &store.Error{
				Code: store.SessionUnreachable, Cause: context.Cause(ctx),
				Msg: fmt.Sprintf("the session has seen revision %d of the catalog, and this node has revision %d", mark.Revision, floor.Revision()),
				Try: "a node that reaches a majority of the cluster",
			}
		}
		if pause > minProofPause { // the node's own catalog may be about to apply it
			s.floors.fetches.add(token.Entries{}, func(token.Entries, error) {})
		}
		limited, cancel := context.WithTimeout(ctx, pause)
		s.cfg.Catalog.AwaitFloor(limited, func(f *catalog.Floor) bool { return f.Reached(mark) })
		cancel()
	}
}

// newestFloor returns the floor of this node's catalog, or the fetched one if that is newer.
func (s *Service) newestFloor() *catalog.Floor {
	own := s.cfg.Catalog.Floor()
	if fetched := s.floors.fetched.Load(); fetched != nil && !own.Reached(fetched.Position()) {
		return fetched
	}
	return own
}

// fetchFloor reads the floor of a peer whose catalog is ahead, if there is one. It does not look for the marks of
// the waiting requests, because a forged one would hide the others.
func (s *Service) fetchFloor(ctx context.Context, _ token.Entries) (none token.Entries, err error) {
	ctx, cancel := context.WithTimeout(ctx, floorWait)
	defer cancel()
	next := s.newestFloor().Position()
	next.Revision++
	v := s.locate(ctx, next.Entries(), locateWait)
	s.ask(ctx, v, s.slowNodes(), (*finding).isHeld)
	f := v.groups[contract.CatalogGroup]
	if f == nil || !f.isHeld() || f.holders[0] == s.cfg.Node {
		return none, nil
	}
	kv, err := s.cfg.Pool.KV(f.holders[0])
	if err != nil {
		return none, err
	}
	floor, err := catalog.ReadFloor(ctx, func(ctx context.Context, q store.Query) (store.Page, error) {
		request := protocol.ToQuery(q)
		request.KeyspaceId = contract.CatalogKeyspace
		response, err := kv.Read(ctx, request)
		if err != nil {
			return store.Page{}, protocol.FromStatus(err)
		}
		if refused := protocol.FromError(response.GetError()); refused != nil {
			return store.Page{}, refused
		}
		return protocol.FromPage(response)
	})
	if err == nil {
		s.floors.fetched.Store(floor)
	}
	return none, err
}
