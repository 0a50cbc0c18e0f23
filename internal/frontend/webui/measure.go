package webui

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/store"
)

// chart holds the measured latency and staleness of each level of a keyspace.
type chart struct {
	Keyspace string     `json:"keyspace"`
	Mode     string     `json:"mode"`
	Net      string     `json:"net"`   // link faults during the measurement
	Links    string     `json:"links"` // the same in plain sentences
	Seconds  float64    `json:"seconds"`
	Rows     []LevelRow `json:"rows"`
}

// LevelRow is one level of a chart. Times are in milliseconds.
type LevelRow struct {
	Level    string  `json:"level"`           // "put" for writes
	Bound    string  `json:"bound,omitempty"` // of the level bounded, such as 10s
	PACELC   string  `json:"pacelc,omitempty"`
	Answered int     `json:"answered"`
	Failed   int     `json:"failed"` // or with unknown outcome
	P50      float64 `json:"p50_ms"`
	P99      float64 `json:"p99_ms"`
	Stale    int     `json:"stale"` // reads that returned an old value
	OldP99   float64 `json:"old_p99_ms"`
	// LeaderP50 is the median for the clients at the leader of a cp group, or 0 if there were none.
	LeaderP50 float64 `json:"leader_p50_ms,omitempty"`
}

// warmUpTimeout is the timeout of the operations before a measurement. It leaves time for an election.
const warmUpTimeout = 4 * time.Second

// measurement measures the levels in rounds. In each round a client writes at one node. As soon as the
// write is acknowledged, the next node is read at every level, each in a session of its own. All levels
// thus meet a new write, and operations seldom wait in a queue behind others.
type measurement struct {
	load    load
	clients [][]*loadClient // by node and level

	mu       sync.Mutex
	atLeader map[string][]float64 // latencies by LevelRow.Level
}

// measure runs a measurement and publishes its chart. It takes longer than the duration of the load,
// because every node is read equally often.
func (p *Page) measure(ctx context.Context, l load) {
	nodes := p.cfg.Cluster.Nodes()
	p.warmUp(ctx, l, nodes)
	m := &measurement{load: l, clients: make([][]*loadClient, len(nodes)), atLeader: make(map[string][]float64)}
	for i, node := range nodes {
		for _, level := range l.levels {
			m.clients[i] = append(m.clients[i], p.newLoadClient(l, node, level, defaultTimeout))
		}
	}
	began, links := time.Now(), p.currentLinks(ctx)
	tick := time.NewTicker(loadPause)
	defer tick.Stop()
	for i := 0; i%len(nodes) != 0 || time.Since(began) < l.duration; i++ {
		m.round(ctx, m.clients[i%len(nodes)], m.clients[(i+1)%len(nodes)])
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
	if now := p.currentLinks(ctx); links == "" {
		links = now
	} else if now != "" && now != links {
		links = "The links changed during the measurement."
	}
	p.publishChart(m, chart{Keyspace: l.keyspace.Name, Mode: l.keyspace.Mode.String(), Links: links, Seconds: time.Since(began).Seconds()})
}

// warmUp writes and reads another key at every node. The nodes connect to each other meanwhile, and finish
// the election that a new delay on the links may cause.
func (p *Page) warmUp(ctx context.Context, l load, nodes []string) {
	clusterstate.Each(nodes, func(_ int, node string) {
		c := p.newLoadClient(l, node, "warm-up", warmUpTimeout)
		c.request.Key += "-warm-up"
		if c.put(ctx).Outcome == store.OK {
			c.get(ctx, "quorum")
		}
	})
}

// round writes with one of the writers, and then reads with each reader. The levels that a replica serves
// alone are read at the same instant. They may make the replica ask the leader for a proof of freshness, and
// a leader confirms only one batch of reads at a time. So the other levels follow a second write, one by one.
func (m *measurement) round(ctx context.Context, writers, readers []*loadClient) {
	writer := writers[len(writers)-1] // it was the last to read in the previous round
	m.note("put", writer, writer.put(ctx))
	var local sync.WaitGroup
	var later []func()
	for i, level := range m.load.levels {
		name, _, _ := strings.Cut(level, ":")
		read := func() { m.note(name, readers[i], readers[i].get(ctx, level)) }
		if name == store.Quorum.String() || name == store.Strong.String() {
			later = append(later, read)
		} else {
			local.Go(read)
		}
	}
	local.Wait()
	m.note("put", writer, writer.put(ctx))
	for _, read := range later {
		read()
	}
}

// note records the latency of an operation if its client is at the leader.
func (m *measurement) note(level string, c *loadClient, r opReply) {
	if r.Outcome != store.OK || r.Proof == nil || r.Proof.Role != "leader" || r.Proof.Node != c.request.At {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.atLeader[level] = append(m.atLeader[level], r.TookMS)
}

// publishChart completes the chart of a measurement that has ended, and publishes it.
func (p *Page) publishChart(m *measurement, c chart) {
	e, err := p.opLog.since(time.Time{}, func(at keyRef) bool { return at == keyRef{c.Keyspace, m.load.key} })
	if err != nil {
		p.log(logEntry{Kind: "note", Text: "The measurement failed: " + err.Error()})
		return
	}
	c.Rows = p.cfg.Judge.Levels(e.history, m.load.keyspace.Mode)
	for i, row := range c.Rows {
		for _, level := range m.load.levels {
			if bound, ok := strings.CutPrefix(level, row.Level+":"); ok {
				c.Rows[i].Bound = bound
			}
		}
		if took := slices.Sorted(slices.Values(m.atLeader[row.Level])); len(took) > 0 {
			c.Rows[i].LeaderP50 = took[(len(took)-1)/2]
		}
	}
	for _, f := range e.history.Faults {
		if f.Stop > e.history.Ops[0].Start && !strings.Contains(c.Net, f.Detail) {
			c.Net = strings.TrimPrefix(c.Net+"; "+f.Detail, "; ")
		}
	}
	p.charts[c.Keyspace] = c
	p.broker.setTopic("charts", p.charts)
}

// currentLinks asks the nodes for the link rules, and describes them. It returns "" if no node answers.
func (p *Page) currentLinks(ctx context.Context) string {
	nodes := p.cfg.Cluster.Nodes()
	_, faults := p.queryNodes(ctx, nodes)
	rules, known := p.rulesOf(nodes, faults)
	if !known {
		return ""
	}
	return describeLinks(rules, nodes)
}
