// Package placement makes the members and the leaders of groups what the catalog says. There is no
// central controller: the leader of the catalog's group plans the changes (cluster.go), the leader of a cp
// group carries out those of its group (cp.go), and each member of an ap group records its own steps
// (ap.go). Every node also spreads its leaderships, and gives them up when it is drained (leaders.go).
package placement

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/store"
)

// Config configures a Controller.
type Config struct {
	Node     string
	Catalog  *catalog.Catalog
	Replicas *replicas.Host
	Topology *topology.View
	Peers    peers.Client
	// FaultRules returns the rules that cut or slow the node's links on purpose.
	FaultRules func() []link.Rule
	// GossipChanged returns a channel that is closed when gossip finds a node or loses one.
	GossipChanged func() <-chan struct{}
	// Woken is called each time ManageCatalog looks at the cluster.
	Woken  func()
	Logger *slog.Logger
}

// Controller does one node's part in changing the members and the leaders of groups.
type Controller struct {
	cfg      Config
	draining atomic.Bool   // the node leads nothing any more
	drain    chan struct{} // closed when draining is set
	// removedAt holds since when each removed node is known to be still a member of the catalog's group.
	// Only ManageCatalog uses it.
	removedAt map[string]time.Time
}

// New returns a controller. The caller runs ManageCatalog, Balance and CloseActors once, and Manage for
// each replica.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, drain: make(chan struct{}), removedAt: make(map[string]time.Time)}
}

const (
	minRetryPause = 200 * time.Millisecond // before something that did not work is tried again
	maxRetryPause = 5 * time.Second
	moveWait      = time.Minute // for a newcomer to catch up
	recordWait    = 5 * time.Second
)

// Manage makes the members of a group those of the catalog, until ctx ends.
//
// For a cp group it does so while this node leads it, and it transfers leadership while the node is
// drained. After a crash the next leader continues, because the work is the difference between the
// group's configuration and its record.
func (c *Controller) Manage(ctx context.Context, id store.GroupID, r replicas.Replica) {
	switch r := r.(type) {
	case replicas.CP:
		c.onChange(ctx, id, r.LeaderChanged, never, func(ctx context.Context) error { return c.manageGroup(ctx, id, r.Replica) })
	case replicas.AP:
		c.placeReplica(ctx, id, r.Replica)
	}
}

// never returns a channel that is never closed.
func never() <-chan struct{} { return nil }

// onChange calls do when the catalog, the group's leader, the drain or another watched channel
// changes, and after a pause if do has failed.
func (c *Controller) onChange(ctx context.Context, id store.GroupID, leader, watch func() <-chan struct{}, do func(context.Context) error) {
	for pause := minRetryPause; ctx.Err() == nil; {
		next, changed, drained, watched := c.cfg.Catalog.Next(), leader(), c.drained(), watch()
		err := do(ctx)
		var again <-chan time.Time
		if err == nil {
			pause = minRetryPause
		} else {
			c.cfg.Logger.Log(ctx, levelOf(err), "a group is not as it shall be", "node", c.cfg.Node, "group", id.String(), "error", err)
			again = time.After(pause)
			pause = min(2*pause, maxRetryPause)
		}
		select {
		case <-next:
		case <-changed:
		case <-drained:
		case <-watched:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// errLater reports that there is nothing to do now, and that onChange must look again.
var errLater = errors.New("later")

func levelOf(err error) slog.Level {
	if onlyLater(err) {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

func onlyLater(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !onlyLater(err) })
	}
	return err == errLater
}

// untilCatalogChanges returns a context that ends when the catalog changes, so that nothing waits
// for an outdated plan.
func (c *Controller) untilCatalogChanges(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	news := c.cfg.Catalog.Next()
	go func() {
		select {
		case <-news:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// withRecordWait calls do, which writes one record or one change of members, with a time limit.
func withRecordWait(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, recordWait)
	defer cancel()
	return do(ctx)
}
