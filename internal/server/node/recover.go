package node

import (
	"errors"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Held describes the data that a node has of a cp group.
type Held = cp.Held

// Stock lists the cp groups in the directory of a stopped node, the catalog first.
type Stock struct {
	Node, Cluster string
	Groups        []Held
}

// Inspect reads a node's directory. fsys is nil for the real disk.
func Inspect(dir string, fsys vfs.FS) (Stock, error) { return takeStock(dir, fsys, cp.Inspect) }

// Recover makes the node of a directory the only voter of every cp group that it has, including the
// catalog, for a cluster that has lost its majority for good. See cp.Force for what is lost. All
// groups are read before the first is changed. After an error it can be called again.
//
// The node must be stopped. When it starts, it leads its groups, and the lost nodes can be removed.
// Groups without a replica there stay without a leader. Replicas that have never caught up are not
// changed.
func Recover(dir string, fsys vfs.FS) (Stock, error) {
	if _, err := Inspect(dir, fsys); err != nil {
		return Stock{}, err
	}
	return takeStock(dir, fsys, func(cfg cp.Config) (cp.Held, error) {
		if h, err := cp.Inspect(cfg); err != nil || !h.CaughtUp {
			return h, err
		}
		if err := renewIdentity(cfg.Engine, time.Now()); err != nil {
			return cp.Held{}, err
		}
		return cp.Force(cfg)
	})
}

func takeStock(dir string, fsys vfs.FS, of func(cp.Config) (cp.Held, error)) (s Stock, err error) {
	if fsys == nil {
		fsys = vfs.Default
	}
	id, err := readIdentity(fsys, fsys.PathJoin(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Stock{}, &store.Error{Code: store.Invalid, Msg: dir + " is not the directory of a node that belongs to a cluster", Try: "the --data directory of a node"}
	}
	if err != nil {
		return Stock{}, err
	}
	e, err := engine.Open(engine.Config{Dir: dir, FS: fsys})
	if err != nil {
		return Stock{}, err
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	s = Stock{Node: id.Node, Cluster: id.Cluster}
	groups, err := openStoredGroups(e).list()
	if err != nil {
		return Stock{}, err
	}
	for _, group := range append([]store.GroupID{store.CatalogGroup}, groups...) {
		consensus, err := cp.Holds(e, group)
		if err != nil {
			return Stock{}, err
		}
		if !consensus {
			continue
		}
		h, err := of(cp.Config{Node: id.Node, Group: group, Engine: e})
		if err != nil {
			return Stock{}, err
		}
		s.Groups = append(s.Groups, h)
	}
	return s, nil
}
