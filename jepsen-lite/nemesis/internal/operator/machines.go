package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// machines starts and ends nodes, and knows which of them cannot be brought back. It is safe for concurrent use.
type machines struct {
	cluster Cluster
	logf    func(format string, args ...any)
	power   chan struct{} // held while a node is started or stopped; a mutex would stop the virtual clock
	late    sync.WaitGroup

	mu      sync.Mutex
	lost    map[string]bool
	returns []context.CancelFunc // of the lost nodes that will start again
	named   int
}

func newMachines(cluster Cluster, logf func(string, ...any)) *machines {
	return &machines{cluster: cluster, logf: logf, power: make(chan struct{}, 1), lost: map[string]bool{}}
}

// withPower calls do while the operator starts or stops no other node.
func (m *machines) withPower(do func()) {
	m.power <- struct{}{}
	defer func() { <-m.power }()
	do()
}

// newName returns the name for a node that must be known before it is added.
func (m *machines) newName() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.named++
	return fmt.Sprint("m", m.named)
}

func (m *machines) setLost(node string, lost bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lost[node] = lost
}

// isGone reports whether a node does not run and cannot be started: its machine is lost, its directory is
// damaged, or the cluster refuses it. The heal of another fault may start a lost node, which then is not gone.
func (m *machines) isGone(node string) bool {
	ended := m.cluster.Ended(node)
	m.mu.Lock()
	defer m.mu.Unlock()
	return ended != nil && m.lost[node] || isFinal(ended) || !slices.Contains(m.cluster.Nodes(), node)
}

// isFinal reports whether a node that has ended with the error would do so at every start.
func isFinal(err error) bool { return errors.Is(err, store.Denied) || errors.Is(err, store.Corrupt) }

// remaining returns the nodes that are not gone.
func (m *machines) remaining() []string { return slices.DeleteFunc(m.cluster.Nodes(), m.isGone) }

// stopped returns the nodes that do not run, and that the operator can start.
func (m *machines) stopped() []string {
	return slices.DeleteFunc(m.remaining(), func(node string) bool { return m.cluster.Ended(node) == nil })
}

// stop stops a node that is not gone, so that it can be started again. The caller holds the power.
func (m *machines) stop(ctx context.Context, node string) error {
	m.setLost(node, false) // the heal of another fault may have started it
	return m.cluster.Stop(ctx, node)
}

func (m *machines) kill(ctx context.Context, node string) {
	m.withPower(func() {
		m.logf("%s is killed", node)
		_ = m.cluster.Kill(ctx, node) // it may be down already
	})
}

// canSpare reports whether a node is not gone, and another member of the catalog would remain without it. After
// the loss of the last member, only a new cluster would help.
func (m *machines) canSpare(node string) bool {
	others := slices.DeleteFunc(m.remaining(), func(other string) bool { return other == node })
	known := false
	for _, name := range m.cluster.Nodes() {
		if members := m.cluster.CatalogMembers(name); slices.Contains(members, name) {
			others = slices.DeleteFunc(others, func(other string) bool { return !slices.Contains(members, other) })
			known = true
		}
	}
	return known && len(others) > 0 && !m.isGone(node)
}

// lose destroys the machines of those nodes that the cluster can spare, and reports whether there are any.
func (m *machines) lose(ctx context.Context, nodes ...string) (lost bool) {
	m.withPower(func() {
		for _, node := range nodes {
			if !m.canSpare(node) {
				continue
			}
			m.logf("%s is lost", node)
			m.setLost(node, true)
			_ = m.cluster.Kill(ctx, node) // it may be down already
			lost = true
		}
	})
	return lost
}

// startWait is how long start waits for a node. A node that is not ready by then may need others.
const startWait = time.Millisecond

// start starts a node, or stops and starts it, unless it is gone. It returns the error of a node that has ended
// at once.
func (m *machines) start(ctx context.Context, node string) (err error) {
	m.withPower(func() {
		if m.isGone(node) {
			return
		}
		m.logf("%s is started", node)
		ctx, cancel := context.WithTimeout(ctx, startWait)
		defer cancel()
		err = m.cluster.Restart(ctx, node)
		if ended := m.cluster.Ended(node); ended == nil || ctx.Err() != nil {
			err = ended // the end of the wait says nothing about the node
		}
		m.setLost(node, isFinal(err))
	})
	return err
}

// returnAfter starts a lost node after a delay, unless cancelReturns is called before.
func (m *machines) returnAfter(ctx context.Context, node string, delay time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	m.mu.Lock()
	m.returns = append(m.returns, cancel)
	m.mu.Unlock()
	m.late.Go(func() {
		if sleep.For(ctx, delay) == nil && m.cluster.Ended(node) != nil {
			m.setLost(node, false)
			_ = m.start(ctx, node) // the repair sees that it has ended
		}
	})
}

// limitReturns lets only the first n of the lost nodes start again.
func (m *machines) limitReturns(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n = min(n, len(m.returns))
	for _, cancel := range m.returns[n:] {
		cancel()
	}
	m.returns = m.returns[:n]
}

// cancelReturns ends all calls of returnAfter.
func (m *machines) cancelReturns() {
	m.limitReturns(0)
	m.late.Wait()
}
