package node

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// gossipKeysWait is how long a restarted node asks others for the current gossip keys before it
	// gossips with those that it has.
	gossipKeysWait = 5 * time.Second
	// confirmWait is how long a step of a rotation waits for all nodes.
	confirmWait = 2 * time.Second
)

// firstGossipKeys returns the keys to open the membership with, or nil if nothing is encrypted. They
// are those that a seed has sent, or those of the file. The first node of a cluster draws a key if it
// has no file. Any other node starts with a random placeholder, and gossips only after it has received
// the cluster's keys.
func (n *Node) firstGossipKeys() [][]byte {
	if n.certs == nil {
		return nil
	}
	file, drawn := n.certs.Gossip(), [][]byte{certs.NewGossipKey()}
	switch used := n.usedGossipKeys(); {
	case used.Number == 0 && file != nil:
		n.gossipKeys.Store(&catalog.GossipKeys{Keys: file})
	case used.Keys == nil && n.id.Founder && len(n.book.names()) == 1:
		n.gossipKeys.Store(&catalog.GossipKeys{Keys: drawn})
	case used.Keys == nil:
		return drawn
	}
	return n.usedGossipKeys().Keys
}

// usedGossipKeys returns the keys that the node uses. It has none if nothing is encrypted, and until
// it has got them.
func (n *Node) usedGossipKeys() catalog.GossipKeys {
	if used := n.gossipKeys.Load(); used != nil {
		return *used
	}
	return catalog.GossipKeys{}
}

// gossip runs the membership, once the node has the keys of the cluster, until ctx ends.
func (n *Node) gossip(ctx context.Context) error {
	if n.certs != nil {
		n.awaitGossipKeys(ctx)
		defer start(ctx, new(firstError), n.followGossipKeys).stop()
	}
	return n.members.Run(ctx)
}

// awaitGossipKeys returns once the node has gossip keys. If it may have missed a rotation, it asks
// other nodes for at most gossipKeysWait.
func (n *Node) awaitGossipKeys(ctx context.Context) {
	asked := n.id.follows == 0 // it is new, and a seed has sent the current keys
	for began := time.Now(); !asked || n.gossipKeys.Load() == nil; {
		answered := n.askGossipKeys(ctx)
		n.updateGossipKeys(ctx)
		asked = answered || time.Since(began) > gossipKeysWait
		if (!asked || n.gossipKeys.Load() == nil) && sleep.For(ctx, joinPause) != nil {
			return
		}
	}
}

// askGossipKeys asks all known nodes for the gossip keys, and uses the newest. It returns false if
// there are other nodes and none has answered.
func (n *Node) askGossipKeys(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, memberWait)
	defer cancel()
	others := slices.DeleteFunc(n.book.names(), func(name string) bool { return name == n.cfg.Node })
	answers := make(chan *kvpb.GossipKeys, len(others))
	for _, name := range others {
		go func() { answers <- n.askGossipKeysOf(ctx, name) }()
	}
	answered := len(others) == 0
	for range others {
		if keys := <-answers; keys != nil {
			answered = true
			n.learnGossipKeys(keys)
		}
	}
	return answered
}

// askGossipKeysOf returns the gossip keys of another node, or nil if it does not answer. A node of an
// earlier release has none to give.
func (n *Node) askGossipKeysOf(ctx context.Context, name string) *kvpb.GossipKeys {
	admin, err := n.pool.Admin(name)
	if err != nil {
		return nil
	}
	resp, err := admin.GossipKeys(ctx, &kvpb.GossipKeysRequest{})
	if errors.Is(protocol.FromStatus(err), store.Unsupported) {
		return new(kvpb.GossipKeys)
	}
	return resp.GetGossip()
}

// learnGossipKeys uses keys that another node has sent, unless this node has newer ones.
func (n *Node) learnGossipKeys(sent *kvpb.GossipKeys) {
	if used := n.usedGossipKeys(); n.certs != nil && len(sent.GetKeys()) > 0 && (used.Keys == nil || sent.GetNumber() > used.Number) {
		n.useGossipKeys(catalog.GossipKeys{Number: sent.GetNumber(), Keys: sent.GetKeys()})
	}
}

