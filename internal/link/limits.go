package link

import (
	"errors"
	"net"
	"time"
)

// Limits of connections. A new connection has not said yet whether it is a node's, so nodes and
// clients first share a limit.
const (
	maxUnidentified = 1024  // at Listen, that have sent nothing
	maxGreeting     = 256   // of nodes that are not let in yet; at Gossip another 256
	maxClients      = 16384 // of outside clients
	// clientSpare is how long a client must be silent before another may replace it. The Go client
	// pings every 10 s.
	clientSpare = time.Minute
)

// limits limits the connections that sockets accept. Admitted connections of nodes are limited by
// the pools of those nodes.
type limits struct {
	unidentified, nodes, gossip, clients ConnLimit
}

// NewClientBudget returns the budget for the connections of clients at all listeners: three eighths of the
// files that the process may open. Connections that are not admitted yet take at most a quarter, and
// health checks and the page a sixteenth. So three sixteenths are left to storage, and two to other nodes.
func NewClientBudget(files int) *ConnBudget { return &ConnBudget{max: max(1, int64(files)*3/8)} }

// newLimits returns the limits for a process that may open so many files.
func newLimits(files int, reached func(limit, remote string)) *limits {
	limit := func(name string, most, share int, spare time.Duration) ConnLimit {
		return ConnLimit{Name: name, Max: max(1, min(most, share)), Spare: spare, Reached: reached}
	}
	return &limits{
		unidentified: limit("unidentified", maxUnidentified, files/8, 0),
		nodes:        limit("nodes", maxGreeting, files/16, 0),
		gossip:       limit("gossip", maxGreeting, files/16, 0),
		clients:      limit("clients", maxClients, files/3, clientSpare),
	}
}

var errTooMany = errors.New("link: too many connections")

// classify counts a connection toward the limit of nodes or of clients once its first bytes are
// known. Connections at the gossip address keep their limit.
func (l *limits) classify(raw net.Conn, node bool) error {
	c, ok := raw.(*LimitedConn)
	if !ok || !c.countsToward(&l.unidentified) {
		return nil
	}
	limit := &l.clients
	if node {
		limit = &l.nodes
	}
	if !c.moveTo(limit) {
		return errTooMany
	}
	return nil
}

// adopted counts a connection that a node has opened for a forwarded client toward the limit of clients.
func (l *limits) adopted(raw net.Conn, client net.Addr) error {
	c, ok := raw.(*LimitedConn)
	if !ok {
		return nil
	}
	c.setClient(client)
	if !c.moveTo(&l.clients) {
		return errTooMany
	}
	return nil
}

// greeted stops counting an admitted connection of a node.
func (l *limits) greeted(c *LimitedConn) {
	if !c.countsToward(&l.clients) {
		c.uncount()
	}
}
