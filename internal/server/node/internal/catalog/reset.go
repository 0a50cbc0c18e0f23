package catalog

import (
	"context"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Reset begins a new generation of the groups in founders, each with that node as its only member, and returns
// its number. It returns Conflict, and changes nothing, if the members of one of them are no longer as in k.
// seen is the revision of the catalog at which the founders were chosen.
func (c *Catalog) Reset(ctx context.Context, seen uint64, k shard.Keyspace, founders map[uint32]string) (uint64, error) {
	generation := uint64(c.Clock().Unix())
	for s := range founders {
		generation = max(generation, k.Move(s).Generation+1)
	}
	_, err := c.changeKeyspace(ctx, k.Name, func(now *shard.Keyspace) (bool, error) {
		for s, founder := range founders {
			if err := checkUnchanged(k, *now, s); err != nil {
				return false, err
			}
			now.Placement[s] = []string{founder}
			now.Moves[s] = shard.Move{Changes: now.Move(s).Changes + 1, Generation: generation, Recovering: true}
		}
		return true, nil
	}, sameStates(seen))
	return generation, err
}

// Recovered records that a group which was reset may serve, and get more members.
func (c *Catalog) Recovered(ctx context.Context, k shard.Keyspace, s uint32) error {
	return c.changeGroup(ctx, k, s, func(m shard.Move) ([]string, shard.Move) {
		return k.Members(s), shard.Move{Changes: m.Changes + 1}
	})
}

// ReadKeyspaces returns the keyspaces in a replica of the catalog that is not running. scan returns its items
// with a prefix.
func ReadKeyspaces(scan func(prefix string) ([]store.Item, error)) ([]shard.Keyspace, error) {
	return readRecords(scan, keyspacePrefix, decodeKeyspace)
}

func readRecords[R any](scan func(prefix string) ([]store.Item, error), prefix string, decode func([]byte) (R, error)) ([]R, error) {
	items, err := scan(prefix)
	if err != nil {
		return nil, err
	}
	records := make([]R, len(items))
	for i, item := range items {
		if records[i], err = decode(item.Values[0]); err != nil {
			return nil, err
		}
	}
	return records, nil
}
