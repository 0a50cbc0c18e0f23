package webui

import (
	"slices"
	"sync"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/store"
)

// chart is the result of a measurement. web/src/api.ts has the same types for the page.
type chart struct {
	Keyspace string      `json:"keyspace"`
	Mode     string      `json:"mode"`
	Links    string      `json:"links"` // link faults during the measurement, in plain sentences
	Levels   []*levelRow `json:"levels"`
	Writes   []*writeRow `json:"writes"`
}

// sessionKind says what a session knows of a write. It decides which anomaly it is to miss that write.
type sessionKind string

const (
	ofWriter   sessionKind = "writer"   // it has made the write
	ofWitness  sessionKind = "witness"  // it has read the write
	ofStranger sessionKind = "stranger" // it knows nothing of the write
)

// violatedByMiss has the claim that is violated if a session misses the write.
var violatedByMiss = map[sessionKind]guarantee.Claim{
	ofWriter: guarantee.ReadYourWrites, ofWitness: guarantee.MonotonicReads, ofStranger: guarantee.FreshReads,
}

// levelRow has the reads of one level.
type levelRow struct {
	Level  string `json:"level"`
	Bound  string `json:"bound,omitempty"` // of the level bounded, such as 10s
	PACELC string `json:"pacelc"`
	// Queues is set if a leader must confirm the reads. It confirms one batch at a time, so the reads of a
	// round wait for each other. The times of such a level are those of other reads, which ran alone.
	Queues bool                    `json:"queues,omitempty"`
	Reads  map[sessionKind]*series `json:"reads"`

	request string     // the level with its bound, as a read names it
	mu      sync.Mutex // for Reads during a round
}

// writeRow has the writes with one w.
type writeRow struct {
	W string `json:"w,omitempty"` // "" for the default of the keyspace
	series

	levels []*levelRow // that are read after these writes
}

// series has the results of equal operations. Times are in milliseconds.
type series struct {
	Answered  int              `json:"answered"`
	Failed    int              `json:"failed"`              // or with unknown outcome
	Missed    int              `json:"missed"`              // answered reads that did not show the write
	Prevented bool             `json:"prevented,omitempty"` // the level promises that Missed is 0
	Status    guarantee.Status `json:"status,omitempty"`    // of reads
	guarantee.Latency
	// LeaderP50 is the median for the clients at the leader of a cp group, or 0 if there were none.
	LeaderP50 float64 `json:"leader_p50_ms,omitempty"`

	took, tookAtLeader []float64
}

// newChart returns a chart without results. The levels must be valid.
func newChart(k shard.Keyspace, levels []string) chart {
	c := chart{Keyspace: k.Name, Mode: k.Mode.String()}
	plain, majority := &writeRow{}, &writeRow{W: store.WMajority.String()}
	for _, name := range levels {
		level, bound, _ := store.ParseLevelBound(name)
		setting := guarantee.Setting{Mode: k.Mode, Level: level, Bound: bound}.WithDefaults()
		level = setting.Level
		row := &levelRow{Level: level.String(), PACELC: level.PACELC(k.Mode), request: name}
		row.Queues = k.Mode == store.CP && (level == store.Quorum || level == store.Strong)
		row.Reads = make(map[sessionKind]*series)
		for kind, claim := range violatedByMiss {
			row.Reads[kind] = &series{Prevented: setting.Guarantees(claim)}
		}
		if level == store.Bounded {
			row.Bound = bound.String()
		}
		c.Levels = append(c.Levels, row)
		if setting.W == store.WMajority {
			majority.levels = append(majority.levels, row)
		} else {
			plain.levels = append(plain.levels, row)
		}
	}
	c.Writes = slices.DeleteFunc([]*writeRow{plain, majority}, func(w *writeRow) bool { return len(w.levels) == 0 })
	return c
}

// addRead records a read. It may be called concurrently.
func (row *levelRow) addRead(kind sessionKind, node string, r opReply) {
	row.mu.Lock()
	defer row.mu.Unlock()
	s := row.Reads[kind]
	s.count(r)
	if r.Outcome == store.OK && len(r.Values) == 0 {
		s.Missed++
	}
	if !row.Queues {
		s.addTime(node, r)
	}
}

func (s *series) count(r opReply) {
	if r.Outcome == store.OK {
		s.Answered++
	} else {
		s.Failed++
	}
}

// addTime records the time of an operation that a client has sent to a node, if it has succeeded.
func (s *series) addTime(node string, r opReply) {
	if r.Outcome != store.OK {
		return
	}
	s.took = append(s.took, r.TookMS)
	if r.Proof != nil && r.Proof.Role == "leader" && r.Proof.Node == node {
		s.tookAtLeader = append(s.tookAtLeader, r.TookMS)
	}
}

// summarize computes the times of all series.
func (c *chart) summarize() {
	for _, row := range c.Levels {
		for _, s := range row.Reads {
			s.summarize()
			s.Status = guarantee.StatusOf(s.Prevented, s.Answered > 0, s.Missed > 0)
		}
	}
	for _, w := range c.Writes {
		w.summarize()
	}
}

func (s *series) summarize() {
	s.Latency, s.LeaderP50 = guarantee.LatencyOf(s.took), guarantee.LatencyOf(s.tookAtLeader).P50
}
