package kvbench

import (
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
)

// Staleness counts the sampled reads of a run.
type Staleness struct {
	Sampled   int     `json:"sampled"` // without the undecided ones
	Stale     int     `json:"stale"`
	Undecided int     `json:"undecided"`
	Share     float64 `json:"share"`
}

// StaleReads returns the share of stale reads as the cell of a table.
func (r Run) StaleReads() string {
	switch s := r.Staleness; {
	case s == nil:
		return "-"
	case s.Sampled == 0:
		return "unknown"
	default:
		return fmt.Sprintf("%.2f%% of %d", 100*s.Share, s.Sampled)
	}
}

// samples collects the staleness samples of all connections, for one run at a time.
type samples struct {
	mu     sync.Mutex
	from   time.Time
	counts Staleness
}

// reset begins a run whose warm-up ends at from.
func (s *samples) reset(from time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.from, s.counts = from, Staleness{}
}

func (s *samples) add(e client.StalenessEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c := &s.counts; {
	case e.Began.Before(s.from):
	case e.Err != nil:
		c.Undecided++
	default:
		if c.Sampled++; e.Stale {
			c.Stale++
		}
		c.Share = float64(c.Stale) / float64(c.Sampled)
	}
}

// result returns the counts of the run, or nil if it has no samples.
func (s *samples) result() *Staleness {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == (Staleness{}) {
		return nil
	}
	return new(s.counts)
}
