package node

import (
	"slices"
	"sync"

	"github.com/dialkv/dialkv/client"
)

// circuits holds the open circuits of the node's own client, which routes calls that enter here.
type circuits struct {
	mu   sync.Mutex
	open []string // nodes, sorted
}

// changed is a client.Observer.Breaker.
func (c *circuits) changed(e client.BreakerEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i, known := slices.BinarySearch(c.open, e.Node)
	switch open := e.To != client.CircuitClosed; {
	case open && !known:
		c.open = slices.Insert(c.open, i, e.Node)
	case !open && known:
		c.open = slices.Delete(c.open, i, i+1)
	}
}

func (c *circuits) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.open)
}
