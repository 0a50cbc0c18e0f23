// Package datadir stores what a node records about itself in its data directory, beside the data of its
// replicas: its [Identity], the [Groups] of which it has data, and the [Runs] of other nodes that it has met.
package datadir

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// Identity identifies the node of a data directory. It is written when the node has started or
// joined a cluster, and at every start.
type Identity struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"` // 32 hex digits
	Node    string `json:"node"`
	Disk    uint64 `json:"disk"`    // drawn with the directory: a wiped disk is another node
	Founder bool   `json:"founder"` // it is the first member of the catalog's group
	Start   uint64 `json:"start"`   // of the last process; see StartAfter
	// Certified is set for a founder whose certificate has given the cluster its ID.
	Certified bool `json:"certified,omitempty"`
}

const (
	identityFile    = "identity.json"
	identityVersion = 1
)

// LoadIdentity reads the identity of a directory. A new directory gets a disk number. A directory
// of another node is an error.
func LoadIdentity(e *engine.Engine, node string) (Identity, error) {
	id, err := readFile(e.FS(), e.Path(identityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Identity{Version: identityVersion, Node: node, Disk: randomUint64()}, nil
	case err != nil:
		return Identity{}, err
	case id.Node != node:
		return Identity{}, &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("the data directory is of node %s, not %s", id.Node, node),
			Try:  "--id " + id.Node + ", or another --data directory",
		}
	}
	return id, nil
}

// StartAfter returns the number of a new start: the wall clock in milliseconds, but more than the
// last number. So a process on a copy of a running node's directory has the later start. See
// link.DuplicateNode.
func StartAfter(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

// RenewIdentity writes a new start to a directory that is used again on purpose, so that other
// nodes do not take it for an old copy.
func RenewIdentity(e *engine.Engine, now time.Time) error {
	id, err := readFile(e.FS(), e.Path(identityFile))
	if err != nil {
		return err
	}
	id.Start = StartAfter(id.Start, now)
	return id.Save(e)
}

// ReadIdentity reads the identity of a directory without opening its engine. It returns fs.ErrNotExist
// if the directory has none.
func ReadIdentity(fsys vfs.FS, dir string) (Identity, error) {
	return readFile(fsys, fsys.PathJoin(dir, identityFile))
}

func readFile(fsys vfs.FS, path string) (Identity, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return Identity{}, fmt.Errorf("node: %w", err)
	}
	var id Identity
	if err := json.Unmarshal(b, &id); err != nil || id.Version != identityVersion {
		return Identity{}, &store.Error{Code: store.Corrupt, Cause: err, Msg: fmt.Sprintf("%s does not say whose directory this is (version %d)", path, id.Version)}
	}
	return id, nil
}

// Save writes the identity atomically. It is on disk when Save returns.
func (id Identity) Save(e *engine.Engine) error {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	path := e.Path(identityFile)
	f, err := e.FS().Create(path+".part", vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("node: %w", err)
	}
	_, err = f.Write(append(b, '\n'))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	if err := e.FS().Rename(path+".part", path); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	return e.SyncFolder()
}

func randomUint64() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}