// followGossipKeys uses the keys of the catalog and of the file as they change, until ctx ends.
func (n *Node) followGossipKeys(ctx context.Context) error {
	tick := time.NewTicker(certsCheck)
	defer tick.Stop()
	for {
		next := n.catalog.Next()
		n.updateGossipKeys(ctx)
		select {
		case <-next:
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// updateGossipKeys uses the keys of the catalog. As long as it has none, it uses those of the file. A
// node without a file then records its keys, so that they can be changed.
func (n *Node) updateGossipKeys(ctx context.Context) {
	used, recorded, file := n.usedGossipKeys(), n.catalog.GossipKeys(), n.certs.Gossip()
	current := isClosed(n.heard) // else the copy of the catalog may be older than what others have sent
	switch {
	case recorded.Number > used.Number || recorded.Number > 0 && current:
		n.useGossipKeys(recorded)
	case used.Number == 0 && file != nil:
		n.useGossipKeys(catalog.GossipKeys{Keys: file})
	case used.Number == 0 && used.Keys != nil && current:
		ctx, cancel := context.WithTimeout(ctx, recordWait)
		defer cancel()
		if err := n.catalog.AddGossipKeys(ctx, used.Keys); err != nil {
			n.cfg.Logger.Debug("the gossip keys are not recorded yet", "node", n.cfg.Node, "error", err)
		}
	}
}

// useGossipKeys replaces the keys that the node uses.
func (n *Node) useGossipKeys(next catalog.GossipKeys) {
	used := n.usedGossipKeys()
	if next.Number == used.Number && slices.EqualFunc(next.Keys, used.Keys, bytes.Equal) {
		return
	}
	if n.parts != nil {
		if err := n.members.SetKeys(next.Keys); err != nil {
			n.cfg.Logger.Error("the new gossip keys cannot be used", "node", n.cfg.Node, "error", err)
			return
		}
	}
	n.gossipKeys.Store(&next)
	n.cfg.Logger.Info("the gossip keys have changed", "node", n.cfg.Node, "number", next.Number, "keys", len(next.Keys))
}

// gossipWarnings returns a sentence if the node cannot gossip because it has no keys.
func (n *Node) gossipWarnings() []string {
	if n.certs == nil || n.gossipKeys.Load() != nil {
		return nil
	}
	return []string{"no node has sent the gossip keys yet, so this one does not gossip; nodes of an earlier release do not send them: copy their " + certs.GossipFile + " to " + n.cfg.Network.Certs}
}

func toGossipKeys(g catalog.GossipKeys) *kvpb.GossipKeys {
	return &kvpb.GossipKeys{Number: g.Number, Keys: g.Keys}
}

// GossipKeys returns the keys that this node uses.
func (n *Node) GossipKeys(context.Context, *kvpb.GossipKeysRequest) (*kvpb.GossipKeysResponse, error) {
	used := n.usedGossipKeys()
	if used.Keys == nil {
		return nil, &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Msg: "this node has no gossip keys", Try: "another node"}
	}
	return &kvpb.GossipKeysResponse{Gossip: toGossipKeys(used)}, nil
}

// RotateGossipKey makes the next step of a rotation. It changes nothing while a node that is not
// marked dead does not use the keys of the step before, and returns the names of these nodes.
func (n *Node) RotateGossipKey(ctx context.Context, r *kvpb.RotateGossipKeyRequest) (*kvpb.RotateGossipKeyResponse, error) {
	if n.certs == nil {
		return nil, &store.Error{Code: store.Unsupported, Node: n.cfg.Node, Msg: "without certificates gossip is not encrypted", Try: "nodes with --certs"}
	}
	if !n.refreshCatalog(ctx) {
		return nil, n.noCatalog()
	}
	now := n.catalog.GossipKeys()
	if now.Number == 0 {
		now = n.usedGossipKeys()
	}
	if now.Keys == nil {
		return nil, &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Msg: "this node has no gossip keys yet", Try: "another node"}
	}
	if now.Step == "" && r.GetResume() {
		return &kvpb.RotateGossipKeyResponse{Number: now.Number}, nil
	}
	if now.Step != "" { // a key can be added at any time
		if waiting := n.awaitGossipConfirmed(ctx, now.Number); len(waiting) > 0 {
			return &kvpb.RotateGossipKeyResponse{Number: now.Number, Step: now.Step, Waiting: waiting}, nil
		}
	}
	next, err := n.catalog.StepGossipKeys(ctx, now, certs.NewGossipKey())
	if err != nil {
		return nil, err
	}
	return &kvpb.RotateGossipKeyResponse{Number: next.Number, Step: next.Step}, nil
}

// awaitGossipConfirmed returns when all nodes use the keys with a number or, after confirmWait, the
// nodes that do not.
func (n *Node) awaitGossipConfirmed(ctx context.Context, number uint64) map[string]string {
	for began := time.Now(); ; {
		without := n.withoutGossipKeys(ctx, number)
		if len(without) == 0 || time.Since(began) > confirmWait || sleep.For(ctx, joinPause) != nil {
			return without
		}
	}
}

// withoutGossipKeys returns the nodes that do not use the keys with a number, each with the reason.
func (n *Node) withoutGossipKeys(ctx context.Context, number uint64) map[string]string {
	var names []string
	for _, known := range n.catalog.Topology().Nodes {
		if known.State < shard.Dead {
			names = append(names, known.Name)
		}
	}
	answers, without := n.askStatus(ctx, names), make(map[string]string)
	for _, name := range names {
		switch s := answers[name]; {
		case s == nil:
			without[name] = "does not answer"
		case !s.GetRights():
			without[name] = "runs an earlier release"
		case !s.GetEncrypted():
			without[name] = "has no certificates"
		case s.GetGossipKeys() != number:
			without[name] = "does not use the new keys yet"
		}
	}
	return without
}
