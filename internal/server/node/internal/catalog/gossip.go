package catalog

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// GossipKeys are the keys of gossip packets. The first encrypts, all decrypt.
type GossipKeys struct {
	// Number is larger after each change of the keys. Without a record it is 0, and the keys in the
	// files of the nodes apply.
	Number uint64
	Keys   [][]byte
	Step   string // of a rotation; "" if none is in progress
}

// Steps of a rotation. Each follows when all nodes use the keys of the one before.
const (
	KeyAdded    = "added"   // the last key is new
	KeyUsed     = "used"    // the new key is the first
	KeysRemoved = "removed" // the new key is the only one
)

// GossipKeys returns the keys of gossip packets as this node knows them.
func (c *Catalog) GossipKeys() GossipKeys { return c.view.Load().gossip }

// AddGossipKeys records the keys of gossip packets, unless the catalog has some.
func (c *Catalog) AddGossipKeys(ctx context.Context, keys [][]byte) error {
	value, err := encodeGossip(GossipKeys{Number: c.nextGossip(0), Keys: keys})
	if err != nil {
		return err
	}
	err = c.remote.Put(ctx, gossipKey, value, store.Condition{Kind: store.IfAbsent})
	if errors.Is(err, store.Conflict) {
		return nil
	}
	return err
}

// nextGossip returns the number of the keys that follow those with a number. Like the ID of a
// keyspace, it is not used twice by a catalog that went on without its majority.
func (c *Catalog) nextGossip(last uint64) uint64 {
	return max(last+1, c.local.Status().Epoch*idsOfEpoch)
}

// StepGossipKeys records the step of a rotation that follows the keys of from, and returns the new
// keys. If no rotation is in progress, it begins one that replaces all keys by fresh. The caller must
// have checked that all nodes use the keys of from. If the record is not from, the error is
// Unavailable.
func (c *Catalog) StepGossipKeys(ctx context.Context, from GossipKeys, fresh []byte) (next GossipKeys, err error) {
	next = from
	switch last := len(from.Keys) - 1; from.Step {
	case "":
		next.Keys, next.Step = append(slices.Clone(from.Keys), fresh), KeyAdded
	case KeyAdded:
		next.Keys, next.Step = append([][]byte{from.Keys[last]}, from.Keys[:last]...), KeyUsed
	case KeyUsed:
		next.Keys, next.Step = from.Keys[:1], KeysRemoved
	default:
		next.Step = ""
	}
	if next.Step != "" {
		next.Number = c.nextGossip(from.Number)
	}
	err = c.update(ctx, gossipKey, func(old []byte) ([]byte, error) {
		now, err := decodeGossip(old)
		if err != nil {
			return nil, err
		}
		if old != nil && (now.Number != from.Number || now.Step != from.Step) {
			return nil, &store.Error{Code: store.Unavailable, Msg: "the keys of gossip packets were changed at the same moment"}
		}
		return encodeGossip(next)
	})
	return next, err
}

func decodeGossip(b []byte) (GossipKeys, error) {
	r := new(logpb.CatalogGossip)
	err := proto.Unmarshal(b, r)
	return GossipKeys{Number: r.GetNumber(), Keys: r.GetKeys(), Step: r.GetStep()}, err
}

func encodeGossip(g GossipKeys) ([]byte, error) {
	return proto.Marshal(&logpb.CatalogGossip{Number: g.Number, Keys: g.Keys, Step: g.Step})
}
