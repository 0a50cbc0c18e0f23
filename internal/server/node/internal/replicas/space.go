package replicas

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A replica that joins its group is stopped before its copy takes the engine's reserve. It keeps its data
// until the catalog has called the move off, because the group may count on it already. Meanwhile it is
// opened again like any replica that has failed, so it continues if space is freed.

var errNoSpace = errors.New("the disk has too little space for a copy of the group")

const (
	// After a copy was stopped, the node offers less room for withholdTime: withholdFactor times the bytes
	// that the copy has written. Otherwise the same estimate would begin the same move again at once.
	withholdFactor = 3
	withholdTime   = time.Hour
)

// space decides how much of the node's disk is left for copies.
type space struct {
	engine *engine.Engine

	mu            sync.Mutex
	ballast       bool // the engine keeps its ballast
	withheld      uint64
	withheldUntil time.Time
}

// disk returns the disk of the engine, and whether it can be measured.
func (s *space) disk() (engine.Disk, bool) {
	disk := s.engine.DiskSpace()
	return disk, disk.Total > 0 && !mutant.IgnoreFreeSpace
}

// spare returns the free space beyond the reserve and the ballast.
func (s *space) spare() uint64 {
	free, needed := s.engine.DiskSpace().Free, s.engine.Reserve()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ballast {
		needed += s.engine.BallastSize()
	}
	return free - min(free, needed)
}

// room returns how much of the spare space the node offers for copies.
func (s *space) room() uint64 {
	spare := s.spare()
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.withheldUntil) {
		return spare
	}
	return spare - min(spare, s.withheld)
}

// withhold lowers the room after a copy that has written so many bytes was stopped. It withholds no more
// than was spare when the copy began, so that space which an operator frees is offered.
func (s *space) withhold(written, spare uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.withheldUntil) {
		s.withheld = 0
	}
	s.withheld = max(s.withheld, min(s.withheld+withholdFactor*written, spare))
	s.withheldUntil = time.Now().Add(withholdTime)
}

// keepBallast makes the engine keep its ballast or drop it. It keeps none that would take its reserve. It
// must not be called concurrently.
func (s *space) keepBallast(keep bool) error {
	s.mu.Lock()
	kept := s.ballast
	s.mu.Unlock()
	switch {
	case keep == kept:
		return nil
	case keep:
		if disk, known := s.disk(); !known || disk.Free < s.engine.Reserve()+s.engine.BallastSize() {
			return nil
		}
		if err := s.engine.KeepBallast(); err != nil {
			return err
		}
	default:
		s.engine.DropBallast()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ballast = keep
	return nil
}

// copyPhase says whether a replica is an unfinished copy.
type copyPhase uint8

const (
	complete  copyPhase = iota
	copying             // it is joining its group
	calledOff           // it was joining, and its group is removing it
)

func phaseOf(m shard.Move, node string) copyPhase {
	switch {
	case !slices.Contains(m.Joining, node):
		return complete
	case slices.Contains(m.Leaving, node):
		return calledOff
	}
	return copying
}

// copyGuard limits the writes of one replica while it is an unfinished copy.
type copyGuard struct {
	space *space
	spare uint64 // when the replica was placed on the node, or the node has started

	mu      sync.Mutex
	phase   copyPhase
	written uint64 // bytes, while it was a copy
	stopped bool   // it was stopped at least once
	refuses bool   // the replica that is open now was stopped
}

// admit reports whether the replica may write so many bytes. After a refusal it refuses all until reset.
func (g *copyGuard) admit(bytes int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refuses || g.phase == complete {
		return !g.refuses
	}
	disk, known := g.space.disk()
	if !known {
		return true
	}
	reserve := g.space.engine.Reserve()
	if g.phase == calledOff {
		reserve /= 2 // the replica may have got a vote, and its group may need that to remove it
	}
	if disk.Free >= reserve+2*uint64(bytes) { // a batch is written to the log and to a table
		g.written += uint64(bytes)
		return true
	}
	if !g.stopped {
		g.space.withhold(g.written+uint64(bytes), g.spare)
	}
	g.stopped, g.refuses = true, true
	return false
}

// reset lets the next replica write again, and reports whether the last one was stopped.
func (g *copyGuard) reset() (refused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	refused, g.refuses = g.refuses, false
	return refused
}

func (g *copyGuard) setPhase(phase copyPhase) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.phase = phase
}

func (g *copyGuard) isComplete() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.phase == complete
}

// lacksSpace reports whether the replica was stopped, and is still to join its group.
func (g *copyGuard) lacksSpace() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stopped && g.phase == copying
}

// guardCopies tells the replicas whether they are unfinished copies. While the node has any, it keeps the
// ballast, so that it can start again and delete them if something else fills the disk.
func (h *Host) guardCopies(placed map[store.GroupID]shard.Keyspace) {
	unfinished := false
	for id, k := range placed {
		phase := phaseOf(k.Move(id.Shard), h.cfg.Node)
		unfinished = unfinished || phase != complete
		if g := h.get(id); g != nil {
			g.guard.setPhase(phase)
		}
	}
	if err := h.space.keepBallast(unfinished); err != nil {
		h.cfg.Logger.Debug("no space is set aside for the next start", "node", h.cfg.Node, "error", err)
	}
}

// runGuarded is like runOnce, but ends the replica with errNoSpace when its guard refuses a write.
func (h *Host) runGuarded(ctx context.Context, g *group) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	lift := h.cfg.Engine.LimitWrites(g.id, func(bytes int) error {
		if g.guard.admit(bytes) {
			return nil
		}
		stop()
		return errNoSpace
	})
	defer lift()
	err := h.runOnce(ctx, g)
	if g.guard.reset() && !errors.Is(err, errNoSpace) {
		return errors.Join(errNoSpace, err)
	}
	return err
}

// DiskSpace returns the space on the node's disk, or nil if it cannot be measured.
func (h *Host) DiskSpace() *kvpb.DiskSpace {
	disk, known := h.space.disk()
	if !known {
		return nil
	}
	report := &kvpb.DiskSpace{Size: disk.Total, Free: disk.Free, Reserve: h.cfg.Engine.Reserve(), Room: h.space.room()}
	for id, g := range h.list() {
		if g.guard.lacksSpace() {
			report.StoppedCopies = append(report.StoppedCopies, id.String())
		}
	}
	slices.SortFunc(report.StoppedCopies, CompareNames)
	return report
}

// Sizes estimates the bytes that each replica takes on disk, except that of the catalog.
func (h *Host) Sizes() map[string]uint64 {
	sizes := make(map[string]uint64)
	for _, id := range h.IDs() {
		sizes[id.String()] = h.cfg.Engine.GroupSize(id)
	}
	return sizes
}
