package localcluster

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// Unmount replaces the disk of a node that is down by an empty one. Mount undoes it.
func (m *Memory) Unmount(name string) error { return m.exchange(name, vfs.NewCrashableMem()) }

// Backup copies the disk of a running node, as a power cut would leave it.
func (m *Memory) Backup(name string) error {
	r, err := m.get(name)
	if err != nil {
		return err
	}
	disk := r.disk.CrashClone(vfs.CrashCloneCfg{})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.backups[name] = disk
	return nil
}

// MountBackup replaces the disk of a node that is down by the copy that Backup made. Mount undoes
// it.
func (m *Memory) MountBackup(name string) error {
	m.mu.Lock()
	disk := m.backups[name]
	m.mu.Unlock()
	if disk == nil {
		return &store.Error{Code: store.Invalid, Node: name, Msg: "there is no copy of the disk of " + name}
	}
	return m.exchange(name, disk.CrashClone(vfs.CrashCloneCfg{}))
}

// exchange replaces the disk of a node that is down, and keeps the original for Mount.
func (m *Memory) exchange(name string, disk *vfs.MemFS) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.disks[name] == nil {
		return notDown(name)
	}
	if m.unmounted[name] == nil {
		m.unmounted[name] = m.disks[name]
	}
	m.faults[name].damaged.Store(true)
	m.disks[name] = disk
	return nil
}

// Mount restores the original disk of a node that is down, if it was replaced.
func (m *Memory) Mount(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.disks[name] == nil {
		return notDown(name)
	}
	if own := m.unmounted[name]; own != nil {
		m.disks[name] = own
		delete(m.unmounted, name)
	}
	return nil
}

// StartAlone starts a node that is down, without the addresses of other nodes. With an empty disk
// it starts a new cluster. StartAlone does not wait until the node is ready.
func (m *Memory) StartAlone(ctx context.Context, name string) error {
	m.mu.Lock()
	disk := m.disks[name]
	m.mu.Unlock()
	if disk == nil {
		return notDown(name)
	}
	return m.start(ctx, name, disk, nil)
}
