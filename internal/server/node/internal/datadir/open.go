package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Open opens the data directory of a node, and decides whether the node may run on it: a node that has lost
// anything that it acknowledged must not. The table in the node's DESIGN.md lists the cases. A new directory
// gets an identity without a cluster, which Open does not save.
//
// It returns Corrupt for a directory that has lost data or is of a later release, and Invalid for the directory
// of another node. The caller must check Identity.Rejection.
func Open(cfg engine.Config, node string) (*engine.Engine, Identity, error) {
	e, id, err := OpenAny(cfg)
	switch {
	case err != nil:
		return nil, Identity{}, err
	case id.Node != "" && id.Node != node:
		err = &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("the data directory belongs to node %s, not %s", id.Node, node),
			Try:  "--id " + id.Node + ", or another --data directory",
		}
	default:
		id.Node = node
		return e, id, nil
	}
	return nil, Identity{}, errors.Join(err, e.Close())
}

// OpenAny is Open for the recovery of a cluster. It accepts the directory of any node.
func OpenAny(cfg engine.Config) (*engine.Engine, Identity, error) {
	// The file is read before the engine is opened, because a directory of a later release must not be changed.
	disk := cmp.Or(cfg.FS, vfs.Default)
	file, err := ReadIdentity(disk, cfg.Dir)
	if errors.Is(err, store.Corrupt) {
		return nil, Identity{}, err
	}
	cfg.MustExist = file.Cluster != "" || errors.Is(err, engine.ErrCorrupt) || cp.HasFiles(disk, cfg.Dir)
	e, err := engine.Open(cfg)
	if err != nil {
		return nil, Identity{}, err
	}
	id, err := load(e)
	if errors.Is(err, engine.ErrCorrupt) {
		err = engine.Refusal(cfg.Dir, err)
	}
	if err != nil {
		return nil, Identity{}, errors.Join(err, e.Close())
	}
	return e, id, nil
}

// load returns the identity of an open directory. It returns engine.ErrCorrupt if the file and the database
// do not belong together, or if a directory with data has no identity.
func load(e *engine.Engine) (Identity, error) {
	path := e.Path(identityFile)
	file, fileErr := ReadIdentity(e.FS(), e.Path())
	missing := errors.Is(fileErr, fs.ErrNotExist)
	if fileErr != nil && !missing && !errors.Is(fileErr, engine.ErrCorrupt) {
		return Identity{}, fileErr
	}
	row, stored, err := readRow(e)
	switch {
	case err != nil:
		return Identity{}, err
	case stored && fileErr != nil:
		row.Restored = true
		return row.Identity, nil
	case stored && row.Disk != file.Disk:
		return Identity{}, engine.Damaged(e.DatabasePath(), "belongs to node %s, but %s belongs to another data directory", row.Node, path)
	case file.hasRow && row.Start < file.Start:
		if mutant.IgnoreLostLog || mutant.IgnoreLostDatabase {
			return file, nil
		}
		return Identity{}, engine.Damaged(e.DatabasePath(), "is older than %s", path)
	case file.hasRow && row.Start != file.Start && row.replaces != file.Start && row.replaces != 0:
		return Identity{}, engine.Damaged(path, "is not the file that was last written with %s", e.DatabasePath())
	case file.hasRow:
		return row.Identity, nil // the same, unless a crash has interrupted Save
	case fileErr != nil && !missing:
		return Identity{}, fileErr
	case file.Cluster == "" && cp.HasFiles(e.FS(), e.Path()):
		return Identity{}, engine.Damaged(path, "is missing or names no cluster, and the directory has data")
	case missing:
		return Identity{Version: clusterversion.First, Disk: rand.Uint64()}, nil
	}
	return file, nil // directories of older releases lack the row
}
