package join

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// To its peers, the copy of a stopped node looks exactly like that node after a move. Only the operator knows which
// it is, and says so with --trial. Such a node has another cluster ID, so the nodes, clients and tokens of the
// original do not mix with its own. It also ignores all stored addresses.

// trialFile marks a directory that has run with --trial. Its Raft logs may have diverged from the original's.
const trialFile = "TRIAL"

// cluster returns the ID that the node shows to others.
func (m *Member) cluster() string {
	if !m.cfg.Trial || m.id.Cluster == "" {
		return m.id.Cluster
	}
	sum := sha256.Sum256([]byte("trial of " + m.id.Cluster))
	return hex.EncodeToString(sum[:16])
}

// checkTrial durably marks the directory of a trial, and returns Denied for a marked one without --trial.
func (m *Member) checkTrial() error {
	disk, path := m.cfg.Engine.FS(), m.cfg.Engine.Path(trialFile)
	if m.cfg.Trial && m.id.Cluster == "" {
		return &store.Error{
			Code: store.Invalid, Op: "start", Node: m.cfg.Node,
			Msg: "--trial needs a copy of a node's data directory, and " + m.cfg.Data + " belongs to no cluster", Try: "check --data",
		}
	}
	if m.cfg.Trial {
		f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close(), m.cfg.Engine.SyncFolder())
	}
	if _, err := disk.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return &store.Error{
		Code: store.Denied, Op: "start", Node: m.cfg.Node,
		Msg: "the data directory has run with --trial, so its writes may conflict with those of the original cluster",
		Try: "--trial, or an untouched copy. To replace the original by the trial, with the trial's writes, stop all original nodes permanently and delete " + path,
	}
}

// closedTrial returns the error for a new node, which would learn the addresses of the original.
func (m *Member) closedTrial() error {
	return &store.Error{
		Code: store.Denied, Op: "join", Node: m.cfg.Node,
		Msg: "this node runs with --trial, and accepts no new nodes", Try: "--join with a node of the original cluster",
	}
}
