package raftnet

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/stall"
)

const (
	// maxDials limits the connections that groups open to one node at a time. After a crash all groups dial at once.
	// On a narrow link their TLS handshakes would all time out, and delay the heartbeats of healthy groups.
	maxDials = 2
	// slowDial is how much longer than its round trips a dial takes on a link that handshakes fill.
	slowDial = 100 * time.Millisecond
)

var errDialsBusy = errors.New("cp: other groups are still connecting to the node")

// dialQueue lets the groups of a node take turns to dial one other node.
type dialQueue struct {
	slots chan struct{}
	// slow counts the slow dials since the last fast or failed one.
	slow atomic.Int32
	// counted is noted when such a dial completes.
	counted stall.Progress
}

// awaitDialTurn waits until a group may dial a node, and returns a function that ends the turn. Dials to a distant node
// take turns only while its link is slow, because each turn would add round trips to a failover.
func (m *Mux) awaitDialTurn(ctx context.Context, to string) (end func(), err error) {
	q := m.peer(to).dials
	if q == nil || m.Distant(to) && m.Slowness(to) == 0 {
		return func() {}, nil
	}
	select {
	case q.slots <- struct{}{}:
		return func() { <-q.slots }, nil
	case <-time.After(RequestTimeout):
		return nil, errDialsBusy
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// noteDial records the result of a group's dial. Slow dials that overlap count once, because they may only have waited
// for a partition or a paused process.
func (m *Mux) noteDial(to string, took time.Duration, err error) {
	switch q := m.peer(to).dials; {
	case q == nil:
	case err != nil || took < slowDial+4*m.RoundTrip(to):
		q.slow.Store(0)
	case q.counted.Idle(time.Time{}) >= took:
		if q.counted.Note(); q.slow.Add(1) > 1 {
			m.noteSlow(to, queueDelay)
		}
	}
}
