package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// mirror is an application that keeps a client.Mirror of a keyspace with one group. At the end of the run it is
// dumped as one more replica, so the checkers of replicas judge it. The methods of a nil mirror do nothing.
type mirror struct {
	client   *client.Client
	keyspace string
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu      sync.Mutex
	current *client.Mirror
}

// mirrorBytes is more than any load leaves in a keyspace.
const mirrorBytes = 1 << 30

// startMirror starts a mirror if the workload is watch and the faults restore. Otherwise it returns nil.
func (r *run) startMirror(ctx context.Context) (*mirror, error) {
	if r.Load.Workload != "watch" || !r.restores() {
		return nil, nil
	}
	c, err := r.cluster.Client(ctx, "")
	if err != nil {
		return nil, err
	}
	m := &mirror{client: c, keyspace: r.keyspaces[0].Name}
	ctx, m.cancel = context.WithCancel(ctx)
	if err := m.open(ctx); err != nil {
		m.stop()
		return nil, fmt.Errorf("mirror %s: %w", m.keyspace, err)
	}
	m.running.Go(func() {
		for sleep.For(ctx, pollInterval) == nil {
			if errors.Is(m.get().Err(), store.NoSuchKeyspace) {
				_ = m.open(ctx) // it fails until the keyspace is restored
			}
		}
	})
	return m, nil
}

// open replaces the copy by a new one.
func (m *mirror) open(ctx context.Context) error {
	opened, err := m.client.Keyspace(m.keyspace).Mirror(ctx, client.MirrorConfig{MaxBytes: mirrorBytes})
	if err != nil {
		return err
	}
	m.mu.Lock()
	ended := m.current
	m.current = opened
	m.mu.Unlock()
	if ended != nil {
		ended.Close()
	}
	return nil
}

func (m *mirror) get() *client.Mirror {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

// dump records the copy as soon as it claims to show all writes before the call, or after settleLimit.
func (m *mirror) dump(ctx context.Context, rec *history.Recorder) {
	if m == nil {
		return
	}
	d := history.Dump{Node: "mirror", Keyspace: m.keyspace, Group: "0"}
	since, began := rec.Seq(), time.Now()
	for m.get().Age() > time.Since(began) && time.Since(began) < settleLimit {
		if sleep.For(ctx, pollInterval) != nil {
			return
		}
	}
	for _, item := range m.get().Items() {
		row := d
		row.Key, row.Value, row.Revision = item.Key, new(string(item.Value)), &item.Revision
		rec.Dump(row)
	}
	d.Since = since
	rec.DumpEnd(d)
}

func (m *mirror) stop() {
	if m == nil {
		return
	}
	m.cancel()
	m.running.Wait()
	if m.current != nil {
		m.current.Close()
	}
	_ = m.client.Close()
}
