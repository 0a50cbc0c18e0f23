package localcluster

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Clone starts a second process of a running node, with a copy of its disk and an address of its
// own. ended receives the error with which the clone ends. Close stops a clone that still runs.
func (m *Memory) Clone(ctx context.Context, name string) (ended <-chan error, err error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	endpoint, err := m.net.EndpointAt(name, name+"-copy")
	if err != nil {
		return nil, err
	}
	m.diskFaultsOf(name).copied.Store(true)
	clone, err := m.open(ctx, name, r.disk.CrashClone(vfs.CrashCloneCfg{}), endpoint, m.seeds(name))
	if err != nil {
		return nil, err
	}
	done := make(chan error, 1)
	go func() {
		<-clone.done
		done <- clone.err
	}()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clones = append(m.clones, clone)
	return done, nil
}

// FailOver makes a running node hang, and leaves it down with a copy of its disk, on which Restart starts it.
// resume lets the original process reach the other nodes again until it exits or ctx ends, and returns the
// error with which it has exited. Close stops an original that was never resumed.
func (m *Memory) FailOver(name string) (resume func(ctx context.Context) error, err error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	m.diskFaultsOf(name).copied.Store(true)
	reconnect := m.net.Hang(r.endpoint)
	m.markDown(name, r, r.disk.CrashClone(vfs.CrashCloneCfg{}))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clones = append(m.clones, r)
	return func(ctx context.Context) error {
		reconnect()
		select {
		case <-r.done:
		case <-ctx.Done():
		}
		r.endpoint.Kill()
		r.stop()
		<-r.done
		return r.err
	}, nil
}
