package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// mirrors is an application that keeps a client.Mirror of each keyspace of a run, and opens it again after
// NoSuchKeyspace. At the end of the run each is dumped as one more replica.
type mirrors struct {
	client  *client.Client
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	current []*client.Mirror // in the order of the keyspaces
}

const (
	// mirrorBytes is more than any load leaves in a keyspace.
	mirrorBytes = 1 << 30
	// maxDumps limits how often the replicas are dumped while keys keep expiring.
	maxDumps = 10
)

// startMirrors starts the mirrors of the run. It returns nil if the run has none. The workload watch always has
// them if the faults restore.
func (r *run) startMirrors(ctx context.Context) (*mirrors, error) {
	if !r.Mirror && (r.Load.Workload != "watch" || !r.restores()) {
		return nil, nil
	}
	c, err := r.lastingClient(ctx)
	if err != nil {
		return nil, err
	}
	m := &mirrors{client: c, current: make([]*client.Mirror, len(r.keyspaces))}
	ctx, m.cancel = context.WithCancel(ctx)
	for i, k := range r.keyspaces {
		if err := m.open(ctx, i, k.Name); err != nil {
			m.stop()
			return nil, fmt.Errorf("mirror %s: %w", k.Name, err)
		}
		m.running.Go(func() {
			for sleep.For(ctx, pollInterval) == nil {
				if errors.Is(m.get(i).Err(), store.NoSuchKeyspace) {
					_ = m.open(ctx, i, k.Name) // it fails until the keyspace is back
				}
			}
		})
	}
	return m, nil
}

// lastingClient returns a client that finds the cluster even if the operator replaces all nodes within seconds. One of
// its seeds leads to any current node, as a DNS name would.
func (r *run) lastingClient(ctx context.Context) (*client.Client, error) {
	const anyNode = "any-node:1"
	local, ok := r.cluster.(interface{ Outside() (client.Config, error) })
	if !ok || len(r.Events) == 0 {
		return r.cluster.Client(ctx, "")
	}
	cfg, err := local.Outside()
	if err != nil {
		return nil, err
	}
	dial := cfg.Dial
	cfg.Seeds = append(cfg.Seeds, anyNode)
	cfg.Dial = func(ctx context.Context, node, addr string) (net.Conn, error) {
		if addr == anyNode {
			now, err := local.Outside()
			if err != nil {
				return nil, err
			}
			addr = now.Seeds[rand.IntN(len(now.Seeds))]
		}
		return dial(ctx, node, addr)
	}
	return client.Open(ctx, cfg)
}

// open replaces the mirror of a keyspace by a new one.
func (m *mirrors) open(ctx context.Context, i int, keyspace string) error {
	opened, err := m.client.Keyspace(keyspace).Mirror(ctx, client.MirrorConfig{MaxBytes: mirrorBytes})
	if err != nil {
		return err
	}
	m.mu.Lock()
	ended := m.current[i]
	m.current[i] = opened
	m.mu.Unlock()
	if ended != nil {
		ended.Close()
	}
	return nil
}

func (m *mirrors) get(i int) *client.Mirror {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current[i]
}

// stop closes the mirrors. m may be nil.
func (m *mirrors) stop() {
	if m == nil {
		return
	}
	m.cancel()
	m.running.Wait()
	for _, one := range m.current {
		if one != nil {
			one.Close()
		}
	}
	_ = m.client.Close()
}

// dumpWithMirrors dumps the replicas and then the mirrors, if there are any. Keys may still expire, so it dumps the
// replicas again if a mirror has changed meanwhile.
func (r *run) dumpWithMirrors(ctx context.Context, m *mirrors, n *findings) error {
	if m == nil {
		return r.dump(ctx, n)
	}
	verdict := m.catchUp(ctx, r.keyspaces)
	for range maxDumps {
		since := r.rec.Seq()
		changed, items := m.read()
		if err := r.dump(ctx, n); err != nil {
			return err
		}
		if verdict.Verdict == check.Pass {
			verdict = m.catchUp(ctx, r.keyspaces)
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case verdict.Verdict != check.Pass:
			n.mirrors = &verdict
			return nil
		case !n.equal || !slices.ContainsFunc(changed, wake.Closed):
			for i, k := range r.keyspaces {
				recordMirror(r.rec, k, items[i], since)
			}
			n.mirrors = &verdict
			return nil
		}
	}
	return fmt.Errorf("the mirrors have changed during each of %d dumps of the replicas", maxDumps)
}

// read returns the items of each mirror, and channels that are closed when they may have changed.
func (m *mirrors) read() (changed []<-chan struct{}, items [][]client.Item) {
	for i := range len(m.current) {
		one := m.get(i)
		changed = append(changed, one.Changed(), one.Done())
		items = append(items, one.Items())
	}
	return changed, items
}

// catchUp waits until each mirror claims to show all writes before the call. Its result is a failure if a mirror
// has ended for good, or has not got there after settleLimit.
func (m *mirrors) catchUp(ctx context.Context, keyspaces []shard.Keyspace) check.Result {
	res := result("mirror", "a mirror survives all faults, and catches up after the last heal", "the mirror of each keyspace has caught up", "")
	began := time.Now()
	for i, k := range keyspaces {
		for {
			one := m.get(i)
			err := one.Err()
			if err == nil && one.Age() <= time.Since(began) {
				break
			}
			mayGoOn := err == nil || errors.Is(err, store.NoSuchKeyspace)
			if mayGoOn && time.Since(began) < settleLimit && sleep.For(ctx, pollInterval) == nil {
				continue
			}
			res.Verdict, res.Sentence = check.Fail, fmt.Sprintf("the mirror of %s has stopped: %v", k.Name, err)
			if err == nil {
				res.Stage, res.Sentence = "time", fmt.Sprintf("the mirror of %s has not caught up within %v after the load", k.Name, settleLimit)
			}
			return res
		}
	}
	return res
}

// recordMirror records the items of a mirror as a replica of each group. since is the last line before they were read.
func recordMirror(rec *history.Recorder, k shard.Keyspace, items []client.Item, since int64) {
	replica := func(n uint32) history.Dump {
		return history.Dump{Node: "mirror", Keyspace: k.Name, Group: strconv.FormatUint(uint64(n), 10)}
	}
	for _, item := range items {
		row := replica(k.Shard(item.Key))
		row.Key = item.Key
		row.SetServed(item.Values, item.Fields)
		if k.Mode == store.CP {
			row.Revision = &item.Revision
		}
		rec.Dump(row)
	}
	for n := range k.Groups {
		end := replica(n)
		end.Since, end.ServedOnly = since, k.Mode == store.AP
		rec.DumpEnd(end)
	}
}
