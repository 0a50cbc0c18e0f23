package webui

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	measuredRounds  = 20 // of a measurement, unless its time is over first
	readersPerRound = 2  // nodes; more reads at once would wait for the processor
	timedAlone      = 15 // reads of each level that queues
	// warmUpTimeout is the timeout of the operations before a measurement. It leaves time for an election.
	warmUpTimeout = 4 * time.Second
)

// measurement measures the levels in rounds. In each round a client writes a new key at one node. As soon
// as the write is acknowledged, the next nodes are read at every level, in every kind of session. A read
// that does not find the key has missed the write.
type measurement struct {
	page    *Page
	load    load
	nodes   []string
	clients atomic.Int64 // number of the last client
}

// measure runs a measurement and publishes its chart.
func (p *Page) measure(ctx context.Context, l load) {
	m := &measurement{page: p, load: l, nodes: p.cfg.Cluster.Nodes()}
	c := newChart(l.keyspace, l.levels)
	m.warmUp(ctx, "quorum")
	links := p.currentLinks(ctx)
	m.repeat(ctx, timedAlone, func(i int) { m.timeAlone(ctx, i, c.Levels) })
	m.warmUp(ctx, "bounded:10s") // an idle replica seldom renews its proof of freshness
	m.repeat(ctx, measuredRounds, func(i int) {
		for _, w := range c.Writes {
			m.round(ctx, i, w)
		}
		_ = sleep.For(ctx, loadPause) // repeat checks ctx
	})
	if ctx.Err() != nil {
		return
	}
	if now := p.currentLinks(ctx); links == "" {
		links = now
	} else if now != "" && now != links {
		links = "The links changed during the measurement."
	}
	c.Links = links
	c.summarize()
	p.charts[c.Keyspace] = c
	p.broker.setTopic("charts", p.charts)
}

// repeat calls do with 0, 1, … until it has made count calls or the duration of the load has passed. It then
// goes on to a multiple of the number of nodes, so that each node has as many turns. It stops when ctx ends.
func (m *measurement) repeat(ctx context.Context, count int, do func(i int)) {
	began := time.Now()
	for i := 0; ctx.Err() == nil && (i%len(m.nodes) != 0 || i < count && time.Since(began) < m.load.duration); i++ {
		do(i)
	}
}

// node returns the node whose turn it is.
func (m *measurement) node(turn int) string { return m.nodes[turn%len(m.nodes)] }

// newClient returns a client of a key that continues the session of a token, or begins one if token is "".
// Each client has a name of its own, because the checkers expect one operation at a time under a name.
func (m *measurement) newClient(node, key, token string) *loadClient {
	c := m.page.newLoadClient(m.load, node, fmt.Sprint(m.clients.Add(1)), defaultTimeout)
	c.request.Key, c.session = m.load.key+"-"+key, token
	return c
}

// warmUp writes and reads at every node. The nodes connect to each other meanwhile, and finish the election
// that a new delay on the links may cause.
func (m *measurement) warmUp(ctx context.Context, level string) {
	clusterstate.Each(m.nodes, func(_ int, node string) {
		c := m.newClient(node, node, "")
		c.request.Timeout = warmUpTimeout.Seconds() * 1000
		if c.put(ctx).Outcome == store.OK {
			c.get(ctx, level)
		}
	})
}

// timeAlone times one read at each level that queues, one after the other.
func (m *measurement) timeAlone(ctx context.Context, turn int, levels []*levelRow) {
	node := m.node(turn)
	for _, row := range levels {
		if !row.Queues {
			continue
		}
		reply := m.newClient(node, node, "").get(ctx, row.request)
		for _, reads := range row.Reads {
			reads.addTime(node, reply) // these levels do the same in every session
		}
	}
}

// round makes one write, and then all reads of the levels that belong to it.
func (m *measurement) round(ctx context.Context, turn int, w *writeRow) {
	key := strings.TrimSuffix(fmt.Sprintf("%d-%s", turn, w.W), "-")
	writer := m.newClient(m.node(turn), key, "")
	writer.request.W = w.W
	written := writer.put(ctx)
	w.count(written)
	w.addTime(m.node(turn), written)
	if written.Outcome != store.OK || written.Proof == nil {
		return
	}
	tokens := map[sessionKind]string{ofWriter: written.Session, ofStranger: ""}
	// Only the node that has served the write is sure to show it already.
	if seen := m.newClient(written.Proof.Node, key, "").get(ctx, "eventual"); len(seen.Values) > 0 {
		tokens[ofWitness] = seen.Session
	}
	var reads sync.WaitGroup
	for next := 1; next <= min(readersPerRound, max(1, len(m.nodes)-1)); next++ {
		node := m.node(turn + next)
		for kind, token := range tokens {
			for _, row := range w.levels {
				reads.Go(func() {
					row.addRead(kind, node, m.newClient(node, key, token).get(ctx, row.request))
				})
			}
		}
	}
	reads.Wait()
}

// currentLinks asks the nodes for the link rules, and describes them. It returns "" if no node answers.
func (p *Page) currentLinks(ctx context.Context) string {
	nodes := p.cfg.Cluster.Nodes()
	_, faults := p.queryNodes(ctx, nodes)
	rules, known := p.rulesOf(nodes, faults)
	if !known {
		return ""
	}
	return describeLinks(rules, nodes, p.cfg.From)
}
