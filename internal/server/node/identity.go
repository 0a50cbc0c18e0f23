package node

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

// identity identifies the node of a data directory. It is written when the node has started or
// joined a cluster, and at every start.
type identity struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"` // 32 hex digits
	Node    string `json:"node"`
	Disk    uint64 `json:"disk"`    // drawn with the directory: a wiped disk is another node
	Founder bool   `json:"founder"` // it is the first member of the catalog's group
	Start   uint64 `json:"start"`   // of the last process; see startAfter
	// Certified is set for a founder whose certificate has given the cluster its ID.
	Certified bool `json:"certified,omitempty"`

	follows uint64 // Start, as it was in the directory
	saved   bool   // Start is in the directory
}

const (
	identityFile    = "identity.json"
	identityVersion = 1
	// epoch is the epoch of a new cluster.
	epoch = 1
)

// loadIdentity reads the identity of a directory. A new directory gets a disk number. A directory
// of another node is an error.
func loadIdentity(e *engine.Engine, node string) (identity, error) {
	id, err := readIdentity(e.FS(), e.Path(identityFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return identity{Version: identityVersion, Node: node, Disk: randomUint64()}, nil
	case err != nil:
		return identity{}, err
	case id.Node != node:
		return identity{}, &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("the data directory is of node %s, not %s", id.Node, node),
			Try:  "--id " + id.Node + ", or another --data directory",
		}
	}
	id.follows = id.Start
	return id, nil
}

// startAfter returns the number of a new start: the wall clock in milliseconds, but more than the
// last number. So a process on a copy of a running node's directory has the later start. See
// link.DuplicateNode.
func startAfter(last uint64, now time.Time) uint64 {
	return max(last+1, uint64(max(now.UnixMilli(), 0)))
}

// renewIdentity writes a new start to a directory that is used again on purpose, so that other
// nodes do not take it for an old copy.
func renewIdentity(e *engine.Engine, now time.Time) error {
	id, err := readIdentity(e.FS(), e.Path(identityFile))
	if err != nil {
		return err
	}
	id.Start = startAfter(id.Start, now)
	return id.save(e)
}

// readIdentity returns fs.ErrNotExist if the file does not exist.
func readIdentity(fsys vfs.FS, path string) (identity, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return identity{}, fmt.Errorf("node: %w", err)
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return identity{}, fmt.Errorf("node: %w", err)
	}
	var id identity
	if err := json.Unmarshal(b, &id); err != nil || id.Version != identityVersion {
		return identity{}, &store.Error{Code: store.Corrupt, Cause: err, Msg: fmt.Sprintf("%s does not say whose directory this is (version %d)", path, id.Version)}
	}
	return id, nil
}

// save writes the identity atomically. It is on disk when save returns.
func (id identity) save(e *engine.Engine) error {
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
