package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	syncWait = 3 * time.Second // for the catalog's majority
	// Pauses between the attempts of SyncOnce. They double.
	minSyncPause, maxSyncPause = 200 * time.Millisecond, 30 * time.Second
	syncKey                    = "sync" // has no record: Sync needs only the revision
)

// Sync updates the node's copy of the catalog to the state of the majority. It reports whether it
// has succeeded.
func (c *Catalog) Sync(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, syncWait)
	defer cancel()
	page, err := c.local.Read(ctx, store.Query{Key: syncKey, Level: store.Strong})
	if err != nil {
		return false
	}
	for {
		next := c.Floor().Next()
		if c.Topology().Revision >= page.Revision {
			return true
		}
		select {
		case <-next:
		case <-ctx.Done():
			return false
		}
	}
}

// SyncOnce calls Sync until it succeeds or ctx ends. A node calls it once, after its start.
func (c *Catalog) SyncOnce(ctx context.Context) error {
	for pause := minSyncPause; !c.Sync(ctx); pause = min(2*pause, maxSyncPause) {
		if sleep.For(ctx, pause) != nil {
			return nil
		}
	}
	close(c.synced)
	return nil
}

// Synced returns a channel that is closed when SyncOnce has succeeded. Until then the copy may be older
// than the node's other data.
func (c *Catalog) Synced() <-chan struct{} { return c.synced }

// HasLeader reports whether this node knows a leader of the catalog's group.
func (c *Catalog) HasLeader() bool { return c.local.Status().Leader != "" }

// Expelled reports whether a node was removed and has left the catalog's group. Until then it needs its
// rights to learn of the removal.
func (c *Catalog) Expelled(name string) bool {
	return c.Removed(name) && !slices.Contains(c.local.Status().Members, name)
}
