package kvbench

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
)

// BreakerChange is a change of the circuit breaker that a connection has for a node, with the
// attempts since the change before.
type BreakerChange struct {
	At        float64             `json:"at_s"` // since the bench began
	Conn      int                 `json:"connection"`
	Node      string              `json:"node"`
	From      client.CircuitState `json:"from"`
	To        client.CircuitState `json:"to"`
	Attempts  int                 `json:"attempts"`  // that went to the node
	Failed    int                 `json:"failed"`    // of which so many failed in a way that may pass
	Elsewhere int                 `json:"elsewhere"` // that went to other nodes
}

// maxChanges limits the changes in a Result. Later ones are only passed to Config.Breaker.
const maxChanges = 1000

// breakers collects the changes of the circuit breakers of all connections.
type breakers struct {
	began  time.Time
	report func(BreakerChange)

	mu      sync.Mutex
	changes []BreakerChange
}

// circuits counts the attempts of one connection, by node.
type circuits struct {
	of   *breakers
	conn int

	mu    sync.Mutex
	nodes map[string]*circuit
}

// circuit counts the attempts on a node, and on other nodes, since its breaker changed.
type circuit struct {
	since                       time.Time
	attempts, failed, elsewhere int
}

func newBreakers(report func(BreakerChange)) *breakers {
	return &breakers{began: time.Now(), report: report, changes: []BreakerChange{}}
}

// observe returns the observer of a connection.
func (b *breakers) observe(conn int) client.Observer {
	c := &circuits{of: b, conn: conn, nodes: make(map[string]*circuit)}
	return client.Observer{Attempt: c.attempt, Breaker: c.changed}
}

// attempt counts an attempt. One that began before the breaker last changed is not counted: the
// change has been reported.
func (c *circuits) attempt(e client.AttemptEvent) {
	began := time.Now().Add(-e.Took)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at(e.Node)
	for node, n := range c.nodes {
		switch {
		case began.Before(n.since):
		case node != e.Node:
			n.elsewhere++
		default:
			n.attempts++
			if e.Failure == client.Transient || e.Failure == client.Unclear {
				n.failed++
			}
		}
	}
}

// at returns the circuit of a node. The caller holds mu.
func (c *circuits) at(node string) *circuit {
	if c.nodes[node] == nil {
		c.nodes[node] = &circuit{since: c.of.began}
	}
	return c.nodes[node]
}

func (c *circuits) changed(e client.BreakerEvent) {
	now := time.Now()
	c.mu.Lock()
	n := c.at(e.Node)
	change := BreakerChange{
		At: now.Sub(c.of.began).Seconds(), Conn: c.conn, Node: e.Node, From: e.From, To: e.To,
		Attempts: n.attempts, Failed: n.failed, Elsewhere: n.elsewhere,
	}
	*n = circuit{since: now}
	c.mu.Unlock()
	c.of.add(change)
}

func (b *breakers) add(change BreakerChange) {
	b.mu.Lock()
	if len(b.changes) < maxChanges {
		b.changes = append(b.changes, change)
	}
	b.mu.Unlock()
	b.report(change)
}

// kept returns the changes so far.
func (b *breakers) kept() []BreakerChange {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.changes)
}

// String returns the change in words.
func (c BreakerChange) String() string {
	what := fmt.Sprintf("%5.1f s  connection %d, breaker of %s: %s to %s", c.At, c.Conn, c.Node, c.From, c.To)
	switch c.From {
	case client.CircuitClosed:
		return what + fmt.Sprintf(", %d of %d attempts failed", c.Failed, c.Attempts)
	case client.CircuitOpen:
		return what + fmt.Sprintf(", %d attempts went to it and %d to other nodes", c.Attempts, c.Elsewhere)
	}
	return what + ", after probes"
}
