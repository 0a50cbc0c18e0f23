// Package gossipkeys decides with which keys a node encrypts its gossip. They come from a seed, from a file
// beside the certificates, from other nodes or from the catalog, and the newest ones win. Package admin
// rotates them.
package gossipkeys

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/membership"
)

const (
	// askWait is how long a restarted node asks others for the current gossip keys before it gossips with
	// those that it has.
	askWait    = 5 * time.Second
	askPause   = 200 * time.Millisecond // between two rounds of questions
	fileCheck  = 2 * time.Second        // between two looks at the file
	recordWait = 5 * time.Second        // for the catalog to record the keys
)

// Config configures a Ring.
type Config struct {
	Node    string
	Certs   *certs.Files // nil if nothing is encrypted
	Founder bool         // the node has started the cluster
	// FirstStart is set if the node is new, so that a seed has just sent the current keys.
	FirstStart bool
	Book       *peers.Book
	Admin      func(node string) (kvpb.AdminClient, error)
	Logger     *slog.Logger
}

// Ring holds the gossip keys that a node uses. Only Used and Warnings may be called concurrently with Gossip.
type Ring struct {
	cfg  Config
	used atomic.Pointer[catalog.GossipKeys] // nil if there are none yet

	// Gossip sets these.
	members *membership.Members
	catalog *catalog.Catalog
}

// New returns a ring with the keys that a seed has sent, which may be nil.
func New(cfg Config, sent *kvpb.GossipKeys) *Ring {
	r := &Ring{cfg: cfg}
	r.learn(sent)
	return r
}

// Initial returns the keys to open the membership with, or nil if nothing is encrypted. They
// are those that a seed has sent, or those of the file. The first node of a cluster draws a key if it
// has no file. Any other node starts with a random placeholder, and gossips only after it has received
// the cluster's keys.
func (r *Ring) Initial() [][]byte {
	if r.cfg.Certs == nil {
		return nil
	}
	file, drawn := r.cfg.Certs.Gossip(), [][]byte{certs.NewGossipKey()}
	switch used := r.Used(); {
	case used.Number == 0 && file != nil:
		r.used.Store(&catalog.GossipKeys{Keys: file})
	case used.Keys == nil && r.cfg.Founder && len(r.cfg.Book.Names()) == 1:
		r.used.Store(&catalog.GossipKeys{Keys: drawn})
	case used.Keys == nil:
		return drawn
	}
	return r.Used().Keys
}

// Used returns the keys that the node uses. It has none if nothing is encrypted, and until
// it has got them.
func (r *Ring) Used() catalog.GossipKeys {
	if used := r.used.Load(); used != nil {
		return *used
	}
	return catalog.GossipKeys{}
}

// Gossip runs the membership, once the node has the keys of the cluster, until ctx ends.
func (r *Ring) Gossip(ctx context.Context, members *membership.Members, c *catalog.Catalog) error {
	r.members, r.catalog = members, c
	if r.cfg.Certs != nil {
		r.await(ctx)
		defer stage.Start(ctx, nil, r.follow).Stop()
	}
	return r.members.Run(ctx)
}

// await returns once the node has gossip keys. If it may have missed a rotation, it asks
// other nodes for at most askWait.
func (r *Ring) await(ctx context.Context) {
	asked := r.cfg.FirstStart
	for began := time.Now(); !asked || r.used.Load() == nil; {
		answered := r.askAll(ctx)
		r.update(ctx)
		asked = answered || time.Since(began) > askWait
		if (!asked || r.used.Load() == nil) && sleep.For(ctx, askPause) != nil {
			return
		}
	}
}

// askAll asks all known nodes for the gossip keys, and uses the newest. It returns false if
// there are other nodes and none has answered.
func (r *Ring) askAll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peers.Timeout)
	defer cancel()
	others := slices.DeleteFunc(r.cfg.Book.Names(), func(name string) bool { return name == r.cfg.Node })
	answers := make(chan *kvpb.GossipKeys, len(others))
	for _, name := range others {
		go func() { answers <- r.ask(ctx, name) }()
	}
	answered := len(others) == 0
	for range others {
		if keys := <-answers; keys != nil {
			answered = true
			r.learn(keys)
		}
	}
	return answered
}

// ask returns the gossip keys of another node, or nil if it does not answer.
func (r *Ring) ask(ctx context.Context, name string) *kvpb.GossipKeys {
	admin, err := r.cfg.Admin(name)
	if err != nil {
		return nil
	}
	resp, _ := admin.GossipKeys(ctx, &kvpb.GossipKeysRequest{}) // after an error it has no keys
	return resp.GetGossip()
}

// learn uses keys that another node has sent, unless this node has newer ones.
func (r *Ring) learn(sent *kvpb.GossipKeys) {
	if used := r.Used(); r.cfg.Certs != nil && len(sent.GetKeys()) > 0 && (used.Keys == nil || sent.GetNumber() > used.Number) {
		r.use(catalog.GossipKeys{Number: sent.GetNumber(), Keys: sent.GetKeys()})
	}
}

// follow uses the keys of the catalog and of the file as they change, until ctx ends.
func (r *Ring) follow(ctx context.Context) error {
	tick := time.NewTicker(fileCheck)
	defer tick.Stop()
	for {
		next := r.catalog.Next()
		r.update(ctx)
		select {
		case <-next:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// update uses the keys of the catalog. As long as it has none, it uses those of the file. A
// node without a file then records its keys, so that they can be changed.
func (r *Ring) update(ctx context.Context) {
	used, recorded, file := r.Used(), r.catalog.GossipKeys(), r.cfg.Certs.Gossip()
	current := wake.Closed(r.catalog.Synced()) // else the copy of the catalog may be older than what others have sent
	switch {
	case recorded.Number > used.Number || recorded.Number > 0 && current:
		r.use(recorded)
	case used.Number == 0 && file != nil:
		r.use(catalog.GossipKeys{Keys: file})
	case used.Number == 0 && used.Keys != nil && current:
		ctx, cancel := context.WithTimeout(ctx, recordWait)
		defer cancel()
		if err := r.catalog.AddGossipKeys(ctx, used.Keys); err != nil {
			r.cfg.Logger.Debug("the gossip keys are not recorded yet", "node", r.cfg.Node, "error", err)
		}
	}
}

// use replaces the keys that the node uses.
func (r *Ring) use(next catalog.GossipKeys) {
	used := r.Used()
	if next.Number == used.Number && slices.EqualFunc(next.Keys, used.Keys, bytes.Equal) {
		return
	}
	if r.members != nil {
		if err := r.members.SetKeys(next.Keys); err != nil {
			r.cfg.Logger.Error("the new gossip keys cannot be used", "node", r.cfg.Node, "error", err)
			return
		}
	}
	r.used.Store(&next)
	r.cfg.Logger.Info("the gossip keys have changed", "node", r.cfg.Node, "number", next.Number, "keys", len(next.Keys))
}

// Warnings returns a sentence if the node cannot gossip because it has no keys.
func (r *Ring) Warnings() []string {
	if r.cfg.Certs == nil || r.used.Load() != nil {
		return nil
	}
	return []string{"no node has sent the gossip keys yet, so this one does not gossip"}
}
