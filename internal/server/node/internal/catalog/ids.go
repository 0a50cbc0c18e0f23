package catalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

const (
	firstID    = contract.CatalogKeyspace + 1
	idsOfEpoch = 1 << 20 // keyspace IDs that each epoch of the catalog has
	maxNames   = 1000    // that the catalog remembers
)

// nextID takes the next ID for a keyspace, and reports whether an earlier keyspace may have had its name.
//
// An ID that is not used afterwards is lost. None is ever used twice, even by a catalog that was forced to
// go on without its majority and may lack keyspaces of which other nodes have data.
func (c *Catalog) nextID(ctx context.Context, name string) (id uint64, nameUsed bool, err error) {
	for range idAttempts {
		b, changed, err := c.remote.Get(ctx, nextIDKey)
		if err != nil {
			return 0, false, err
		}
		id, err := decodeID(b)
		if err != nil {
			return 0, false, err
		}
		id = max(id, c.local.Status().Epoch*idsOfEpoch+firstID)
		names, complete, err := c.namesBefore(ctx, id)
		if err != nil {
			return 0, false, err
		}
		steps := []store.Step{{Op: store.Put, Key: nextIDKey, Value: strconv.AppendUint(nil, id+1, 10)}}
		if complete && len(names) < maxNames {
			steps = append(steps, store.Step{Op: store.Put, Key: namesKey, Value: encodeNames(id+1, names, name)})
		}
		result, err := c.remote.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{
			If:   []store.Compare{{Key: nextIDKey, Target: store.TargetChanged, Relation: store.Equal, Number: changed}},
			Then: steps,
		}})
		if err != nil || result.Held {
			// A restored keyspace has got its ID under another name.
			return id, !complete || slices.Contains(names, name) || slices.Contains(names, backup.StagingName(name)), err
		}
	}
	return 0, false, &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("%d others created keyspaces at the same moment", idAttempts)}
}

// decodeID reads the next ID.
func decodeID(b []byte) (uint64, error) {
	if b == nil {
		return firstID, nil
	}
	id, err := strconv.ParseUint(string(b), 10, 64)
	if err != nil {
		return 0, &store.Error{Code: store.Corrupt, Msg: fmt.Sprintf("the catalog's next keyspace id is %q", b)}
	}
	return id, nil
}

// namesBefore returns the names for which the IDs below id were taken. The catalog does not know them all if
// there were too many, if an ID was taken before cluster version 3, or if the catalog was forced.
func (c *Catalog) namesBefore(ctx context.Context, id uint64) (names []string, complete bool, err error) {
	if id == firstID {
		return nil, true, nil
	}
	b, _, err := c.remote.Get(ctx, namesKey)
	words := strings.Fields(string(b))
	if err != nil || len(words) == 0 || words[0] != strconv.FormatUint(id, 10) {
		return nil, false, err
	}
	return words[1:], true, nil
}

// encodeNames returns the record that namesBefore reads: the next ID and the names, separated by spaces.
func encodeNames(next uint64, names []string, added string) []byte {
	words := append([]string{strconv.FormatUint(next, 10)}, names...)
	if !slices.Contains(names, added) {
		words = append(words, added)
	}
	return []byte(strings.Join(words, " "))
}
